using ShardForge.Mvcc;
using ShardForge.Replication;
using ShardForge.Replication.Upkeep;
using ShardForge.Storage;
using ShardForge.Testing;
using static ShardForge.Tests.Cluster.TestData;

namespace ShardForge.Tests.Cluster;

/// <summary>
/// Table rows and user keys share transactions and shards, but live in separate namespaces and never show up in each other's reads.
/// </summary>
[Parallelizable(ParallelScope.All)]
public sealed class NamespaceTests
{
    private static readonly ScanOptions s_forward = new(), s_reverse = new() { Reverse = true };
    private static readonly TimeSpan s_limit = TimeSpan.FromSeconds(30);

    [Test]
    public async Task One_transaction_writes_rows_and_keys_in_separate_namespaces()
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync();
        ShardForgeCluster node = cluster[0];
        await using (ShardForgeTransaction transaction = await node.BeginTransactionAsync())
        {
            foreach (string key in (string[])["a", "\u00ff", "z"])
                await transaction.PutAsync(Bytes(key), Bytes("key"));
            await transaction.PutAsync(new byte[] { 0xFF }, Bytes("key"));
            for (int i = 0; i < 8; i++)
                transaction.Inner.Put(Row(i), Bytes("row"));

            // The transaction sees the same before the commit as others see after it.
            Assert.That(await CountAsync(transaction), Is.EqualTo(4));
            Assert.That(await RowsAsync(transaction, AllRows, s_forward), Is.EqualTo(Enumerable.Range(0, 8)));
            await transaction.CommitAsync();
        }

        Assert.That(await CountAsync(cluster[1]), Is.EqualTo(4));
        await using (ShardForgeTransaction reader = await cluster[2].BeginTransactionAsync())
        {
            Assert.That(await RowsAsync(reader, AllRows, s_forward), Is.EqualTo(Enumerable.Range(0, 8)));
            Assert.That(await RowsAsync(reader, AllRows, s_reverse), Is.EqualTo(Enumerable.Range(0, 8).Reverse()));
            KeyRange some = NamespaceKey.Between(KeyNamespace.Tables, [2], [5]);
            Assert.That(await RowsAsync(reader, some, s_forward), Is.EqualTo(new[] { 2, 3, 4 }));
            Assert.That(Text(await reader.Inner.GetAsync(Row(3), CancellationToken.None)), Is.EqualTo("row"));
            byte[]?[] mixed = await reader.Inner.GetManyAsync([Row(3), Bytes("a"), Row(9)], CancellationToken.None);
            Assert.That(mixed.Select(Text), Is.EqualTo(new[] { "row", "key", null }));
        }

