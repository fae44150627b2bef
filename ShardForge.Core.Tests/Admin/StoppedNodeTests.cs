using ShardForge.Admin;
using ShardForge.Storage;
using ShardForge.Tests.Cluster;
using static ShardForge.Tests.Cluster.TestData;

namespace ShardForge.Tests.Admin;

/// <summary>Reading, verifying and salvaging the data directory of a stopped node must leave it unchanged.</summary>
[Parallelizable(ParallelScope.All)]
public sealed class StoppedNodeTests
{
    private static ShardForgeConfig ConfigOf(string directory) => new() { DataDirectory = directory, ShardCount = 2, NodeId = "n1" };

    [Test]
    public async Task A_node_with_the_in_memory_engine_is_recovered_and_no_file_changes()
    {
        using TempFolder folder = new();
        ShardForgeConfig config = ConfigOf(folder) with { StorageEngine = StorageEngines.InMemory() };
        await using (ShardForgeCluster db = await ShardForgeCluster.OpenAsync(config))
            await db.PutAsync("a", "1");

        Dictionary<string, byte[]> before = ReadFiles(folder);
        await using ShardForgeCluster recovered = await ShardForgeCluster.OpenAsync(new() { Durable = false, ShardCount = 1 });
        await using (StoppedNode node = StoppedNode.Open(folder))
            await node.RecoverAsync(recovered.Admin);
        Assert.That(await recovered.GetStringAsync("a"), Is.EqualTo("1"));
        Assert.That(ReadFiles(folder), Is.EquivalentTo(before));
    }

    [Test]
    public async Task A_snapshot_that_was_still_arriving_is_no_corruption()
    {
        using TempFolder folder = new();
        await using (ShardForgeCluster db = await ShardForgeCluster.OpenAsync(ConfigOf(folder)))
            await db.PutAsync("a", "1");
        string live = Path.GetDirectoryName(Directory.GetFiles(folder, "CURRENT", SearchOption.AllDirectories)[0])!;
        string arriving = Directory.CreateDirectory(Path.Combine(live, "..", "2")).FullName;
        foreach (string name in (string[])["ENGINE", "CURRENT"])
            File.Copy(Path.Combine(live, name), Path.Combine(arriving, name));

        await using StoppedNode node = StoppedNode.Open(folder);
        Assert.That((await node.VerifyAsync()).Damage, Is.Empty);
    }

    [Test]
    public async Task Acknowledged_writes_that_are_only_in_the_log_are_read_and_no_file_changes()
    {
        using TempFolder folder = new();
        await using (ShardForgeCluster db = await ShardForgeCluster.OpenAsync(ConfigOf(folder)))
        {
            await db.WithLocks().WriteAsync(new WriteBatch().Put("a", "1").Put("b", "2").Put("c", "3"));
            await db.SplitShardAsync(1);
            await db.PutAsync("a", "4");
            await db.DeleteAsync("b");
        }

        Dictionary<string, byte[]> before = ReadFiles(folder);
        await using (StoppedNode node = StoppedNode.Open(folder))
        {
            Assert.That((Text(await node.GetAsync(Bytes("a"))), await node.GetAsync(Bytes("b"))), Is.EqualTo(("4", (byte[]?)null)));
            Assert.That(await node.ScanAsync(KeyRange.All).Select(static entry => $"{Text(entry.Key)}={Text(entry.Value)}").ToListAsync(),
                Is.EqualTo(new[] { "a=4", "c=3" }));
            Assert.That(await node.ScanAsync(KeyRange.All, new ScanOptions { Reverse = true, Limit = 1 }).Select(static entry =>
                Text(entry.Key)).ToListAsync(), Is.EqualTo(new[] { "c" }));
            Assert.That((await node.GetVersionsAsync(Bytes("a"))).Select(static version => Text(version.Value)),
                Is.EqualTo(new[] { "4", "1" }));
            StoppedNodeOverview overview = await node.InspectAsync();
            Assert.That((overview.Node, overview.Engine, overview.Replicas.Count, overview.Starts), Is.EqualTo(("n1", "lsm", 3, 1L)));
            Assert.That(await node.GetWarningsAsync(), Is.Empty);
            IReadOnlyList<LogEntryOverview> entries = await node.GetLogAsync(1);
            Assert.That(entries.Select(static entry => entry.Content), Has.Member("writes and locks").And.Member("split"));
            Assert.That(await node.GetLogAsync(1, count: 2), Is.EqualTo(entries.TakeLast(2)));
            Assert.That(() => node.GetLogAsync(9), Throws.InvalidOperationException);
            Assert.That(await node.VerifyAsync(),
                Has.Property(nameof(DataVerification.IsIntact)).True.And.Property(nameof(DataVerification.Replicas)).EqualTo(4));
            Assert.That(() => ShardForgeCluster.Open(ConfigOf(folder)), Throws.InstanceOf<ConfigurationException>(),
                "nobody starts it meanwhile");
        }

        Dictionary<string, byte[]> after = ReadFiles(folder);
        Assert.That(after.Keys, Is.EquivalentTo(before.Keys));
        Assert.That(after.Where(file => !before[file.Key].AsSpan().SequenceEqual(file.Value)).Select(static file => file.Key), Is.Empty);
    }

