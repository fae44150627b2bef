using System.Buffers;
using ShardForge.Mvcc;
using ShardForge.Replication.Protocol;
using ShardForge.Replication.RowLocks;
using ShardForge.Replication.Staging;
using static ShardForge.Tests.Replication.LeaderRequests;
using static ShardForge.Tests.Replication.Requests;

namespace ShardForge.Tests.Replication;

/// <summary>What the staged writes of a transaction keep others from, until they are rolled back or published.</summary>
internal sealed class StagedRowLockTests
{
    private static readonly RowLockLevel s_update = new(RowLockMode.NoKeyUpdate, Writes: true);

    private static readonly StagedTransaction s_open =
        new() { Id = new(7, 7), Phase = StagedPhase.Open, MayBegin = true, Round = 1, Ranges = [RowsOf()] };

    [Test]
    public async Task R85_Each_staged_write_blocks_the_modes_that_its_lock_would([Values] bool isPeek)
    {
        await using ScriptedShard shard = await OpenServingAsync();
        RowLockLevel delete = new(RowLockMode.Update, Writes: true);
        RowLockLevel[] levels = [default, RowLockLevel.Writer, s_update, delete, delete with { FollowsUpdate = true }];
        byte[][] rows = [Row(0), Row(1), Row(2), Row(3), Row(4), Row(5)];
        await ExpectAsync(shard, Write("old", rows));
        for (int i = 0; i < levels.Length; i++)
            await ExpectAsync(shard, Stage(s_open with { Id = new(7, (ulong)i) }, Staged(rows[i], levels[i])));

        Assert.That(await AskAsync(new(RowLockMode.KeyShare)), Is.EqualTo("+++-L+"));
        Assert.That(await AskAsync(new(RowLockMode.Share)), Is.EqualTo("++---+"));
        Assert.That(await AskAsync(RowLockLevel.Writer), Is.EqualTo("+----+"));

        async Task<string> AskAsync(RowLockLevel level)
        {
            RowLockRequest request = RowLocksOf(NewId(), isPeek ? RowLockStep.Peek : RowLockStep.Try) with
            {
                Items = [.. rows.Select(row => new RowLockItem(row, level, RowLockKeep.IfPresent))],
            };
            RowLockResult[] results = (await ExpectAsync(shard, request)).RowLocks!.Results;
            Assert.That(await CountLocksAsync(shard), Is.EqualTo(isPeek ? 0 : results.Count(static each => !each.IsBlocked)));
            await ExpectAsync(shard, RowLocksOf(request.Transaction, RowLockStep.End));
            return string.Concat(results.Select(static each => !each.IsBlocked ? '+' : each.Outcome == RowLockOutcome.Blocked ? '-' : 'L'));
        }
    }

    [Test]
    public async Task R85_A_savepoint_frees_only_the_rows_staged_after_it_and_the_end_frees_the_others([Values] bool isCommitted)
    {
        await using ScriptedShard shard = await OpenServingAsync();
        shard[1].Publisher.StepsLeft = 0;
        await ExpectAsync(shard, Write("old", Row(1), Row(2), Row(3)));
        await ExpectAsync(shard, Stage(s_open, Staged(Row(1), s_update, 1), Staged(Row(2), s_update, 2), Staged(Row(3), s_update, 1, 3)));
        Task<RowLockResult>[] waiters = new Task<RowLockResult>[3];
        for (int i = 0; i < waiters.Length; i++)
            waiters[i] = await RowLockKeepTests.QueueAsync(shard, RowLocksOf(NewId(), RowLockStep.Wait, Row((byte)(i + 1))));

        StagedTransaction record = s_open with { Round = 2, RolledBack = [(1, 3)] };
        await ExpectAsync(shard, Stage(record));
        Assert.That(Text((await waiters[1]).Value), Is.EqualTo("old"));
        record = record with { Round = 3, Phase = StagedPhase.Prepared, Commit = shard.Oracle.Take() };
        await ExpectAsync(shard, Stage(record));
        await AssertWaitsAsync(waiters[0], waiters[2]);
        await ExpectAsync(shard, Stage(record with { Phase = isCommitted ? StagedPhase.Committed : StagedPhase.Ended }));

        Assert.That(new[] { Text((await waiters[0]).Value), Text((await waiters[2]).Value) }, Is.All.EqualTo(isCommitted ? "1" : "old"));
    }

    [Test]
    public async Task R85_Row_locks_give_way_only_to_writes_that_were_staged_and_do_not_ask_to_keep_them()
    {
        await using ScriptedShard shard = await OpenServingAsync();
        await ExpectAsync(shard, Write("old", Row(1), Row(2), Row(3), Row(4)));
        await ExpectAsync(shard, RowLocksOf(s_open.Id, RowLockStep.Try, Row(1), Row(2), Row(3), Row(4)));
        KeyWrite kept = new(Row(2), (byte[])[1, .. Staged(Row(2), s_update).Value!.Value.Span[1..]]);
        WriteRequest stage = Stage(s_open, Staged(Row(1), s_update), kept, Staged(Row(3), s_update));

        shard.Group[shard[1].Replica].RefusesProposals = true;
        await ExpectAsync(shard, stage, ShardStatus.NotLeader);
        Assert.That(await CountLocksAsync(shard), Is.EqualTo(4));
        shard.Group[shard[1].Replica].RefusesProposals = false;
        await ExpectAsync(shard, stage);
        await ExpectAsync(shard, Stage(s_open with { Round = 2, RolledBack = [(0, 1)] }));

        RowLockAnswer answer = (await ExpectAsync(shard, RowLocksOf(NewId(), RowLockStep.Try, Row(1), Row(2), Row(3), Row(4)))).RowLocks!;
        Assert.That(answer.Results.Select(static each => each.IsBlocked), Is.EqualTo([false, true, false, true]));
    }

