using ShardForge.Replication.Protocol;
using ShardForge.Replication.RowLocks;
using static ShardForge.Tests.Replication.LeaderRequests;
using static ShardForge.Tests.Replication.Requests;

namespace ShardForge.Tests.Replication;

/// <summary>Which row locks a transaction has after a request, a commit or a split.</summary>
internal sealed class RowLockKeepTests
{
    [Test]
    public async Task R59_Each_lock_that_is_not_kept_returns_to_the_level_that_was_held_before()
    {
        await using ScriptedShard shard = await OpenServingAsync();
        RowLockLevel[] levels = [default, new(RowLockMode.KeyShare)];
        RowLockItem[] items = [.. Enumerable.Range(0, 16).Select(
            i => new RowLockItem(Row((byte)i), new(RowLockMode.Update), (RowLockKeep)(i % 4)) { Held = levels[i / 4 % 2] })];
        await ExpectAsync(shard, Write("v", [.. items[..8].Select(static item => item.Key)]));
        RowLockRequest request = RowLocksOf(NewId(), RowLockStep.Try);
        await ExpectAsync(shard, request with
        {
            Items = [.. from item in items where !item.Held.IsNone select new RowLockItem(item.Key, item.Held, RowLockKeep.Always)],
        });

        for (int attempt = 0; attempt < 2; attempt++)
        {
            await ExpectAsync(shard, request with { Items = items });
            Assert.That(await PeekAsync(RowLockMode.Share), Is.EqualTo("x.x.x.x..xx..xx."));
            Assert.That(await PeekAsync(RowLockMode.Update), Is.EqualTo("x.x.xxxx.xx.xxxx"));
        }

        async Task<string> PeekAsync(RowLockMode mode) => string.Concat((await ExpectAsync(
            shard, RowLocksOf(NewId(), RowLockStep.Peek) with { Items = [.. items.Select(item => item with { Level = new(mode) })] }))
            .RowLocks!.Results.Select(static each => each.IsBlocked ? 'x' : '.'));
    }

    [Test]
    public async Task R61_A_waiter_without_a_snapshot_learns_that_the_row_it_waited_for_was_replaced()
    {
        await using ScriptedShard shard = await OpenServingAsync();
        WriteRequest replace = await LockFirstRowAsync(shard, "new");
        Task<RowLockResult> waiting = await QueueAsync(shard, RowLocksOf(NewId(), RowLockStep.Wait, Row(1)));

        ShardResponse replaced =
            await ExpectAsync(shard, replace with { Writes = [.. replace.Writes, new(RowTrace.KeyOf(Row(1)), Array.Empty<byte>())] });

        Assert.That(((await waiting).EndedAt, (await waiting).IsPresent), Is.EqualTo((replaced.Timestamp, false)));
    }

    [Test]
    public async Task R45_An_update_of_a_deleted_row_does_not_wait_for_the_insert_that_got_its_key()
    {
        await using ScriptedShard shard = await OpenServingAsync();
        WriteRequest delete = await LockFirstRowAsync(shard, value: null);
        RowLockItem insert = new(Row(1), RowLockLevel.Writer, RowLockKeep.IfAbsent);
        Task<RowLockResult> inserting = await QueueAsync(shard, RowLocksOf(NewId(), RowLockStep.Wait) with { Items = [insert] });
        Task<RowLockResult> updating = await QueueAsync(shard, RowLocksOf(NewId(), RowLockStep.Wait) with
        {
            Snapshot = delete.Start!.Value,
            Items = [new(Row(1), new(RowLockMode.NoKeyUpdate, Writes: true), RowLockKeep.IfPresent)],
        });

        Timestamp deleted = (await ExpectAsync(shard, delete)).Timestamp;

        Assert.That((await inserting).Outcome, Is.EqualTo(RowLockOutcome.Absent));
        Assert.That(((await updating).Outcome, (await updating).EndedAt), Is.EqualTo((RowLockOutcome.Absent, deleted)));
    }

    [Test]
    public async Task R95_A_waiter_gets_the_row_only_from_a_write_that_is_in_the_log_and_gives_it_up(
        [Values("commit", "prewrite", "keeping prewrite")] string kind)
    {
        await using ScriptedShard shard = await OpenServingAsync();
        WriteRequest write = await LockFirstRowAsync(shard, "new");
        PrewriteSpec spec = new() { Primary = Row(1), SecondaryKeys = [], KeepsRowLocks = kind is "keeping prewrite" };
        write = kind is "commit" ? write : write with { Step = WriteStep.Prewrite, Prewrite = spec };
        RowLockRequest waiter = RowLocksOf(NewId(), RowLockStep.Wait, Row(1));
        await ExpectAsync(shard, waiter);

        shard.Group[shard[1].Replica].RefusesProposals = true;
        await ExpectAsync(shard, write, ShardStatus.NotLeader);
        Assert.That(await BlockersAsync(shard, waiter), Is.EqualTo([write.Id]));
        shard.Group[shard[1].Replica].RefusesProposals = false;

        Assert.That((await ExpectAsync(shard, write)).HasReleasedRowLocks, Is.EqualTo(kind is "prewrite"));
        Assert.That(await BlockersAsync(shard, waiter), Has.Length.EqualTo(spec.KeepsRowLocks ? 1 : 0));
    }

