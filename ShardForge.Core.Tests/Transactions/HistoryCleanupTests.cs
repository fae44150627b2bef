using System.Buffers.Binary;
using Microsoft.Extensions.Logging.Abstractions;
using ShardForge.Metadata;
using ShardForge.Metadata.Group;
using ShardForge.Metadata.History;
using ShardForge.Replication;
using ShardForge.Replication.Protocol;
using ShardForge.Replication.Upkeep;
using ShardForge.Storage;
using ShardForge.Testing;
using ShardForge.Tests.Cluster;
using ShardForge.Tests.Replication;
using ShardForge.Transactions;
using ShardForge.Transactions.History;
using static ShardForge.Tests.Transactions.StubShards;

namespace ShardForge.Tests.Transactions;

/// <summary>Tests how old events, useless holds and old transaction records are removed when a step is slow or fails.</summary>
internal sealed class HistoryCleanupTests
{
    private const int WritesBetweenTrims = 100;

    [Test]
    public async Task Events_are_trimmed_by_count_and_access_changes_by_age_and_a_failed_trim_is_repeated_in_the_next_round()
    {
        await using StubShards world = new();
        DateTimeOffset now = world.Time.GetUtcNow();
        byte[][] ordinary = [.. Enumerable.Range(0, EventHistory.StoredMax + 130).Select(i => EventKey([], now.AddDays(i - 3_000)))];
        byte[][] access = [.. Enumerable.Range(0, 4).Select(i => EventKey([0xFF], now.AddDays(i - 366.5)))];
        HeldStep deleting = world.Hold(static call => call.Request is WriteRequest);
        world.Answer = call => call.Request is not ScanRequest scan ? null
            : scan.Range.Contains(access[0]) && Scans(access) == 1 ? Refusal
            : Status(ShardStatus.Ok) with
            {
                Entries = ordinary.Concat(access).Except(Deleted(), ByteOrder.Instance).Where(key => scan.Range.Contains(key))
                    .Select(static key => new KeyValuePair<byte[], byte[]>(key, [1])).ToArray(),
            };
        world.Context.Background.Track(world.Client.Events.RunAsync());
        await StartRoundAsync(1);
        await deleting.Reached;
        await Task.Delay(30);
        Assert.That((world.Sent<WriteRequest>().Count, Scans(access)), Is.EqualTo((1, 0)));
        deleting.Open();
        for (int round = 2; round <= 4; round++)
            await StartRoundAsync(round);
        Assert.That(Deleted(), Is.EqualTo(ordinary[..130].Concat(access[..2])));
        Assert.That(Scans(access), Is.EqualTo(2), "After a success, the access changes are left alone for an hour.");

        int Scans(byte[][] keys) => world.Sent<ScanRequest>().Count(scan => scan.Range.Contains(keys[0]));

        List<byte[]> Deleted() => [.. world.Sent<WriteRequest>().SelectMany(static each => each.Writes)
            .Where(static write => write.Value is null).Select(static write => write.Key.ToArray())];

        Task StartRoundAsync(int round)
        {
            ClientTransaction transaction = world.Begin();
            for (int i = 0; i < WritesBetweenTrims; i++)
                world.Client.Events.WriteDdl(transaction, world.LastKnown, "text", "role", "db", isAboutAccess: false);
            transaction.Rollback();
            return TestData.UntilAsync(() => Scans(ordinary) == round, "the round has begun");
        }
    }

    [Test]
    public async Task R54_A_caller_hears_that_nothing_is_held_only_after_the_hold_is_dropped([Values] bool dropFails)
    {
        await using StubShards world = new();
        HeldStep dropping = new();
        HistoryHolds holds = HoldsOf(world, async (command, token) =>
        {
            if (command is not DropHoldCommand)
                return MetadataOutcome.Ok;
            await dropping.PassAsync(token);
            return dropFails ? throw new ShardUnavailableException("There is no leader.") : MetadataOutcome.Ok;
        });
        Task taking = holds.TakeAsync("backup", new Timestamp(50), "test", TimeSpan.FromHours(1), default);
        await dropping.Reached;
        await AssertWaitsAsync(taking);
        dropping.Open();
        await Assert.ThatAsync(() => taking, Throws.TypeOf(dropFails ? typeof(ShardUnavailableException) : typeof(HistoryGoneException)));
    }

