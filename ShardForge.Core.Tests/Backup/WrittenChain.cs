using System.Collections.Concurrent;
using ShardForge.Backup;
using ShardForge.Backup.Catalog;
using ShardForge.Backup.Produce;
using ShardForge.Backup.Runs;
using ShardForge.Backup.Sealing;
using ShardForge.Mvcc;
using ShardForge.Tests.Cluster;
using ShardForge.Tests.Encryption;

namespace ShardForge.Tests.Backup;

/// <summary>A store with the chain <c>c</c>, whose backups and segments are written without a cluster, at whole hours.</summary>
internal sealed class WrittenChain : IObjectStore
{
    public const string Ours = "aaaaaaaa000000000000000000000000", Theirs = "bbbbbbbb000000000000000000000000";

    private static readonly DateTimeOffset s_start = new(2020, 1, 1, 0, 0, 0, TimeSpan.Zero);

    public MemoryStore Memory { get; } = new();

    public ConcurrentDictionary<string, byte[]> Objects => Memory.Objects;

    public BackupCatalog Catalog => new(this);

    /// <summary>Called before each read, write and deletion, with a text such as <c>delete c/known/x</c>. It may throw or wait.</summary>
    public Func<string, Task>? Requesting { get; set; }

    public static Timestamp Hour(int hour) => new((ulong)s_start.AddHours(hour).ToUnixTimeMilliseconds() << Timestamp.CounterBits);

    public static BackupEncryption Key(string name) => BackupEncryption.FromKeyWrapper(new TestKey(name));

    public static VersionRow Row(string key, Timestamp commit, string value = "v") =>
        new(TestData.Bytes(key), new StoredVersion { Commit = commit }, TestData.Bytes(value));

    public static string TableOf(BackupManifest backup, int table) => $"{backup.Folder}/{backup.Objects[table].Name}";

    /// <summary>Writes the keys <c>a</c> and <c>b</c> as one SSTable each, and returns a manifest that is not stored yet.</summary>
    public async Task<BackupManifest> DraftAsync(
        int hour, BackupManifest? follows = null, string cluster = Ours, BackupEncryption? key = null, bool isFinished = true)
    {
        BackupOptions options = new() { Chain = "c", Encryption = key };
        BackupDraft draft = await BackupDraft.BeginAsync(options, follows, Hour(hour), default);
        foreach (StoredTable table in await WriteAsync($"c/{draft.Name}", draft.Key, hour))
            draft = draft.With(table, Hour(hour));
        return await draft.DescribeAsync(options, new BackupSource(cluster, "", 1), Hour(hour), isFinished, default);
    }

    public async Task<BackupManifest> BackUpAsync(
        int hour, BackupManifest? follows = null, string cluster = Ours, BackupEncryption? key = null)
    {
        BackupManifest manifest = await DraftAsync(hour, follows, cluster, key);
        await Catalog.AddAsync(manifest, default);
        return manifest;
    }

    /// <summary>Writes a segment, and returns the names of its two SSTables, its manifest and its marker.</summary>
    public async Task<string[]> ArchiveAsync(
        int after, int upTo, string cluster = Ours, bool? isFirst = false, BackupEncryption? key = null)
    {
        int before = Memory.Puts.Count;
        BackupKey? data = key is null ? null : await BackupKey.NewAsync(key, default);
        ArchiveSegment segment = new()
        {
            Cluster = cluster,
            After = Hour(after).Value,
            UpTo = Hour(upTo).Value,
            Objects = [.. (await WriteAsync("c/archive", data, upTo)).Select(static table => table.Object)],
            IsFirst = isFirst,
            Key = data is null ? null : new ManifestKey(data.KeyName, data.Wrapped),
        };
        await Catalog.AddSegmentAsync("c", segment, default);
        return [.. Memory.Puts.Skip(before)];
    }

    public Task<ChainState> ReadAsync() => ChainState.ReadAsync(Catalog, "c", default);

    public async Task<string[]> ListedAsync() => [.. (await Catalog.ListContentAsync("c", default)).Listed];

    public string[] NamesOf(BackupManifest backup) =>
        [.. Objects.Keys.Where(name => name.Contains(backup.Name, StringComparison.Ordinal))];

    public void Flip(string name) => Objects[name] = [(byte)~Objects[name][0], .. Objects[name].AsSpan(1)];

    public void Lose(params string[] names) => Array.ForEach(names, name => Objects.TryRemove(name, out _));

    public async Task PutAsync(string name, Stream content, bool onlyIfAbsent = false, CancellationToken cancellationToken = default)
    {
        await RequestAsync($"put {name}");
        await Memory.PutAsync(name, content, onlyIfAbsent, cancellationToken);
    }

    public async Task<Stream> OpenReadAsync(
        string name, long offset = 0, long? length = null, CancellationToken cancellationToken = default)
    {
        await RequestAsync($"read {name}");
        return await Memory.OpenReadAsync(name, offset, length, cancellationToken);
    }

    public IAsyncEnumerable<StoredObject> ListAsync(string prefix = "", CancellationToken cancellationToken = default) =>
        Objects.ToArray().Where(each => each.Key.StartsWith(prefix, StringComparison.Ordinal))
            .OrderBy(static each => each.Key, StringComparer.Ordinal).Select(static each => new StoredObject(each.Key, each.Value.Length))
            .ToAsyncEnumerable();

    public async Task DeleteAsync(string name, CancellationToken cancellationToken = default)
    {
        await RequestAsync($"delete {name}");
        await Memory.DeleteAsync(name, cancellationToken);
    }

    private async Task RequestAsync(string request) => await (Requesting?.Invoke(request) ?? Task.CompletedTask);

    private async Task<IReadOnlyList<StoredTable>> WriteAsync(string folder, BackupKey? key, int hour)
    {
        await using RunWriter run = new(this, folder, key, tableBytesMax: 1);
        await run.AddAsync(Row("a", Hour(hour), $"{hour}"), default);
        await run.AddAsync(Row("b", Hour(hour), $"{hour}"), default);
        await run.FinishAsync(default);
        return run.Tables;
    }
}
