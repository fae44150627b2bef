using ShardForge.Storage;
using ShardForge.Tests.Cluster;

namespace ShardForge.Tests.Compatibility;

/// <summary>
/// Data directories of a released build must open with all their data and history. Undecided transactions must be resolved, and new writes
/// must work.
/// </summary>
[Category("Compatibility")]
[Parallelizable(ParallelScope.All)]
public sealed class ReleasedDirectoryTests
{
    private static readonly TimeSpan s_soon = TimeSpan.FromMinutes(1), s_late = TimeSpan.FromDays(3_650);

    public static IEnumerable<string> Nodes => [.. ReleasedDirectory.Find("node"), .. ReleasedDirectory.Find("cluster")];

    public static IEnumerable<string> Engines => ReleasedDirectory.Find("engine");

    [Category("Slow")]
    [TestCaseSource(nameof(Nodes))]
    public async Task A_released_directory_of_any_age_opens_intact_and_accepts_writes(string name)
    {
        foreach (TimeSpan? age in (TimeSpan?[])[null, s_late])
        {
            using ReleasedDirectory directory = new(name);
            SortedDictionary<string, string> expected = ShownContent.Show(directory.Manifest.Content);
            await using (ReleasedCluster cluster = new(directory, age))
            {
                await cluster.OpenAsync();
                Assert.That(
                    cluster.Locks.Highest,
                    directory.Manifest.Undecided.Count == 0 ? Is.Zero : Is.GreaterThan(directory.Manifest.Undecided.Count),
                    "locks of transactions that the directory was left with");
                await TakeDecidedAsync(cluster[0], directory.Manifest, expected);
                await CheckAsync(cluster, expected);
                await WriteOnAsync(cluster, expected);
                await CheckAsync(cluster, expected);
                await cluster.CloseAsync();
                await VerifyTablesAsync(directory);
                await cluster.OpenAsync();
                await CheckAsync(cluster, expected);
            }
        }
    }

    [Category("Slow")]
    [TestCaseSource(nameof(Nodes))]
    public async Task Past_timestamps_inside_the_history_window_can_be_read_and_watched(string name)
    {
        using ReleasedDirectory directory = new(name);
        await using ReleasedCluster cluster = new(directory, s_soon);
        await cluster.OpenAsync();
        List<EarlierContent> moments = directory.Manifest.Earlier;
        foreach (EarlierContent moment in moments)
        {
            Assert.That(
                await ShownContent.ReadAsync(cluster[0], new ScanOptions { AtTimestamp = PositionOf(moment).Timestamp }),
                Is.EqualTo(ShownContent.Show(moment.Content)), moment.Position);
            ReadOptions then = new() { AtTimestamp = PositionOf(moment).Timestamp };
            foreach ((string key, string value) in moment.Content)
                Assert.That(
                    await cluster[1].GetAsync(SampleValue.Bytes(key), then), Is.EqualTo(SampleValue.Bytes(value)),
                    $"{key} as of {moment.Position}");
        }

        // Replaying the feed must lead from each recorded state to the next.
        SortedDictionary<string, string> replayed = ShownContent.Show(moments[0].Content);
        await using FeedReader feed = new(() => cluster[2], KeyRange.All, PositionOf(moments[0]));
        Queue<ChangeSet> changes = new(await feed.ReachAsync(await cluster[0].GetFeedPositionAsync()));
        foreach (EarlierContent moment in moments)
        {
            while (changes.TryPeek(out ChangeSet? set) && set.Position <= PositionOf(moment))
                Replay(changes.Dequeue(), replayed);
            Assert.That(replayed, Is.EqualTo(ShownContent.Show(moment.Content)), $"fed up to {moment.Position}");
        }

        foreach (ChangeSet set in changes)
            Replay(set, replayed);
        Assert.That(replayed, Is.EqualTo(await ShownContent.ReadAsync(cluster[0])));
    }

    [Category("Slow")]
    [TestCase("node.lsm-leveled.killed")]
    [TestCase("node.sqlite.closed")]
    [TestCase("node.memory.closed")]
    public async Task A_released_directory_takes_on_a_log_directory_and_shard_directories(string name)
    {
        using ReleasedDirectory directory = new(name);
        SortedDictionary<string, string> expected = ShownContent.Show(directory.Manifest.Content);
        await using ReleasedCluster cluster = new(directory, s_soon);
        await cluster.OpenAsync(hasDisks: true);
        await TestData.UntilAsync(
            () => Directory.GetDirectories(Path.Combine(directory.Path("n1"), "shards")).Length == 1, HealthWaits.Patience,
            "only the metadata replica stays in the data directory");

        // A move reopens a replica, which restarts the wait for its locks to expire (R19). So the locks are read after the moves.
        await TakeDecidedAsync(cluster[0], directory.Manifest, expected);
        await CheckAsync(cluster, expected);
        await cluster.CloseAsync();
        await cluster.OpenAsync(hasDisks: true);
        await CheckAsync(cluster, expected);
    }