    [Test]
    public async Task R18_A_sweep_ends_only_after_its_records_are_removed()
    {
        SteppedEngineFactory engines = new();
        await using TwoShards world = await TwoShards.OpenAsync(options => options with { StorageEngine = engines });
        await world.GetAsync(world.Context, world.Key(1));
        ScriptedShard shard = world.Shards[0];
        ShardReplica leader = shard.Leader;
        await leader.ExecuteAsync(Requests.Put("a", "") with { Step = WriteStep.Mark, KnownTimestamp = world.Oracle.Take() }, default);
        await TestData.UntilAsync(() => leader.RecordCount == 1, "the mark is applied");
        world.Oracle.AdvanceTo(new(3_600_000UL << Timestamp.CounterBits));
        RecordSweep sweep = new(world.Context, () => [leader], TimeSpan.FromMinutes(10), NullLogger.Instance);
        await engines.TraceAsync(async () =>
        {
            await sweep.RunAsync(default);
            List<ExpiredOperation> left = [];
            leader.FindExpiredOperations(Timestamp.Max, null, 10, left);
            Assert.That((left.Count, leader.RecordCount), Is.EqualTo((0, 0L)));
        });
    }

    [Test]
    [Category("Slow")]
    public async Task A_failed_compaction_of_deleted_keys_is_shown_as_the_error_of_its_task()
    {
        await using StubShards world = new();
        FaultyFileSystem files = new();
        await using ScriptedShard shard = await LeaderRequests.OpenServingAsync(options => options.NodeId != "n1" ? options
            : options with { StorageEngine = StorageEngines.Lsm(), FileSystem = files, Directory = "/shard" });
        foreach (int[] part in Enumerable.Range(0, 60_000).Chunk(5_000))
            await ReplicaContents.SendAsync(shard, Requests.Batch([.. part.Select(static i => ($"k{i:D5}", (string?)null))]));
        await shard[1].RaiseHistoryLimitAsync(await ReplicaContents.PassTimeAsync(shard), default);
        files.BeforeOperation = static operation =>
        {
            if (operation.Kind == FileOperationKind.Write && operation.Path.EndsWith(".sst", StringComparison.Ordinal))
                throw new IOException("The disk has failed.");
        };
        using CancellationTokenSource stop = CancellationTokenSource.CreateLinkedTokenSource(world.Context.Stopping);
        Task upkeep = new TransactionUpkeep(world.Context, () => [shard[1]], static () => default, static () => TimeSpan.FromSeconds(2),
            TimeSpan.FromMinutes(10), NullLogger.Instance).RunAsync(stop.Token);
        await TestData.UntilAsync(() =>
        {
            world.Time.Advance(TimeSpan.FromMilliseconds(500));
            return world.Context.Tasks.Recurring.Any(static task => task is { Name: "deleted range compaction", LastError: not null });
        }, Limit, "the task has failed");
        await stop.CancelAsync();
        await upkeep;
    }

    private static byte[] EventKey(byte[] mark, DateTimeOffset at)
    {
        byte[] time = new byte[sizeof(ulong)];
        BinaryPrimitives.WriteUInt64BigEndian(time, (ulong)at.ToUnixTimeMilliseconds() << Timestamp.CounterBits);
        return NamespaceKey.Create(KeyNamespace.System, [.. "events/"u8, .. mark, .. time, .. new byte[16]], Slot.OfPartitionKey([]));
    }

    private static HistoryHolds HoldsOf(StubShards world, Func<MetadataCommand, CancellationToken, ValueTask<MetadataOutcome>> propose)
    {
        TransactionContext shared = world.Context, context = new()
        {
            Router = shared.Router,
            Limits = shared.Limits,
            TimeProvider = shared.TimeProvider,
            Timestamps = shared.Timestamps,
            Gate = shared.Gate,
            StartCall = shared.StartCall,
            StartBackground = shared.StartBackground,
            IsLocal = shared.IsLocal,
            NextId = shared.NextId,
            NextRandom = shared.NextRandom,
            Snapshots = shared.Snapshots,
            ThrowIfDisposed = shared.ThrowIfDisposed,
            Holds = new HoldList("client", () => world.State, propose, (_, _) => new(world.State)),
        };
        return new HistoryHolds(new StoreClient(context, local: null!, nearest: null!, "client"));
    }
}