    [Test]
    public async Task R85_A_key_share_lock_keeps_a_row_from_being_staged_only_the_first_time()
    {
        await using ScriptedShard shard = await OpenServingAsync();
        Timestamp start = (await ExpectAsync(shard, Write("old", Row(1), Row(2)))).Timestamp;
        await ExpectAsync(shard, Stage(s_open, Staged(Row(1), s_update)) with { Start = start });
        RowLockItem share = new(Row(1), new(RowLockMode.KeyShare), RowLockKeep.IfPresent);
        await ExpectAsync(shard, RowLocksOf(NewId(), RowLockStep.Try) with { Items = [share, share with { Key = Row(2) }] });

        WriteRequest again = Stage(s_open with { Round = 2 }, Staged(Row(1), s_update, 2), Staged(Row(2), s_update, 3));
        await ExpectAsync(shard, again with { Start = start }, ShardStatus.Conflict);
        await ExpectAsync(shard, again with { Start = start, Writes = again.Writes[..2] });
    }

    [Test]
    public async Task R85_A_write_waits_for_a_staged_key_without_a_lock_unless_another_of_its_keys_conflicts()
    {
        await using ScriptedShard shard = await OpenServingAsync();
        await ExpectAsync(shard, Stage(s_open, Staged(Row(1), default)));
        StagedTransaction prepared = s_open with { Id = new(8, 8), Phase = StagedPhase.Prepared, Commit = shard.Oracle.Take() };
        await ExpectAsync(shard, Stage(prepared, Staged(Row(2), s_update)));
        Timestamp start = shard.Oracle.Take();

        ShardResponse waits = await ExpectAsync(shard, Write("v", Row(0), Row(1)) with { Start = start }, ShardStatus.Locked);
        ShardResponse blind = await ExpectAsync(shard, Write("v", Row(0), Row(2)), ShardStatus.Locked);
        await ExpectAsync(shard, Write("v", Row(1), Row(2)) with { Start = start }, ShardStatus.Conflict);

        Assert.That((waits.Lock!.Transaction, blind.Lock!.Transaction), Is.EqualTo((s_open.Id, prepared.Id)));
    }

    [Test]
    public async Task R89_A_step_deletes_no_staged_write_of_the_next_key_even_if_one_key_begins_with_the_other(
        [Values] bool hasRangeTombstones)
    {
        await using ScriptedShard shard = await OpenServingAsync(
            options => hasRangeTombstones ? options : options with { StorageEngine = new HookedEngineFactory(options.StorageEngine) });
        byte[][] keys = [Row(1), [.. Row(1), 0], [.. Row(1), 0, 0], [.. Row(1), 0, 255], [.. Row(1), 255]];
        string wide = new('w', 270_000);
        ModelWrite[] writes = [.. keys.SelectMany(key => new ModelWrite[] { new(key, "first"), new(key, wide, 2), new(key, "undone", 3) })];

        // Two keys fill a step. An engine with range tombstones deletes in every 64th round.
        await PublishAsync(shard, s_open with { Round = 63, RolledBack = [(2, 3)] }, writes);

        foreach (byte[] key in keys)
            Assert.That((await ReadAsync(shard, key))?.Length, Is.EqualTo(wide.Length));
    }

    [Test]
    public async Task R89_Publishing_goes_on_past_a_whole_step_of_keys_that_were_rolled_back()
    {
        await using ScriptedShard shard = await OpenServingAsync();
        ModelWrite[] undone = [.. Enumerable.Range(0, 1_800).Select(static i => new ModelWrite([.. Row(1), .. Bytes($"{i:D4}")], "x", 2))];

        await PublishAsync(shard, s_open with { RolledBack = [(1, 2)] }, [.. undone, new(Row(2), "kept")]);

        Assert.That(Page(await ExpectAsync(shard, Scan(shard.Oracle.Take().Value, RowsOf()))), Is.EqualTo($"{Text(Row(2))}=kept"));
    }

    private static async Task PublishAsync(ScriptedShard shard, StagedTransaction record, ModelWrite[] writes)
    {
        record = record with { Phase = StagedPhase.Prepared, Commit = shard.Oracle.Take() };
        await ExpectAsync(shard, ModelledShard.Stage(record, SlotRange.All, writes));
        await ExpectAsync(shard, Stage(record with { Phase = StagedPhase.Committed }));
        await Cluster.TestData.UntilAsync(() => !shard[1].HasStagedWrites, "all writes are published");
    }

    private static async Task<int> CountLocksAsync(ScriptedShard shard) =>
        (await ExpectAsync(shard, RowLocksOf(NewId(), RowLockStep.Inspect))).RowLocks!.LockCount;

    // The value of each write is its sequence number.
    private static KeyWrite Staged(byte[] key, RowLockLevel level, params ulong[] sequences)
    {
        ArrayBufferWriter<byte> sent = new();
        sent.Write<byte>([0]);
        foreach (ulong sequence in sequences.DefaultIfEmpty(1UL))
            SentWrites.Append(sent, sequence, level.Encoded, Bytes($"{sequence}"), lifeMilliseconds: 0);
        return new(key, sent.WrittenMemory);
    }

    private static WriteRequest Stage(StagedTransaction record, params KeyWrite[] writes) =>
        ModelledShard.Stage(record, SlotRange.All, []) with { Writes = [StagingRequests.AnchorOf(record, SlotRange.All), .. writes] };
}
