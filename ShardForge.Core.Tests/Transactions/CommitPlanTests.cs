using ShardForge.Common;
using ShardForge.Mvcc;
using ShardForge.Replication.Locks;
using ShardForge.Replication.Protocol;
using ShardForge.Routing;
using ShardForge.Transactions;
using ShardForge.Transactions.Commits;
using static ShardForge.Tests.Transactions.StubShards;

namespace ShardForge.Tests.Transactions;

/// <summary>Tests how writes are divided among shards, and what the requests for them and for their outcomes carry.</summary>
internal sealed class CommitPlanTests
{
    [Test]
    public void R15_Every_write_keeps_its_timestamp_and_stays_in_one_part_through_repeated_splits([Range(0, 5)] int seed)
    {
        Random random = new(seed);
        WriteRun writes = [.. Enumerable.Range(0, 40).Select(n => new KeyWrite(Row(random.Next(200), (byte)n), null))];
        SortedSet<int> firsts = [0, 100];
        CommitSpec spec = new()
        {
            Id = new(1, (ulong)seed),
            Age = new(1),
            Known = new(1),
            Writes = writes,
            LockedAt = [.. writes.Select(static each => MomentOf(each))],
        };
        CommitPlan plan = new(spec, MapOf(firsts), static _ => false);
        Assert.That(plan.IsFullyPrewritten(), Is.False);
        foreach (CommitPart part in plan.Parts)
            part.PrewrittenCount++;
        for (int split = 0; split < 8; split++)
        {
            firsts.Add(random.Next(200));
            ShardMap map = MapOf(firsts);
            List<CommitPart> parts = plan.CurrentParts(map);
            Assert.That(parts.Select(static part => part.Writes),
                Is.EquivalentTo(writes.GroupBy(each => map.IndexOf(each.Key.Span)).Select(static group => group.ToList())));
            Assert.That(parts.SelectMany(static part => part.LockedAt),
                Is.EqualTo(parts.SelectMany(static part => part.Writes).Select(MomentOf)));
            Assert.That(plan.IsFullyPrewritten());
            Assert.That(plan.KeysAtPrimary()[0], Is.EqualTo(plan.Primary));
            Assert.That(plan.KeysAtPrimary(),
                Is.EqualTo(writes.Select(static each => each.Key.ToArray()).Where(key => map.IndexOf(key) == map.IndexOf(plan.Primary))));
            Assert.That(plan.PrewriteOf(parts[0]).SecondaryKeys.Append(plan.Primary),
                Is.EquivalentTo(writes.Select(static each => each.Key.ToArray())));
        }

        static Timestamp MomentOf(KeyWrite write) => new(NamespaceKey.BytesOf(write.Key.Span)[^1] + 1UL);
    }

    [Test]
    public void A_commit_is_of_one_shard_exactly_if_no_write_or_read_or_range_crosses_a_boundary()
    {
        SortedSet<int> firsts = [0, 1, 63, 64, 65, 130];
        ShardMap map = MapOf(firsts);
        Random random = new(1);
        for (int step = 0; step < 2_000; step++)
        {
            int near = firsts.ElementAt(random.Next(firsts.Count)) + random.Next(-3, 3);
            int[] slots = [.. Enumerable.Range(0, 8).Select(_ => Math.Max(0, near + (random.Next(6) == 0 ? random.Next(-1, 2) : 0)))];
            ShardRoute? found = SingleShard.TryFind([new(Row(slots[0]), null), new(Row(slots[1]), null)], [Row(slots[2]), Row(slots[3])],
                [RangeOf(slots[4], slots[5]), RangeOf(slots[6], slots[7])], map);
            int[] owners = [.. slots.Select(slot => firsts.Last(first => first <= slot)).Distinct()];
            Assert.That(found is null ? -1 : found.Slots.First, Is.EqualTo(owners is [int only] ? only : -1), string.Join(' ', slots));
        }

        static PlacedRange RangeOf(int x, int y) => new(StubTable.All, new SlotRange((ushort)Math.Min(x, y), (ushort)Math.Max(x, y)));
    }