        Assert.That(await node.DeleteRangeAsync(KeyRange.All), Is.EqualTo(4));
        await using ShardForgeTransaction later = await node.BeginTransactionAsync();
        Assert.That(await RowsAsync(later, AllRows, s_forward), Is.EqualTo(Enumerable.Range(0, 8)), "a delete of all keys leaves the rows");
    }

    [Test]
    public async Task Rows_are_locked_and_conflict_as_keys_do([Values] IsolationLevel isolation)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 4 });
        await WriteRowsAsync(node, Row(1), Row(2));
        TransactionOptions options = new() { Isolation = isolation };
        await using ShardForgeTransaction first = await node.BeginTransactionAsync(options);
        await using ShardForgeTransaction second = await node.BeginTransactionAsync(options);
        byte[]?[] locked = await first.Inner.GetForUpdateAsync([Row(1)], CancellationToken.None);
        Assert.That(Text(locked[0]), Is.EqualTo("row"));
        second.Inner.Put(Row(1), Bytes("second"));
        await Assert.ThrowsAsync<TransactionConflictException>(async () => await second.CommitAsync());
        first.Inner.Put(Row(1), Bytes("first"));
        await first.CommitAsync();

        // A serializable scan conflicts only with writes in the same namespace and within the scanned range.
        await using ShardForgeTransaction scans = await node.BeginTransactionAsync(options);
        PlacedRange looked = RowsOf(SlotOf(2), SlotOf(2));
        Assert.That(await RowsAsync(scans, looked, s_forward), Is.EqualTo(new[] { 2 }));
        await scans.PutAsync(Bytes("k"), Bytes("1"));
        await node.PutAsync(Bytes("other"), Bytes("1"));
        await WriteRowsAsync(node, RowAt(3, (ushort)(SlotOf(2) + (Slot.Count / 2))));
        await scans.CommitAsync();

        await using ShardForgeTransaction fails = await node.BeginTransactionAsync(options);
        Assert.That(await RowsAsync(fails, looked, s_forward), Is.EqualTo(new[] { 2 }));
        await fails.PutAsync(Bytes("k"), Bytes("2"));
        await WriteRowsAsync(node, RowAt(4, SlotOf(2)));
        bool validates = isolation == IsolationLevel.Serializable;
        Assert.That(async () => await fails.CommitAsync(), validates ? Throws.InstanceOf<TransactionConflictException>() : Throws.Nothing);
    }

    [Category("Slow")]
    [Test]
    public async Task A_scan_restricted_to_slots_contacts_only_their_shards()
    {
        ShardForgeTestClusterOptions settings = new() { ReplicationFactor = 1, ShardCount = 3, OperationTimeout = TimeSpan.FromSeconds(2) };
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(settings);
        byte[][] rows = [RowAt(0, 10), RowAt(1, 22_010), RowAt(2, 44_010)];
        byte[] neighbour = RowAt(9, 11);
        await WriteRowsAsync(cluster[0], [.. rows, neighbour]);
        int[] leaders = [.. rows.Select(row => cluster.LeaderOf(row))];
        Assert.That(leaders.Distinct().Count(), Is.EqualTo(3), "a shard on each node");

        // Kill the only replica of the third shard.
        await cluster.KillAsync(leaders[2]);
        await using ShardForgeTransaction reader = await cluster[leaders[0]].BeginTransactionAsync();
        foreach (ScanOptions options in (ScanOptions[])[s_forward, s_reverse])
        {
            Assert.That(await RowsAsync(reader, RowsOf(10, 10), options), Is.EqualTo(new[] { 0 }), "and not the row beside it");
            Assert.That(await RowsAsync(reader, RowsOf(11, 22_010), options), Is.EquivalentTo(new[] { 1, 9 }));
        }

        await Assert.ThrowsAsync<ShardUnavailableException>(async () => await RowsAsync(reader, AllRows, s_forward));

        // The same holds outside a transaction.
        List<byte[]> outside = [];
        await foreach (KeyValuePair<byte[], byte[]> entry in cluster[leaders[0]].Node.Client.ScanAsync(RowsOf(11, 11), s_forward, default))
            outside.Add(entry.Key);
        Assert.That(outside, Is.EqualTo(new[] { neighbour }));
    }

    [Category("Slow")]
    [Test]
    public async Task Rows_move_with_a_split_and_their_leftovers_are_dropped([Values("lsm", "memory")] string engine)
    {
        ShardForgeTestClusterOptions settings = new() { ShardCount = 1, StorageEngine = EngineOf(engine) };
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(settings);
        await cluster[0].PutAsync(Bytes("key"), Bytes("key"));
        await WriteRowsAsync(cluster[0], [.. Enumerable.Range(0, 100).Select(Row)]);
        await using ShardForgeTransaction open = await cluster[1].BeginTransactionAsync();
        Assert.That(await RowsAsync(open, AllRows, s_forward), Has.Count.EqualTo(100));

        await cluster[0].SplitShardAsync(1).WaitAsync(s_limit);
        Assert.That(await RowsAsync(open, AllRows, s_forward), Is.EqualTo(Enumerable.Range(0, 100)));
        open.Inner.Put(Row(5), Bytes("new"));
        open.Inner.Put(Row(99), null);
        await open.CommitAsync();

        ShardReplica[] replicas = [.. Enumerable.Range(0, 3).SelectMany(node => cluster[node].Node.Replicas)];
        await UntilAsync(() => replicas.All(static replica => !replica.NeedsCleaning), "what moved to be dropped");
        foreach (ShardReplica replica in replicas)
            Assert.That(RowsIn(replica), Is.All.Matches<byte[]>(row => replica.AppliedShape.Contains(row)), $"{replica.Shard}");
        await using ShardForgeTransaction later = await cluster[2].BeginTransactionAsync();
        Assert.That(await RowsAsync(later, AllRows, s_forward), Is.EqualTo(Enumerable.Range(0, 99)));
    }

    [Test]
    public async Task A_large_shard_is_split_according_to_the_distribution_of_its_rows()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 1 });
        ShardReplica replica = node.Node.Replicas.Single();
        await node.PutAsync(Bytes("key"), Bytes("key"));
        Assert.That((await replica.SurveyForSplitAsync(CancellationToken.None)).Middle, Is.EqualTo(new Slot(32_768)), "keys spread evenly");
        await WriteRowsAsync(node, [.. Enumerable.Range(0, 100).Select(static i => RowAt(i, (ushort)(i < 50 ? 100 : 200)))]);
        Assert.That((await replica.SurveyForSplitAsync(CancellationToken.None)).Middle!.Value.Value, Is.InRange(101, 200));
    }

    [Test]
    public async Task Old_row_versions_are_garbage_collected([Values("lsm", "memory")] string engine)
    {
        ShardForgeConfig config = new() { Durable = false, ShardCount = 1, StorageEngine = EngineOf(engine) };
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(config);
        for (int i = 0; i < 20; i++)
            await WriteRowsAsync(node, Row(1), Row(2));
        await using (ShardForgeTransaction transaction = await node.BeginTransactionAsync())
        {
            transaction.Inner.Put(Row(2), null);
            await transaction.CommitAsync();
        }

        ShardReplica replica = node.Node.Replicas.Single();
        Assert.That(RowsIn(replica), Has.Count.EqualTo(41));
        Timestamp now = await node.Node.Timestamps.NextAsync(CancellationToken.None);
        Assert.That(await replica.RaiseHistoryLimitAsync(now, CancellationToken.None));
        await replica.CompactAsync(default, CancellationToken.None);
        if (!replica.CollectsInCompactions)
            await replica.CollectVersionsAsync(1_000, CancellationToken.None);
        Assert.That(RowsIn(replica), Is.EqualTo(new[] { Row(1) }));
    }

    [Test]
    public async Task R18_The_commit_record_of_a_row_transaction_is_found_and_removed()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 2 });
        await WriteRowsAsync(node.WithLocks(), RowAt(1, 0), RowAt(2, ushort.MaxValue));
        await UntilAsync(() => node.Node.Replicas.Sum(static replica => replica.RecordCount) == 1, "the decision at the primary");
        foreach (ShardReplica replica in node.Node.Replicas)
        {
            List<ExpiredOperation> found = [];
            Assert.That(replica.FindExpiredOperations(Timestamp.Max, null, 10, found), Is.Null);
            Assert.That(found, Has.Count.EqualTo(replica.RecordCount));
            await replica.RemoveOperationsAsync(found.ConvertAll(static operation => operation.EngineKey), CancellationToken.None);
            Assert.That(replica.RecordCount, Is.Zero);
        }
    }

    [Test]
    public async Task Deleted_ranges_of_rows_and_keys_end_at_their_namespace_boundary()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 1 });
        byte[][] numbers = [.. Enumerable.Range(0, 2_000).Select(static i => (byte[])[(byte)(i >> 8), (byte)i])];
        byte[][] rows = Array.ConvertAll(numbers, static number => NamespaceKey.Create(KeyNamespace.Tables, number, default));
        byte[][] keys = Array.ConvertAll(numbers, static number => (byte[])[0xFF, .. number]);
        await WriteRowsAsync(node, [.. rows, .. keys]);
        await using (ShardForgeTransaction transaction = await node.BeginTransactionAsync())
        {
            foreach (byte[] key in rows[..^1].Concat(keys[1..]))
                transaction.Inner.Put(key, null);
            await transaction.CommitAsync();
        }

        // The last keys of one namespace and the first keys of the next are adjacent in the engine.
        ShardReplica replica = node.Node.Replicas.Single();
        await UntilAsync(() => replica.VacantRangeCount >= 2, "what was deleted is known");
        for (int i = 0; i < 2; i++)
        {
            Assert.That(await CountAsync(node), Is.EqualTo(1 + i));
            await using ShardForgeTransaction reader = await node.BeginTransactionAsync();
            Assert.That(await RowsAsync(reader, AllRows, s_forward), Has.Count.EqualTo(1 + i));
            Assert.That(await RowsAsync(reader, AllRows, s_reverse), Has.Count.EqualTo(1 + i));
            await WriteRowsAsync(node, rows[0], keys[^1]);
        }
    }

    [Category("Slow")]
    [Test]
    public async Task Rows_survive_kills_and_reach_a_new_replica()
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(new() { ShardCount = 2 });
        await WriteRowsAsync(cluster[0], [.. Enumerable.Range(0, 50).Select(Row)]);
        for (int node = 0; node < 3; node++)
            await cluster.KillAsync(node);
        await Task.WhenAll(Enumerable.Range(0, 3).Select(node => cluster.RestartAsync(node)));
        await UntilServedAsync(() => WriteRowsAsync(cluster[1], Row(50)));

        // The kill came before the locks of the first commit were resolved, so the reader resolves them.
        await UntilServedAsync(async () =>
        {
            await using ShardForgeTransaction reader = await cluster[0].BeginTransactionAsync();
            Assert.That(await RowsAsync(reader, AllRows, s_forward), Is.EqualTo(Enumerable.Range(0, 51)));
        });
        await UntilAsync(() => Enumerable.Range(0, 3).All(node => CountRowsIn(cluster[node]) == 51), "all rows are versions");

        // Release the log, so that the new replica gets the rows from a snapshot.
        foreach (ShardReplica replica in Enumerable.Range(0, 3).SelectMany(node => cluster[node].Node.Replicas))
            await replica.ReleaseLogAsync(CancellationToken.None);
        await cluster.KillAsync(2);
        await cluster.WipeAsync(2);
        await cluster.RestartAsync(2);
        await UntilAsync(() => cluster[2].Node.Replicas.Count(static replica => replica.AppliedIndex.Value > 0) == 2, "two new replicas");
        await ShardEntries.SettledAsync(cluster);
        Assert.That(CountRowsIn(cluster[2]), Is.EqualTo(51), "on the new replicas");
        await UntilServedAsync(async () =>
        {
            await using ShardForgeTransaction reader = await cluster[2].BeginTransactionAsync();
            Assert.That(await RowsAsync(reader, AllRows, s_forward), Is.EqualTo(Enumerable.Range(0, 51)));
        });
    }

    [Test]
    public async Task The_key_feed_contains_no_rows_and_the_row_feed_contains_only_rows([Values] bool fromEngine)
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync();
        FeedPosition from = await cluster[0].GetFeedPositionAsync();
        await using FeedReader reader = new(() => cluster[1], KeyRange.All, fromEngine ? from : FeedPosition.Now);
        await reader.BegunAsync();
        await WriteRowsAsync(cluster[0], Row(1), Row(2));
        await using (ShardForgeTransaction transaction = await cluster[0].BeginTransactionAsync())
        {
            await transaction.PutAsync(Bytes("a"), Bytes("1"));
            transaction.Inner.Put(Row(2), Bytes("new"));
            transaction.Inner.Put(Row(3), Bytes("new"));
            await transaction.CommitAsync();
        }

        FeedPosition end = await cluster[0].GetFeedPositionAsync();
        Assert.That(FeedReader.Show(await reader.ReachAsync(end)), Is.EqualTo("a=1"));
        await using FeedReader late = new(() => cluster[2], KeyRange.All, from);
        Assert.That(FeedReader.Show(await late.ReachAsync(end)), Is.EqualTo("a=1"));

        Assert.That(await WatchRowsAsync(AllRows), Is.EqualTo(new[] { "1,2", "2,3" }));
        Assert.That(await WatchRowsAsync(RowsOf(SlotOf(2), SlotOf(2))), Is.EqualTo(new[] { "2", "2" }));

        async Task<List<string>> WatchRowsAsync(PlacedRange range)
        {
            List<string> sets = [];
            WatchOptions options = new() { ProgressInterval = TimeSpan.FromMilliseconds(20) };
            await foreach (ChangeSet set in cluster[2].Node.Client.WatchAsync(range, from, options, CancellationToken.None))
            {
                if (!set.IsProgress)
                    sets.Add(string.Join(",", set.Changes.Select(static change => NamespaceKey.BytesOf(change.Key)[0]).Order()));
                if (set.Position >= end)
                    break;
            }

            return sets;
        }
    }

    [Test]
    public async Task A_reserved_user_key_or_bound_is_rejected_everywhere()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 1 });
        byte[] row = Row(1), value = Bytes("v");
        await WriteRowsAsync(node, row);
        KeyRange range = KeyRange.Prefix(row);
        await using ShardForgeTransaction transaction = await node.BeginTransactionAsync();
        Func<Task>[] calls =
        [
            async () => await node.GetAsync(row), async () => await node.GetManyAsync([row]), async () => await CountAsync(node, range),
            async () => await node.PutAsync(row, value),
            async () => await node.GetAsync(row, new ReadOptions { MaxStaleness = TimeSpan.FromSeconds(1) }),
            async () => await node.DeleteAsync(row), async () => await node.WriteAsync(new WriteBatch().Put(row, value)),
            async () => await node.CompareAndSetAsync(row, null, value), async () => await node.AddAsync(row, 1),
            async () => await node.MinAsync(row, 1), async () => await node.MaxAsync(row, 1),
            async () => await node.AppendAsync(row, value), async () => await node.DeleteRangeAsync(range),
            async () => await node.SplitShardAsync(row),
            async () => await node.ScanEntriesAsync(range).GetAsyncEnumerator().MoveNextAsync(),
            async () => await node.WatchAsync(range, FeedPosition.Now).GetAsyncEnumerator().MoveNextAsync(),
            async () => await transaction.GetAsync(row), async () => await transaction.GetManyAsync([row]),
            async () => await transaction.GetForUpdateAsync(row), async () => await transaction.GetForUpdateAsync([row]),
            async () => await transaction.PutAsync(row, value), async () => await transaction.DeleteAsync(row),
            async () => await CountAsync(transaction, range), async () => await transaction.DeleteRangeAsync(range),
            async () => await transaction.PutAsync(row, value, new WriteOptions { TimeToLive = TimeSpan.FromHours(1) }),
        ];
        for (int i = 0; i < calls.Length; i++)
            Assert.That((await Assert.CatchAsync<ArgumentException>(() => calls[i](), $"call {i}"))!.Message,
                Does.Contain("reserved for rows"));
        await transaction.CommitAsync();
    }

    private static PlacedRange AllRows { get; } = new(NamespaceKey.Prefix(KeyNamespace.Tables, []), SlotRange.All);

    private static PlacedRange RowsOf(ushort firstSlot, ushort lastSlot) => AllRows with { Slots = new SlotRange(firstSlot, lastSlot) };

    private static ushort SlotOf(int row) => Slot.OfPartitionKey([(byte)row]).Value;

    private static byte[] Row(int number) => RowAt(number, SlotOf(number));

    private static byte[] RowAt(int number, ushort slot) => NamespaceKey.Create(KeyNamespace.Tables, [(byte)number], new Slot(slot));

    private static async Task WriteRowsAsync(ShardForgeCluster node, params byte[][] rows)
    {
        await using ShardForgeTransaction transaction = await node.BeginTransactionAsync();
        foreach (byte[] row in rows)
            transaction.Inner.Put(row, Bytes("row"));
        await transaction.CommitAsync();
    }

    private static async Task<List<int>> RowsAsync(ShardForgeTransaction transaction, PlacedRange range, ScanOptions options)
    {
        List<int> rows = [];
        await foreach (KeyValuePair<byte[], byte[]> entry in transaction.Inner.ScanAsync(range, options, CancellationToken.None))
            rows.Add(NamespaceKey.BytesOf(entry.Key)[0]);
        return rows;
    }

    // Counts the keys in both scan directions.
    private static async Task<int> CountAsync(IKeyValueStore store, KeyRange range = default)
    {
        int count = (await ScanAsync(store, range)).Count;
        Assert.That(await ScanAsync(store, range, s_reverse), Has.Count.EqualTo(count));
        return count;
    }

    private static int CountRowsIn(ShardForgeCluster node) => node.Node.Replicas.Sum(static replica => RowsIn(replica).Count);

    // Returns all row versions in the replica's engine.
    private static List<byte[]> RowsIn(ShardReplica replica)
    {
        using IStorageIterator versions = replica.Engine.Scan(MvccKey.VersionRange(AllRows.Keys));
        List<byte[]> rows = [];
        while (versions.MoveNext())
        {
            byte[] row = new byte[versions.Key.Length];
            Assert.That(MvccKey.TryReadVersion(versions.Key, row, out int length, out _));
            rows.Add(row[..length]);
        }

        return rows;
    }

    private static IStorageEngineFactory EngineOf(string name) => name == "lsm" ? StorageEngines.Lsm() : StorageEngines.InMemory();
}