    [Category("Slow")]
    [Test]
    public async Task Corruption_is_reported_and_intact_data_is_salvaged_into_a_directory_that_opens()
    {
        using TempFolder folder = new(), target = new();
        byte[] value = new byte[2_000];
        new Random(1).NextBytes(value);
        IStorageEngineFactory engine = StorageEngines.Lsm(new LsmOptions { MemtableBytes = 64 * 1024 });
        ShardForgeConfig config = ConfigOf(folder) with { ShardCount = 1, StorageEngine = engine };
        await using (ShardForgeCluster db = await ShardForgeCluster.OpenAsync(config))
        {
            for (int i = 0; i < 500; i++)
                await db.PutAsync($"k{i:000}", value);
        }

        string table = Directory.GetFiles(folder, "*.sst", SearchOption.AllDirectories).MaxBy(static file => new FileInfo(file).Length)!;
        await using (FileStream file = File.Open(table, FileMode.Open))
        {
            file.Position = 5_000;
            file.WriteByte(1);
            file.WriteByte(2);
        }

        string repaired = Path.Combine(target, "repaired");
        await using (StoppedNode node = StoppedNode.Open(folder))
        {
            DataVerification found = await node.VerifyAsync();
            Assert.That(found.Damage.Select(static damage => damage.Path), Is.Not.Empty.And.All.EqualTo(table));
            DataRepair repair = await node.RepairAsync(repaired);
            Assert.That((repair.ReplicasRepaired, repair.ReplicasCopied), Is.EqualTo((1, 1)));
            Assert.That(async () => await node.RepairAsync(repaired), Throws.InvalidOperationException.With.Message.Contain("not empty"));
        }

        await using ShardForgeCluster saved = await ShardForgeCluster.OpenAsync(config with { DataDirectory = repaired });
        Assert.That(await saved.ScanAsync(KeyRange.All).CountAsync(), Is.InRange(450, 499));
    }

    [Test]
    public async Task A_directory_that_is_invalid_or_in_use_is_refused()
    {
        using TempFolder folder = new();
        Assert.That(() => StoppedNode.Open(folder), Throws.InstanceOf<ConfigurationException>().With.Message.Contain("not a node's data directory"));
        Assert.That(Directory.GetFiles(folder), Is.Empty, "nothing was left there");
        await using ShardForgeCluster db = await ShardForgeCluster.OpenAsync(ConfigOf(folder));
        Assert.That(() => StoppedNode.Open(folder), Throws.InstanceOf<ConfigurationException>().With.Message.Contain("running node"));
    }

    private static Dictionary<string, byte[]> ReadFiles(string folder) =>
        Directory.GetFiles(folder, "*", SearchOption.AllDirectories).ToDictionary(static file => file, File.ReadAllBytes);
}
