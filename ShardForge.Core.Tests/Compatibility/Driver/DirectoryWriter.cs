using System.Diagnostics;
using System.Net;
using ShardForge.Storage;

namespace ShardForge.Tests.Compatibility;

/// <summary>
/// Writes the data directories that later builds must be able to open. Each is written by its own process, which either closes it or is
/// killed.
/// </summary>
internal static class DirectoryWriter
{
    public const string ManifestFile = "manifest.json";
    private const int ShardCount = 4, FirstPort = 7401, EntryCount = 600;
    private const string Node = "node", Cluster = "cluster", Engine = "engine", Closed = "closed", Killed = "killed";
    private static readonly TimeSpan s_historyWindow = TimeSpan.FromHours(6);

    /// <summary>
    /// The names of the directories, in the form <c>kind.engine.ending</c>, where the ending is <c>closed</c> or <c>killed</c>.
    /// </summary>
    public static IReadOnlyList<string> Names { get; } =
    [
        .. from engine in (string[])[SampleEngine.Leveled, SampleEngine.Sqlite, SampleEngine.Memory] from end in (string[])[Closed,
            Killed] select $"{Node}.{engine}.{end}",
        $"{Cluster}.{SampleEngine.Leveled}.{Killed}",
        .. from engine in (string[])[SampleEngine.Leveled, SampleEngine.Tiered, SampleEngine.Universal, SampleEngine.Expiring,
            SampleEngine.Sqlite, SampleEngine.Memory]
           from end in (string[])[Closed, Killed]
           select $"{Engine}.{engine}.{end}",
    ];

    /// <summary>
    /// Writes the named directory and its manifest into a folder. If the name ends in <c>killed</c>, this process kills itself here.
    /// </summary>
    public static async Task WriteAsync(string name, string folder)
    {
        string[] words = name.Split('.');
        Task writing = words[0] switch
        {
            Node => WriteNodeAsync(words[1], words[2] == Killed, folder),
            Cluster => WriteClusterAsync(words[1], folder),
            Engine => WriteEngineAsync(words[1], words[2] == Killed, folder),
            _ => throw new ArgumentException($"'{name}' is no directory that is kept."),
        };
        await writing;
    }

    private static async Task WriteNodeAsync(string engine, bool isKilled, string folder)
    {
        ShardForgeConfig config = Config(engine) with { DataDirectory = Path.Combine(folder, "n1") };
        RecordedStore store = new() { Node = await ShardForgeCluster.OpenAsync(config) };
        await NodeScenario.WriteAsync(store);
        await store.Node.DisposeAsync();

        store.Node = await ShardForgeCluster.OpenAsync(config);
        await NodeScenario.SplitAsync(store);
        if (isKilled)
            await NodeScenario.KillAsync(store, () => Keep(store, engine, [], folder));
        await store.Node.DisposeAsync();
        Keep(store, engine, [], folder);
    }

    /// <summary>
    /// Writes a cluster of three nodes in this process. The third is closed before the split and the last commits, and the others are
    /// killed.
    /// </summary>
    private static async Task WriteClusterAsync(string engine, string folder)
    {
        SortedDictionary<string, string> addresses = new(StringComparer.Ordinal);
        for (int node = 0; node < 3; node++)
            addresses.Add($"n{node + 1}", $"{IPAddress.Loopback}:{FirstPort + node}");
        Dictionary<string, EndPoint> members = addresses.ToDictionary(
            static node => node.Key, static node => (EndPoint)IPEndPoint.Parse(node.Value));
        ShardForgeCluster[] nodes = await Task.WhenAll(members.Select(member => ShardForgeCluster.OpenAsync(Config(engine) with
        {
            NodeId = member.Key,
            DataDirectory = Path.Combine(folder, member.Key),
            ListenEndPoint = (IPEndPoint)member.Value,
            Members = members,
        })));
        RecordedStore store = new() { Node = nodes[0] };
        await NodeScenario.WriteAsync(store);
        await nodes[2].DisposeAsync();
        await NodeScenario.SplitAsync(store);
        await NodeScenario.KillAsync(store, () => Keep(store, engine, addresses, folder));
    }

    /// <summary>
    /// Writes a standalone engine with several SSTables, overwritten and deleted entries, and entries that are only in its log.
    /// </summary>
    private static async Task WriteEngineAsync(string name, bool isKilled, string folder)
    {
        IStorageEngine engine = await SampleEngine.Find(name).OpenAsync(Path.Combine(folder, "data"));
        SortedDictionary<string, string> content = new(StringComparer.Ordinal);
        for (int entry = 0; entry < EntryCount; entry++)
        {
            string key = FormattableString.Invariant($"key/{entry % (EntryCount / 2):000}");
            content[key] = SampleValue.Long(100 + entry, entry % 8);
            await engine.PutAsync(SampleValue.Bytes(key), SampleValue.Bytes(content[key]));
        }

        await engine.FlushAsync();
        await engine.CompactAsync();
        StorageBatch batch = new();
        for (int entry = 0; entry < EntryCount / 2; entry += 7)
        {
            string key = FormattableString.Invariant($"key/{entry:000}");
            batch.Delete(SampleValue.Bytes(key));
            content.Remove(key);
        }

        content["after the deletes"] = SampleValue.Long(100_000, seed: 1);
        batch.Put(SampleValue.Bytes("after the deletes"), SampleValue.Bytes(content["after the deletes"]));
        await engine.WriteAsync(batch);
        if (!isKilled)
            await engine.DisposeAsync();
        new DirectoryManifest { Engine = name, Written = TimeProvider.System.GetUtcNow(), Content = content }.Write(
            Path.Combine(folder, ManifestFile));
        if (isKilled)
            EndProcess();
    }

    /// <summary>Ends this process as <c>kill -9</c> would.</summary>
    public static void EndProcess()
    {
        using Process self = Process.GetCurrentProcess();
        self.Kill();
    }

    private static ShardForgeConfig Config(string engine) => new()
    {
        NodeId = "n1",
        ShardCount = ShardCount,
        HistoryWindow = s_historyWindow,
        StorageEngine = SampleEngine.Find(engine),
        OperationTimeout = TimeSpan.FromSeconds(30),
    };

    private static void Keep(RecordedStore store, string engine, SortedDictionary<string, string> members, string folder) =>
        new DirectoryManifest
        {
            Engine = engine,
            Written = TimeProvider.System.GetUtcNow(),
            Members = members,
            Content = store.Content,
            Earlier = store.Earlier,
            Undecided = store.Undecided,
        }.Write(Path.Combine(folder, ManifestFile));
}
