using System.Diagnostics.CodeAnalysis;
using ShardForge.Consensus.Entries;
using ShardForge.Node;
using ShardForge.Replication.Leaders;
using ShardForge.Replication.Protocol;
using ShardForge.Replication.Writes;
using ShardForge.Routing;
using ShardForge.Testing;
using ShardForge.Transactions;
using ShardForge.Transactions.Commits;
using static ShardForge.Tests.Cluster.TestData;

namespace ShardForge.Tests.Cluster;

/// <summary>
/// Tests the one-phase commit (R57): a node with the only replicas of its shards commits in all of them with one fsync and no locks.
/// </summary>
[Parallelizable(ParallelScope.All)]
public sealed class OnePhaseCommitTests
{
    private const int KeyCount = 24;

    private static readonly ShardForgeConfig s_config = new() { DataDirectory = "/data", ShardCount = 4 };

    [Test]
    public async Task R57_A_batch_is_one_entry_in_each_shard_and_leaves_no_decision()
    {
        await using ShardForgeCluster node = await OpenAsync(new FaultyFileSystem());
        await node.WriteAsync(BatchOf("a", 1));

        Assert.That(node.Node.Replicas.SelectMany(static replica => replica.LocksSeenBefore(long.MaxValue)), Is.Empty);
        Assert.That(node.Node.Transactions.Background.Count, Is.Zero);
        Assert.That(CountRecords(node), Is.Zero);
        Assert.That(await ValuesAsync(node, "a"), Has.Length.EqualTo(KeyCount).And.All.EqualTo(1));
    }

    [Test]
    public async Task R57_A_commit_too_large_for_one_fsync_falls_back_to_locks()
    {
        await using ShardForgeCluster node = await OpenAsync(new FaultyFileSystem());
        await node.WriteAsync(BatchOf("a", 1, valueBytes: 16 * 1024));

        await UntilAsync(() => CountRecords(node) == 1, "the decision is written");
        Assert.That(await ValuesAsync(node, "a"), Has.Length.EqualTo(KeyCount).And.All.EqualTo(1));
    }

    [Test]
    public async Task R57_After_a_power_cut_each_batch_is_atomic_and_no_acknowledged_batch_is_lost([Range(1, 4)] int seed)
    {
        FaultyFileSystem files = new();
        Random random = new(seed);
        int[] acknowledged = new int[6];
        for (int life = 0; life < 3; life++)
        {
            await using ShardForgeCluster node = await OpenAsync(files);
            for (int writer = 0; writer < acknowledged.Length; writer++)
            {
                int[] found = await ValuesAsync(node, $"w{writer}");
                Assert.That(found, life == 0 ? Is.Empty : Has.Length.EqualTo(KeyCount).And.All.EqualTo(found[0]));
                Assert.That(found.FirstOrDefault() - acknowledged[writer], Is.InRange(0, 1));
                await node.WriteAsync(BatchOf($"w{writer}", acknowledged[writer] += 2));
            }

            files.FailAt(random.Next(20, 120), FileFault.PowerOff);
            Task[] writers = [.. Enumerable.Range(0, acknowledged.Length).Select(writer => Task.Run(async () =>
            {
                for (; ; acknowledged[writer]++)
                    await node.WriteAsync(BatchOf($"w{writer}", acknowledged[writer] + 1, valueBytes: 100 + (300 * writer)));
            }))];
            await UntilAsync(() => node.Node.LogFailure is not null || !HasPower(files), "the power goes");
            await node.Node.KillAsync();
            await Task.WhenAll(writers).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            files.PowerOn(random.Next());
        }
    }

    [Test]
    public async Task R57_A_reader_that_sees_one_key_of_a_commit_sees_the_others()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await node.WriteAsync(BatchOf("a", 0));
        Task writer = Task.Run(async () =>
        {
            for (int value = 1; value <= 300; value++)
                await node.WriteAsync(BatchOf("a", value));
        });
        for (int i = 0, last = 0; !writer.IsCompleted; i++)
        {
            int value = BitConverter.ToInt32(await node.GetAsync(Bytes($"a/{i % KeyCount}")));
            Assert.That(value, Is.GreaterThanOrEqualTo(last));
            last = value;
            if (i % KeyCount == 0)
                Assert.That((await ValuesAsync(node, "a")).Distinct(), Has.One.Items);
        }