    [TestCaseSource(nameof(Engines))]
    public async Task A_standalone_engine_opens_intact_and_accepts_writes(string name)
    {
        using ReleasedDirectory directory = new(name);
        StorageEngineContext context = new() { Directory = directory.Path("data"), TimeProvider = directory.TimeAt(s_soon) };
        IStorageEngineFactory factory = SampleEngine.Find(directory.Manifest.Engine);
        SortedDictionary<string, string> expected = ShownContent.Show(directory.Manifest.Content);
        for (int open = 0; open < 2; open++)
        {
            await VerifyTablesAsync(directory);
            await using IStorageEngine engine = await factory.OpenAsync(context);
            Assert.That(ShownContent.Read(engine), Is.EqualTo(expected), $"open {open}");
            foreach ((string key, string value) in expected)
                Assert.That(SampleValue.Show(await engine.GetAsync(SampleValue.Bytes(key))), Is.EqualTo(value), key);
            string gone = expected.Keys.First(), added = $"opened {open}";
            await engine.DeleteAsync(SampleValue.Bytes(gone));
            await engine.PutAsync(SampleValue.Bytes(added), SampleValue.Bytes("again"));
            expected.Remove(gone);
            expected.Add(added, "again");
            await engine.CompactAsync();
            Assert.That(ShownContent.Read(engine), Is.EqualTo(expected), $"open {open}, compacted");
        }
    }

    [TestCase("engine.lsm-expiring.closed")]
    [TestCase("engine.lsm-expiring.killed")]
    public async Task Values_whose_TTL_has_since_expired_are_gone(string name)
    {
        using ReleasedDirectory directory = new(name);
        StorageEngineContext context = new() { Directory = directory.Path("data"), TimeProvider = directory.TimeAt(s_late) };
        await using IStorageEngine engine = await SampleEngine.Find(directory.Manifest.Engine).OpenAsync(context);
        Assert.That(ShownContent.Read(engine), Is.Empty);
    }

    private static FeedPosition PositionOf(EarlierContent moment) => FeedPosition.Parse(Convert.FromHexString(moment.Position));

    /// <summary>Adds the undecided transactions that turn out to have committed, and checks that none is partly present.</summary>
    private static async Task TakeDecidedAsync(
        ShardForgeCluster node, DirectoryManifest manifest, SortedDictionary<string, string> expected)
    {
        // Read them all at once, because each read waits until the lock that it meets has expired.
        byte[]?[][] values = await Task.WhenAll(manifest.Undecided.Select(async writes =>
            await node.GetManyAsync([.. writes.Keys.Select(static key => (ReadOnlyMemory<byte>)SampleValue.Bytes(key))])));
        foreach ((SortedDictionary<string, string> writes, byte[]?[] found) in manifest.Undecided.Zip(values))
        {
            TestContext.Out.WriteLine($"{writes.Keys.First()}: {(found[0] is null ? "did not happen" : "happened")}");
            Assert.That(
                found.Count(static value => value is null), Is.Zero.Or.EqualTo(writes.Count),
                $"{writes.Keys.First()} and what was written with it");
            if (found[0] is null)
                continue;
            foreach ((string key, string value) in writes)
                expected.Add(key, value);
        }
    }

    private static async Task CheckAsync(ReleasedCluster cluster, SortedDictionary<string, string> expected)
    {
        for (int node = 0; node < cluster.Count; node++)
        {
            Assert.That(await ShownContent.ReadAsync(cluster[node]), Is.EqualTo(expected), $"node {node}");
            Assert.That(
                await ShownContent.ReadAsync(cluster[node], new ScanOptions { Reverse = true }), Is.EqualTo(expected),
                $"node {node}, backwards");
        }

        foreach ((string key, string value) in expected)
            Assert.That(SampleValue.Show(await cluster[0].GetAsync(SampleValue.Bytes(key))), Is.EqualTo(value), key);
    }

    /// <summary>Overwrites, deletes and adds keys, commits across shards, and splits a shard.</summary>
    private static async Task WriteOnAsync(ReleasedCluster cluster, SortedDictionary<string, string> expected)
    {
        string[] keys = [.. expected.Keys];
        for (int at = 0; at < keys.Length; at += 4)
        {
            await cluster[at].PutAsync(SampleValue.Bytes(keys[at]), SampleValue.Bytes("overwritten"));
            expected[keys[at]] = "overwritten";
        }

        await cluster[0].SplitShardAsync(SampleValue.Bytes(keys[0]));
        await using ShardForgeTransaction transaction = await cluster[0].BeginTransactionAsync(
            new TransactionOptions { Isolation = IsolationLevel.Serializable });
        for (int at = 1; at < keys.Length; at += 4)
        {
            Assert.That(await transaction.GetAsync(SampleValue.Bytes(keys[at])), Is.Not.Null, keys[at]);
            await transaction.DeleteAsync(SampleValue.Bytes(keys[at]));
            await transaction.PutAsync(SampleValue.Bytes($"{keys[at]}, deleted"), SampleValue.Bytes("by a transaction"));
            expected.Remove(keys[at]);
            expected.Add($"{keys[at]}, deleted", "by a transaction");
        }

        await transaction.CommitAsync();
    }

    private static void Replay(ChangeSet set, SortedDictionary<string, string> content)
    {
        foreach (KeyChange change in set.Changes)
        {
            if (change.Value is null)
                content.Remove(SampleValue.Text(change.Key));
            else
                content[SampleValue.Text(change.Key)] = SampleValue.Show(change.Value);
        }
    }

    /// <summary>Verifies every SSTable of every LSM engine in the directory.</summary>
    private static async Task VerifyTablesAsync(ReleasedDirectory directory)
    {
        foreach (string current in Directory.GetFiles(directory.Path(""), "CURRENT", SearchOption.AllDirectories))
        {
            StorageVerification verified = await StorageEngines.VerifyAsync(Path.GetDirectoryName(current)!);
            Assert.That(verified.Damage, Is.Empty, current);
        }
    }
}
