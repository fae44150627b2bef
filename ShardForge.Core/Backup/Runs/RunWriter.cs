using ShardForge.Backup.Catalog;
using ShardForge.Backup.Sealing;
using ShardForge.Backup.Stores;
using ShardForge.Common;
using ShardForge.Mvcc;
using ShardForge.Storage;

namespace ShardForge.Backup.Runs;

/// <summary>Writes sorted versions to a store as SSTables, filling the next while the previous one is uploaded. Not thread-safe.</summary>
/// <remarks>
/// The files have the LSM engine's SSTable format, with keys and values encoded as in a shard (<c>MvccKey</c>, <c>VersionHeader</c>). They
/// do not depend on the cluster's storage engine or shard layout. Memory use is two SSTables.
/// </remarks>
internal sealed class RunWriter : IAsyncDisposable
{
    public const long TableBytesMax = 64 * 1024 * 1024;

    // Small SSTables need little memory and overlap well with uploads. They grow with the backup, because its manifest lists them all.
    // With the square root, neither cost outgrows the other: they have 8 MiB up to 16 GiB, 16 MiB at 64 GiB, and 64 MiB from 1 TiB on.
    private const long TableBytesMin = 8 * 1024 * 1024;
    private const double GrowthFactor = 64;

    private const string TablePath = "/table";

    // A backup is only read sequentially, so it has no Bloom filter and uses large blocks.
    private static readonly LsmOptions s_format = new() { BloomBitsPerKey = 0, BlockBytes = 32 * 1024 };

    private readonly IObjectStore _store;
    private readonly string _folder;
    private readonly BackupKey? _key;
    private readonly long _tableBytesMax;
    private readonly List<StoredTable> _tables = [];
    private ContentHash _hash = new();
    private long _tableBytes;
    private InMemoryFileSystem? _files;
    private LsmTableWriter? _table;
    private byte[] _first = [], _last = [], _engineKey = new byte[64], _engineValue = new byte[256];
    private ulong _lowest, _highest;
    private Task _sending = Task.CompletedTask;

    /// <param name="store">The destination.</param>
    /// <param name="folder">The prefix of the object names, without a trailing separator.</param>
    /// <param name="key">The data key, or null for no encryption.</param>
    /// <param name="tableBytesMax">The largest size at which an SSTable is closed.</param>
    public RunWriter(IObjectStore store, string folder, BackupKey? key, long tableBytesMax = TableBytesMax) =>
        (_store, _folder, _key, _tableBytesMax) = (store, folder, key, tableBytesMax);

    /// <summary>A callback for each SSTable that is durable in the store. It completes before the next upload starts.</summary>
    public Func<StoredTable, CancellationToken, Task>? Stored { get; init; }

    /// <summary>The SSTables that have been uploaded.</summary>
    public IReadOnlyList<StoredTable> Tables => _tables;

    /// <summary>The key that was added last.</summary>
    public byte[] Last => _last;

    public long Keys { get; private set; }

    public long Bytes { get; private set; }

    private long FullBytes => Math.Min(_tableBytesMax, Math.Max(TableBytesMin, (long)(GrowthFactor * Math.Sqrt(Bytes))));

    /// <summary>Adds a version, which must have a higher key than the previous one, or the same key and an earlier timestamp.</summary>
    /// <remarks>
    /// All versions of a key go into one SSTable. Otherwise a restore, which applies them in order, would end with an older version.
    /// </remarks>
    public ValueTask AddAsync(VersionRow row, CancellationToken cancellationToken)
    {
        if (_table is { } full && full.EstimatedBytes >= FullBytes && !row.Key.AsSpan().SequenceEqual(_last))
            return new(SendAndAddAsync(row, cancellationToken));
        Add(row);
        return default;
    }

    /// <summary>Uploads the last SSTable, and completes when everything is durable in the store.</summary>
    public async Task FinishAsync(CancellationToken cancellationToken)
    {
        if (_table is { Count: > 0 })
            await SendTableAsync(cancellationToken).ConfigureAwait(false);
        await _sending.ConfigureAwait(false);
    }