    [Test]
    public async Task R100_Each_key_is_prewritten_once_under_the_lease_wherever_a_shard_splits(
        [Range(0, 2)] int splitsAt, [Range(0, 1)] int primary)
    {
        await using StubTable table = new(splitsAt);
        byte[][] keys = [Row(1, 0), Row(0x8001, 1), Row(0xC001, 2), Row(0x8002, 3)];
        List<WriteRequest> granted = [];
        table.Answer = call =>
        {
            if (call.Request is WriteRequest write)
                granted.Add(write);
            return null;
        };
        CommitSpec spec = new()
        {
            Id = new(1, (ulong)primary),
            Age = new(10),
            Known = new(20),
            Start = new(30),
            LockLease = 5,
            MayUseReserve = true,
            KeepsRowLocks = true,
            ReadKeys = [Row(2, 9)],
            Writes = [.. keys.Select(static key => new KeyWrite(key, key))],
            LockedAt = [new(31), new(32), default, new(34)],
        };
        await new ShardCommit(table.World.Context, spec).RunAsync(Limit, default);
        await table.World.DrainAsync();
        List<WriteRequest> prewrites = granted.FindAll(static each => each.Step == WriteStep.Prewrite);
        Assert.That(prewrites.SelectMany(static each => each.Writes.Zip(each.LockedAt)), Is.EquivalentTo(spec.Writes.Zip(spec.LockedAt)));
        Assert.That(prewrites.Select(static each => (each.Age, each.KnownTimestamp, each.Start, each.LockLease, each.MayUseReserve)),
            Is.All.EqualTo((spec.Age, spec.Known, spec.Start, 5UL, true)));
        Assert.That(prewrites.TrueForAll(static each => each.Prewrite is { IsExplicit: true, KeepsRowLocks: true }));
        Assert.That(granted.Single(static each => each.Step == WriteStep.Decide).Writes[0].Key.ToArray(),
            Is.EqualTo(prewrites[0].Prewrite!.Primary));
    }

    [Test]
    public async Task R21_A_batch_that_is_refused_after_a_split_is_repeated_only_if_its_first_attempt_was_not_written(
        [Values] bool wasWritten)
    {
        await using StubShards world = new();
        world.Answer = call => call.Request switch
        {
            WriteRequest { Step: WriteStep.Commit } => world.Split(),
            WriteRequest { Step: WriteStep.Prewrite } write when call.Shard.Value == 3 && IsFirst(write) => Status(ShardStatus.Conflict),
            WriteRequest { Step: WriteStep.Decide } write when IsFirst(write) => Status(ShardStatus.Decided, wasWritten ? 101UL : 0),
            _ => null,
        };
        Task writing = BatchCommit.RunAsync(world.Context, [new(Row(0x8001), null), new(Row(0xC001, 1), null)], Limit, default).AsTask();
        await writing.WaitAsync(Limit);
        await world.DrainAsync();
        WriteRequest first = world.Sent(WriteStep.Commit).Single(), question = world.Sent(WriteStep.Decide)[0];
        Assert.That((question.Id, question.Age, question.KnownTimestamp, question.IsRetry),
            Is.EqualTo((first.Id, first.KnownTimestamp, first.KnownTimestamp, true)));
        Assert.That(world.Sent(WriteStep.Prewrite).Select(static each => each.Id).Distinct().Count(), Is.EqualTo(wasWritten ? 1 : 2));

        bool IsFirst(WriteRequest write) => write.Id == world.Sent(WriteStep.Commit)[0].Id;
    }

    [Test]
    public async Task A_batch_writes_the_last_operation_of_each_key_with_the_life_of_that_operation()
    {
        await using StubShards world = new();
        byte[][] keys = [.. Enumerable.Range(0, 4).Select(n => world.Key(1, n)).Order(ByteOrder.Instance)];
        byte[] one = [1];
        TimeSpan life = TimeSpan.FromSeconds(3);
        await world.Client.WriteAsync(new WriteBatch().Delete(keys[3]).Put(keys[2], one, life).Put(keys[1], one).Put(keys[0], one, life)
            .Put(keys[0], one).Put(keys[1], one, life).Delete(keys[2]).Put(keys[3], Array.Empty<byte>()), default);
        WriteRun sent = world.Sent(WriteStep.Commit).Single().Writes;
        Assert.That(sent.Select(static each => each.Key.ToArray()), Is.EqualTo(keys));
        Assert.That(sent.Select(static each => $"{each.Value?.Length}/{each.LifeMilliseconds}"),
            Is.EqualTo(["1/0", "1/3000", "/0", "0/0"]));
    }

