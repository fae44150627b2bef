using ShardForge.Replication.Protocol;
using ShardForge.Replication.RowLocks;
using ShardForge.Tests.Cluster;
using static ShardForge.Tests.Replication.LeaderRequests;
using static ShardForge.Tests.Replication.Requests;

namespace ShardForge.Tests.Replication;

/// <summary>Tests what a leader tells a statement about the rows that it locks (R59).</summary>
internal sealed class RowLockAnswerTests
{
    [Test]
    public async Task R60_A_new_leader_neither_grants_a_row_nor_lets_it_be_written_before_the_nodes_have_reported()
    {
        TaskCompletionSource<IReadOnlyList<ReportedRowLock>?> reports = new();
        await using ScriptedShard shard = await OpenServingAsync(options => options with { FindRowLocks = _ => reports.Task });
        Timestamp start = (await ExpectAsync(shard, Write("v", Row(1)))).Timestamp;
        Task<ShardResponse> locking = SendAsync(shard, RowLocksOf(NewId(), RowLockStep.Try, Row(1)));
        Task<ShardResponse> commit = SendAsync(shard, Write("w", Bytes("k"), Row(1)) with { Start = start });
        Task<ShardResponse> prewrite = SendAsync(shard, Prewrite("w", Row(1)) with { Start = start });
        await ExpectAsync(shard, Put("plain", "v") with { Start = start });
        await AssertWaitsAsync(locking, commit, prewrite);

        reports.SetResult([new(NewId(), Row(1), new(RowLockMode.Share), default)]);
        Assert.That((await locking).RowLocks!.Results[0].IsBlocked);
        Assert.That(new[] { (await commit).Status, (await prewrite).Status }, Is.All.EqualTo(ShardStatus.Conflict));
    }

    [Test]
    public async Task R61_A_row_ends_at_its_first_tombstone_or_trace_after_the_snapshot_and_is_locked_only_if_it_goes_on()
    {
        await using ScriptedShard shard = await OpenServingAsync();
        byte[][] rows = [Row(0), Row(1), Row(2), Row(3), Row(4)];
        Timestamp snapshot = await WriteAsync(Write("old", rows));
        Timestamp deleted = await WriteAsync(Write(null, Row(2)));
        Timestamp moved = await WriteAsync(Write(null, Row(3)), new(RowTrace.KeyOf(Row(3)), Row(9)), new(RowTrace.KeyOf(Row(2)), Row(8)));
        Timestamp replaced = await WriteAsync(Write("new", rows[1..]), new KeyWrite(RowTrace.KeyOf(Row(4)), Array.Empty<byte>()));
        await WriteAsync(Write(null, Row(2)), new KeyWrite(RowTrace.KeyOf(Row(3)), Row(7)));

        RowLockRequest request = RowLocksOf(NewId(), RowLockStep.Try, rows) with { Snapshot = snapshot, KnowsValues = true };
        RowLockAnswer local = (await ExpectAsync(shard, request)).RowLocks!;
        foreach (RowLockAnswer answer in new[] { local, RowLockAnswer.Of(new() { Status = ShardStatus.Ok, Value = local.Encode() }) })
        {
            Assert.That(answer.Results.Select(static row => Text(row.Value)), Is.EqualTo(new[] { null, "new", null, "new", "new" }));
            Assert.That(answer.Results.Select(static row => row.EndedAt), Is.EqualTo(new[] { default, default, deleted, moved, replaced }));
            Assert.That(answer.Results.Select(static row => row.MovedTo), Is.EqualTo(new[] { null, null, null, Row(9), null }));
            Assert.That(answer.LockCount, Is.EqualTo(2));
        }

        async Task<Timestamp> WriteAsync(WriteRequest write, params KeyWrite[] traces) =>
            (await ExpectAsync(shard, write with { Writes = [.. write.Writes, .. traces] })).Timestamp;
    }

    [Test]
    public async Task A_full_answer_postpones_the_remaining_rows_and_a_peek_locks_nothing()
    {
        await using ScriptedShard shard = await OpenServingAsync();
        byte[][] rows = [.. Enumerable.Range(0, 10).Select(static row => Row((byte)row))];
        foreach (byte[] row in rows)
            await ExpectAsync(shard, Write(new string('v', 512 * 1024), row));

        RowLockRequest request = RowLocksOf(NewId(), RowLockStep.Peek, rows) with { Snapshot = shard.Oracle.Take() };
        RowLockAnswer peeked = (await ExpectAsync(shard, request)).RowLocks!;
        Assert.That((peeked.LockCount, peeked.Results[0].Value is null, peeked.Results[^1].Value is null), Is.EqualTo((0, false, true)));
        RowLockResult[] locked = (await ExpectAsync(shard, request with { Step = RowLockStep.Try })).RowLocks!.Results;
        Assert.That((locked[0].Outcome, locked[^1].Outcome), Is.EqualTo((RowLockOutcome.Present, RowLockOutcome.Postponed)));
    }

    [Test]
    public async Task R94_An_insert_asks_again_about_a_silent_writer_that_rolled_back_during_the_question()
    {
        TaskCompletionSource<IReadOnlyList<ReportedRowLock>> first = new();
        int askedCount = 0;
        await using ScriptedShard shard = await OpenServingAsync(options => options with
        {
            ListRowLocks = (_, _) =>
                Interlocked.Increment(ref askedCount) == 1 ? first.Task : Task.FromResult<IReadOnlyList<ReportedRowLock>>([]),
        });
        await ExpectAsync(shard, Write("v", Row(1)));
        RowLockRequest holder = RowLocksOf(NewId(), RowLockStep.Try, Row(1));
        await ExpectAsync(shard, holder);
        Task<ShardResponse> inserting = SendAsync(
            shard, holder with { Transaction = NewId(), Items = [new(Row(1), RowLockLevel.Writer, RowLockKeep.IfAbsent)] });
        await TestData.UntilAsync(() => Volatile.Read(ref askedCount) == 1, "the question");
        await AssertWaitsAsync(inserting);

        await ExpectAsync(shard, holder with { Step = RowLockStep.Lower, Items = [holder.Items[0] with { Held = holder.Items[0].Level }] });
        first.SetResult([new(holder.Transaction, Row(1), new(RowLockMode.Update, Writes: true), default)]);
        Assert.That(((await inserting).RowLocks!.Results[0].Outcome, askedCount), Is.EqualTo((RowLockOutcome.Present, 2)));
    }
}