    public async ValueTask DisposeAsync()
    {
        await _sending.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        _table?.Dispose();
    }

    private async Task SendAndAddAsync(VersionRow row, CancellationToken cancellationToken)
    {
        await SendTableAsync(cancellationToken).ConfigureAwait(false);
        Add(row);
    }

    private void Add(VersionRow row)
    {
        if (_table is null)
        {
            _table = NewTable();
            (_first, _lowest, _highest, _tableBytes, _hash) = (row.Key, ulong.MaxValue, 0, 0, new ContentHash());
        }

        Invariant.Check(!row.Version.IsDeleted || row.Value.IsEmpty);
        Invariant.Check(BackupRanges.Compare(_first, row.Key) <= 0);
        int keyBytes = EncodeKey(row.Key, row.Version.Commit), valueBytes = EncodeValue(row), rowBytes = row.Key.Length + row.Value.Length;
        _table.Put(_engineKey.AsSpan(0, keyBytes), _engineValue.AsSpan(0, valueBytes));
        _last = row.Key;
        _lowest = Math.Min(_lowest, row.Version.Commit.Value);
        _highest = Math.Max(_highest, row.Version.Commit.Value);
        _hash.Add(row.Key, row.Value.Span, row.Version.Expiry);
        _tableBytes += rowBytes;
        Keys++;
        Bytes += rowBytes;
    }

    private int EncodeKey(byte[] key, Timestamp commit)
    {
        if (_engineKey.Length < MvccKey.BytesMax(key.Length))
            _engineKey = new byte[2 * MvccKey.BytesMax(key.Length)];
        return MvccKey.WriteVersion(_engineKey, key, commit);
    }

    private int EncodeValue(VersionRow row)
    {
        VersionHeader header = new() { IsDeleted = row.Version.IsDeleted, Expiry = row.Version.Expiry };
        int bytes = header.Bytes + row.Value.Length;
        if (_engineValue.Length < bytes)
            _engineValue = new byte[2 * bytes];
        row.Value.Span.CopyTo(_engineValue.AsSpan(header.Write(_engineValue)));
        return bytes;
    }

    private LsmTableWriter NewTable()
    {
        _files = new InMemoryFileSystem();
        return new LsmTableWriter(TablePath, s_format, _files, versionSuffixBytes: MvccKey.SuffixBytes);
    }

    private async Task SendTableAsync(CancellationToken cancellationToken)
    {
        LsmTableWriter table = _table!;
        table.Finish();
        TableDetails details = new(_first, _last, table.Count, _lowest, _highest, _tableBytes, _hash.ToString());
        table.Dispose();
        _table = null;
        await _sending.ConfigureAwait(false);
        _sending = SendAsync(_files!, details, cancellationToken);
    }

    private async Task SendAsync(InMemoryFileSystem files, TableDetails details, CancellationToken cancellationToken)
    {
        // Yield first, because a store that completes synchronously would otherwise delay filling the next SSTable.
        await Task.CompletedTask.ConfigureAwait(ConfigureAwaitOptions.ForceYielding);
        string name = $"tables/{Guid.NewGuid():N}.sst", path = $"{_folder}/{name}";
        Stream plain = new FileContent(files.Open(TablePath, FileOpenMode.Read));
        CountedContent counted = new(_key is null ? plain : new EncryptingStream(plain, _key, path));
        await using (counted.ConfigureAwait(false))
        {
            await _store.PutAsync(path, counted, onlyIfAbsent: false, cancellationToken).ConfigureAwait(false);
            StoredTable table = new(new ManifestObject(name, counted.Bytes, counted.FinishHash()), details);
            _tables.Add(table);
            if (Stored is { } stored)
                await stored(table, cancellationToken).ConfigureAwait(false);
        }
    }
}

/// <summary>An uploaded SSTable: its stored <paramref name="Object"/>, and a summary of its content.</summary>
internal sealed record StoredTable(ManifestObject Object, TableDetails Details);