    [Test]
    public async Task R60_The_row_locks_are_recovered_after_a_split_even_if_the_log_has_refused_it([Values] bool isRefused)
    {
        List<ReportedRowLock> reported = [];
        SlotRange asked = default;
        await using ScriptedChildren children = new();
        await using ScriptedShard shard = await OpenServingAsync(options => options with
        {
            Epoch = new(1),
            Children = children,
            FindRowLocks = slots =>
            {
                asked = slots;
                return Task.FromResult<IReadOnlyList<ReportedRowLock>?>([.. reported]);
            },
        });
        WriteRequest holder = await LockFirstRowAsync(shard, "new");
        reported.Add(new(holder.Id, Row(1), new(RowLockMode.Update), default));

        shard.Group[shard[1].Replica].RefusesProposals = isRefused;
        Assert.That(await shard[1].SplitAsync(ModelledShard.HalfSplit(), default), Is.EqualTo(!isRefused));
        shard.Group[shard[1].Replica].RefusesProposals = false;

        await ExpectAsync(shard, holder with { Id = NewId() }, ShardStatus.Conflict);
        Assert.That(asked, Is.EqualTo(shard[1].AppliedShape.Slots));
        await ExpectAsync(shard, holder);
    }

    [Test]
    public async Task R125_Drawn_keys_that_cannot_be_read_yet_are_returned_as_postponed()
    {
        DrawnKeys drawn = new([1], [Row(2), Row(3)]);
        await using ScriptedShard shard = await OpenServingAsync(options => options with { DrawKeys = (_, _, _) => new(drawn) });
        await ExpectAsync(shard, Write("v", Row(1)));
        await ExpectAsync(shard, Prewrite("v", Row(3)));
        RowLockRequest request = RowLocksOf(NewId(), RowLockStep.Try, Row(1)) with { Draws = [1] };

        RowLockAnswer answer = (await ExpectAsync(shard, request)).RowLocks!;

        Assert.That(answer.Drawn, Is.SameAs(drawn));
        Assert.That(answer.Results.Select(static each => each.Outcome),
            Is.EqualTo([RowLockOutcome.Present, RowLockOutcome.Postponed, RowLockOutcome.Postponed]));
    }

    /// <summary>Returns when a request has a place in its queue. The inner task repeats it until it is no longer blocked.</summary>
    public static async Task<Task<RowLockResult>> QueueAsync(ScriptedShard shard, RowLockRequest request)
    {
        RowLockResult result = (await ExpectAsync(shard, request)).RowLocks!.Results[0];
        Assert.That(await BlockersAsync(shard, request), Is.Not.Empty);
        return WaitAsync();

        async Task<RowLockResult> WaitAsync()
        {
            for (int attempt = 0; attempt < 3 && result.IsBlocked; attempt++)
            {
                // A waiter that wakes while the holder is committing is told to ask for the outcome, and comes again.
                ShardResponse response = await SendAsync(shard, request with { WaitMilliseconds = 1_000 });
                for (; response.Status == ShardStatus.Locked; await Task.Delay(1))
                    response = await SendAsync(shard, request with { WaitMilliseconds = 1_000 });
                Assert.That(response.Status, Is.EqualTo(ShardStatus.Ok), response.Message);
                result = response.RowLocks!.Results[0];
            }

            return result;
        }
    }

    private static async Task<OperationId[]> BlockersAsync(ScriptedShard shard, RowLockRequest waiter) =>
        (await ExpectAsync(shard, RowLocksOf(waiter.Transaction, RowLockStep.Inspect))).RowLocks!.Blockers;

    // Creates the row, locks it, and returns the commit of its holder.
    private static async Task<WriteRequest> LockFirstRowAsync(ScriptedShard shard, string? value)
    {
        WriteRequest write = Write(value, Row(1)) with { Start = (await ExpectAsync(shard, Write("old", Row(1)))).Timestamp };
        RowLockItem item = new(Row(1), new(RowLockMode.Update, Writes: true), RowLockKeep.IfPresent);
        await ReplicaContents.SendAsync(shard, RowLocksOf(write.Id, RowLockStep.Try) with { Items = [item] });
        return write;
    }
}