        await writer;
    }

    [Category("Slow")]
    [Test]
    public async Task R57_A_commit_whose_fsync_times_out_has_an_unknown_outcome_until_it_is_resolved()
    {
        FaultyFileSystem files = new();
        await using ShardForgeCluster node = await OpenAsync(files, s_config with { OperationTimeout = TimeSpan.FromSeconds(1) });
        using ManualResetEventSlim mayFlush = new();
        files.BeforeOperation = operation => mayFlush.Wait(IsOfLog(operation) ? Timeout.Infinite : 0);
        Task write = node.WriteAsync(BatchOf("a", 1)).AsTask();
        await write.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        files.BeforeOperation = null;
        mayFlush.Set();

        Assert.That(write.Exception?.InnerException, Is.InstanceOf<OutcomeUnknownException>());
        await UntilServedAsync(async () => Assert.That(await ((OutcomeUnknownException)write.Exception!.InnerException!).ResolveAsync()));
        Assert.That(await ValuesAsync(node, "a"), Has.Length.EqualTo(KeyCount).And.All.EqualTo(1));
    }

    [Test]
    [SuppressMessage("Usage", "MA0012", Justification = "It plays the runtime.")]
    public async Task R57_A_commit_left_in_doubt_by_a_fault_is_found_or_retried([Values] bool isWritten)
    {
        FaultyFileSystem files = new();
        await using ShardForgeCluster node = await OpenAsync(files, s_config with { OperationTimeout = TimeSpan.FromMinutes(1) });
        await using ShardForgeTransaction transaction = await node.BeginTransactionAsync(new() { Timeout = TimeSpan.FromMinutes(1) });
        for (int key = 0; key < KeyCount; key++)
            await transaction.PutAsync(Bytes($"a/{key}"), BitConverter.GetBytes(1));
        using ManualResetEventSlim mayWrite = new();
        files.BeforeOperation = operation =>
        {
            if (!IsOfLog(operation))
                return;
            mayWrite.Wait();
            files.BeforeOperation = null;
            if (!isWritten)
                throw new InsufficientMemoryException("planned");
        };
        ValueTask commit = transaction.CommitAsync();
        if (isWritten)
            node.Node.Replicas.First().Joint.Stop(new InsufficientMemoryException("planned"));
        mayWrite.Set();
        await commit;

        Assert.That(await ValuesAsync(node, "a"), Has.Length.EqualTo(KeyCount).And.All.EqualTo(1));
    }

    [Test]
    public async Task R57_The_commit_timestamp_is_above_every_read_and_above_the_closed_timestamp()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 1 });
        OnePhasePart part = Hold(node);
        Timestamp early = node.Node.Timestamps.NextAtOnce();
        Assert.That(await ScanAsync(node, KeyRange.All), Is.Empty, "a snapshot does not wait for a write that is open");

        Assert.That(part.Shard.TryFixAt(part, early), Is.False);
        Timestamp commit = node.Node.Timestamps.NextAtOnce();
        Assert.That(part.Shard.TryFixAt(part, commit), Is.True);
        Assert.That(part.Write!.Leader.LowestUnproposedLocked(), Is.EqualTo(commit));
        Task<List<string>> scan = ScanAsync(node, KeyRange.All);
        Assert.That(part.Shard.TryBeginAppend(part, out AtomicProposalEntry entry), Is.True);
        Append(part, entry);
        Assert.That(await scan, Is.EqualTo(new[] { "k=v" }));
    }

    [Test]
    public async Task R57_A_split_is_ordered_after_an_entry_being_appended_and_rejects_a_later_one()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 1 });
        OnePhasePart first = Hold(node), second = Hold(node, "l");
        foreach (OnePhasePart part in (OnePhasePart[])[first, second])
            Assert.That(part.Shard.TryFixAt(part, node.Node.Timestamps.NextAtOnce()), Is.True);
        Assert.That(first.Shard.TryBeginAppend(first, out AtomicProposalEntry entry), Is.True);
        Task<int> split = node.Node.SplitShardAsync(1, firstSlot: 1, CancellationToken.None);
        await UntilAsync(() => first.Write!.Leader.ToPropose.Count > 0 || split.IsCompleted, "the split is queued");

        Assert.That(second.Shard.TryBeginAppend(second, out _), Is.False);
        second.Shard.EndAppend(second, index: null);
        Append(first, entry);
        await split;
        Assert.That(await ScanAsync(node, KeyRange.All), Is.EqualTo(new[] { "k=v" }));
    }

    [Test]
    public async Task R57_No_entry_with_the_range_of_a_pending_split_is_appended_before_the_split()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 1 });
        OnePhasePart first = Hold(node);
        Assert.That(first.Shard.TryFixAt(first, node.Node.Timestamps.NextAtOnce()), Is.True);
        Assert.That(first.Shard.TryBeginAppend(first, out AtomicProposalEntry entry), Is.True);
        Task<int> split = node.Node.SplitShardAsync(1, firstSlot: ushort.MaxValue, CancellationToken.None);
        await UntilAsync(() => first.Write!.Leader.ToPropose.Count > 0 || split.IsCompleted, "the split is queued");
        OnePhasePart second = Hold(node, "l");
        Assert.That(second.Shard.TryFixAt(second, node.Node.Timestamps.NextAtOnce()), Is.True);

        bool isAppending = second.Shard.TryBeginAppend(second, out _);
        second.Shard.EndAppend(second, index: null);
        Append(first, entry);
        await split;
        Assert.That(isAppending, Is.False);
    }

    [Test]
    public async Task R57_The_commit_timestamp_is_above_the_existing_versions_of_its_keys()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 1 });
        await node.PutAsync("ready", "now");
        Timestamp early = node.Node.Timestamps.NextAtOnce();
        await node.PutAsync("k", "newer");
        OnePhasePart part = Hold(node);

        bool isFixed = part.Shard.TryFixAt(part, early);
        part.Shard.EndAppend(part, index: null);
        Assert.That(isFixed, Is.False);
    }

    [Test]
    public async Task R57_Keys_read_by_a_commit_block_earlier_writes_only_while_the_replica_is_leader()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 1 });
        OnePhasePart reader = Hold(node, "k", read: "l"), writer = Hold(node, "l");
        Timestamp early = node.Node.Timestamps.NextAtOnce();
        Assert.That(reader.Shard.TryFixAt(reader, node.Node.Timestamps.NextAtOnce()), Is.True);

        bool isFixed = writer.Shard.TryFixAt(writer, early), hadRight = reader.Shard.HasReadRight(reader);
        reader.Shard.Stop(new InsufficientMemoryException("planned"));
        bool hasRight = reader.Shard.HasReadRight(reader);
        foreach (OnePhasePart part in (OnePhasePart[])[reader, writer])
            part.Shard.EndAppend(part, index: null);
        Assert.That((isFixed, hadRight, hasRight), Is.EqualTo((false, true, false)));
    }

    [TestCase(1, false, true)]
    [TestCase(40, false, true)]
    [TestCase(0, true, true)]
    [TestCase(0, false, false)]
    public async Task R16_A_write_commits_above_a_validation_of_its_key_however_the_key_was_read(int keyCount, bool hasRange, bool isAbove)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 1 });
        OnePhasePart writer = Hold(node, "l0");
        Timestamp early = node.Node.Timestamps.NextAtOnce();
        WriteRequest validated = writer.Request with
        {
            ReadKeys = [Bytes("other"), .. Enumerable.Range(0, keyCount).Select(static key => (ReadOnlyMemory<byte>)Bytes($"l{key}"))],
            ReadRanges = hasRange ? [KeyRange.Prefix(Bytes("l"))] : [],
        };

        writer.Write!.Leader.NoteValidationLocked(validated, node.Node.Timestamps.NextAtOnce());

        bool isFixed = writer.Shard.TryFixAt(writer, early);
        writer.Shard.EndAppend(writer, index: null);
        Assert.That(isFixed, Is.EqualTo(!isAbove));
    }

    [Test]
    public async Task R20_A_write_commits_above_the_timestamp_of_a_lock_on_its_key()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 1 });
        Timestamp early = node.Node.Timestamps.NextAtOnce();
        await using (ShardForgeTransaction locker = await node.BeginTransactionAsync())
            await locker.GetForUpdateAsync(Bytes("l"));
        OnePhasePart writer = Hold(node, "l");

        Timestamp lowest = writer.Write!.Leader.AboveReadsLocked(writer.Write, early);

        writer.Shard.EndAppend(writer, index: null);
        Assert.That(lowest, Is.GreaterThan(early));
    }

    [Test]
    public async Task R57_A_batch_shares_no_key_with_a_put_in_flight()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 1 });
        OnePhasePart first = Hold(node), second = PartOf(node, "k");

        Assert.That(second.Shard.TryHold(second, new AwaitedCommandOutcome(TaskCreationOptions.RunContinuationsAsynchronously)), Is.False);
        first.Shard.EndAppend(first, index: null);
        Assert.That(node.Node.Replicas.Single().WritesUnderWay, Is.Zero);
    }

    private static OnePhasePart PartOf(ShardForgeCluster node, string key, string? read = null)
    {
        TransactionContext context = node.Node.Transactions;
        Timestamp now = context.Timestamps.NextAtOnce();
        CommitSpec spec = new() { Id = context.NextId(), Age = now, Known = now, Writes = [new KeyWrite(Bytes(key), Bytes("v"))] };
        if (read is not null)
            spec = spec with { Start = now, ReadKeys = [Bytes(read)] };
        ShardMap map = context.Router.Maps.Current!;
        return OnePhasePlan.TryCreate(spec, map, context.FindLocalReplica!)!.Single();
    }

    private static OnePhasePart Hold(ShardForgeCluster node, string key = "k", string? read = null)
    {
        OnePhasePart part = PartOf(node, key, read);
        Assert.That(part.Shard.TryHold(part, new AwaitedCommandOutcome(TaskCreationOptions.RunContinuationsAsynchronously)), Is.True);
        return part;
    }

    private static void Append(OnePhasePart part, AtomicProposalEntry entry)
    {
        AtomicProposalEntry[] entries = [entry];
        Assert.That(AtomicProposal.TryPropose(entries), Is.True);
        part.Shard.EndAppend(part, entries[0].Index);
    }

    private static async Task<ShardForgeCluster> OpenAsync(FaultyFileSystem files, ShardForgeConfig? config = null)
    {
        NodeEnvironment environment = new() { FileSystem = files, LogSegmentBytes = 256 * 1024, DiskReserveBytes = 0 };
        ShardForgeCluster node = await ShardForgeCluster.OpenWithoutWaitAsync(config ?? s_config, environment, CancellationToken.None);
        await node.WaitUntilReadyAsync();
        await UntilAsync(() => node.Node.Replicas.All(static replica => replica.IsServing), "all shards serve");
        return node;
    }

    private static bool IsOfLog(FileOperation operation) =>
        operation.Kind == FileOperationKind.Write && operation.Path.EndsWith(".seg", StringComparison.Ordinal);

    private static bool HasPower(FaultyFileSystem files)
    {
        try
        {
            return files.DirectoryExists("/data");
        }
        catch (IOException)
        {
            return false;
        }
    }

    private static long CountRecords(ShardForgeCluster node) => node.Node.Replicas.Sum(static replica => replica.RecordCount);

    private static WriteBatch BatchOf(string prefix, int value, int valueBytes = sizeof(int))
    {
        byte[] bytes = new byte[valueBytes];
        BitConverter.TryWriteBytes(bytes, value);
        WriteBatch batch = new();
        for (int key = 0; key < KeyCount; key++)
            batch.Put(Bytes($"{prefix}/{key}"), bytes);
        return batch;
    }

    private static async Task<int[]> ValuesAsync(ShardForgeCluster node, string prefix) =>
        await node.ScanAsync(KeyRange.Prefix(Bytes($"{prefix}/"))).Select(static entry => BitConverter.ToInt32(entry.Value)).ToArrayAsync();
}