    [Test]
    public async Task R09_A_cancelled_write_keeps_its_key_and_value_when_the_caller_reuses_their_memory()
    {
        await using StubShards world = new();
        using CancellationTokenSource cancellation = new();
        HeldStep writing = world.Hold(static call => call.Request is WriteRequest { Step: WriteStep.Commit });
        byte[] key = [1], value = [2];
        Task put = world.Client.PutAsync(key, value, options: null, cancellation.Token).AsTask();
        await writing.Reached;
        await cancellation.CancelAsync();
        await Assert.ThatAsync(() => put, Throws.InstanceOf<OperationCanceledException>());
        (key[0], value[0]) = (9, 9);
        KeyWrite sent = world.Sent(WriteStep.Commit).Single().Writes[0];
        Assert.That((sent.Key.Span[0], sent.Value!.Value.Span[0]), Is.EqualTo((1, 2)));
    }

    [TestCase(ShardStatus.Ok, 0UL, null)]
    [TestCase(ShardStatus.HistoryGone, 0UL, null)]
    [TestCase(ShardStatus.Decided, 0UL, 55UL)]
    [TestCase(ShardStatus.Missing, 0UL, 0UL)]
    [TestCase(ShardStatus.Missing, 66UL, 66UL)]
    public async Task R17_A_missing_primary_is_aborted_only_behind_its_mark_and_an_earlier_decision_wins(
        ShardStatus marked, ulong standing, ulong? expected)
    {
        await using StubShards world = new();
        HeldStep asking = world.Hold(static call => call.Request is TransactionRequest);
        world.Answer = call => call.Request switch
        {
            TransactionRequest => Status(ShardStatus.Missing),
            WriteRequest { Step: WriteStep.Mark } => Status(marked, 55),
            WriteRequest { Step: WriteStep.Decide } => Status(ShardStatus.Decided, standing),
            _ => null,
        };
        using Deadline deadline = world.Context.StartDeadline(default);
        LockRecord met = LockOn(Row(1));
        Task<DecidedTransaction?> checking = world.Context.Resolver.CheckLockAsync(met, Row(0x9000), resolve: true, deadline).AsTask();
        await asking.Reached;
        await world.NextAsync(default);
        asking.Open();
        Assert.That((await checking)?.Commit.Value, Is.EqualTo(expected));
        Assert.That(world.Context.Known.Find(met.Transaction)?.Commit.Value, Is.EqualTo(expected));
        Assert.That(world.Sent(WriteStep.Decide), Has.Count.EqualTo(marked == ShardStatus.Missing ? 1 : 0));
        Assert.That(world.Sent(WriteStep.Resolve).SingleOrDefault()?.CommitAt.Value, Is.EqualTo(expected));
        Assert.That(world.Sent(WriteStep.Mark).Concat(world.Sent(WriteStep.Decide))
            .Select(static each => (each.Age.Value, each.KnownTimestamp.Value)), Is.All.EqualTo((met.Start.Value, 100UL)));
    }

    [Test]
    public async Task R16_Every_serializable_read_is_validated_or_written_after_rollbacks_to_savepoints([Range(0, 3)] int seed)
    {
        await using StubTable table = new();
        Random random = new(seed);
        ClientTransaction transaction = table.World.Begin(new() { Isolation = IsolationLevel.Serializable });
        HashSet<byte[]> read = new(ByteOrder.Instance);
        transaction.PutOwned(Row(1, 99), [1]);
        for (int step = 0; step < 12; step++)
        {
            TransactionWrites.Savepoint savepoint = transaction.SetSavepoint();
            byte[][] keys = [.. Enumerable.Range(0, 3).Select(_ => Row(1, (byte)random.Next(60)))];
            read.UnionWith(keys.Where(key => !transaction.Writes.Contains(key)));
            await transaction.GetAsync(keys[0], default);
            await transaction.GetManyAsync([keys[1], keys[0], keys[2]], default);
            transaction.PutOwned(keys[random.Next(3)], [1]);
            if (random.Next(2) == 0)
                transaction.TryRollbackTo(savepoint);
        }

        await transaction.CommitAsync(default);
        WriteRequest commit = table.World.Sent(WriteStep.Commit).Single();
        Assert.That(commit.ReadKeys.Concat(commit.Writes.Select(static each => each.Key)).Select(static key => key.ToArray()),
            Is.SupersetOf(read));
    }

    private static ShardMap MapOf(SortedSet<int> firsts) => new((ulong)firsts.Count, PartitionRule.WholeKey,
        [.. firsts.Zip(firsts.Skip(1).Append(Slot.Count), static (first, end) =>
            new ShardRoute(new(first + 1), new((ushort)first, (ushort)(end - 1)), default, ["n1"])).Reverse()]);
}
