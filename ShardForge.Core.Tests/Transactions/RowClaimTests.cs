using ShardForge.Mvcc;
using ShardForge.Replication.Protocol;
using ShardForge.Replication.RowLocks;
using ShardForge.Replication.Staging;
using ShardForge.Tests.Replication;
using ShardForge.Transactions;
using ShardForge.Transactions.Locks;
using static ShardForge.Tests.Transactions.StubShards;

namespace ShardForge.Tests.Transactions;

/// <summary>Tests what a transaction records of its row locks, and what becomes of those records when it stages its writes.</summary>
internal sealed class RowClaimTests
{
    [Test]
    public async Task R62_Claims_agree_with_the_grants_through_postponed_answers_and_a_split([Range(0, 5)] int seed)
    {
        await using StubTable table = new(splitsAt: seed);
        Random random = new(seed);
        RowLockOutcome[] outcomes = [RowLockOutcome.Present, RowLockOutcome.Absent, RowLockOutcome.Blocked];
        Dictionary<byte[], RowLockResult> answers = new(ByteOrder.Instance);
        Dictionary<byte[], (RowLockLevel Level, Timestamp Moment)> held = new(ByteOrder.Instance);
        table.Answer = call => call.Request is not RowLockRequest request ? null : Grant([.. request.Items
            .Select((item, i) => i < 2 ? answers[item.Key] : new RowLockResult(RowLockOutcome.Postponed))]);
        ClientTransaction transaction = table.World.Begin();
        for (int step = 0; step < 12; step++)
        {
            RowLockItem[] items = [.. Enumerable.Range(random.Next(20), 9).Select(n => new RowLockItem(StubTable.Key(n),
                new((RowLockMode)random.Next(1, 5), Writes: random.Next(4) == 0), (RowLockKeep)random.Next(4)))];
            foreach (RowLockItem item in items)
                answers[item.Key] = new(outcomes[random.Next(3)], Written: new((ulong)random.Next(80, 140)));
            RowLockResult[] results = await transaction.Rows.TryLockAsync(items, draw: null, default);
            Assert.That(results, Is.EqualTo(items.Select(each => answers[each.Key])));
            foreach ((byte[] key, RowLockLevel level, RowLockKeep keep) in items)
            {
                (RowLockLevel Level, Timestamp Moment) claim = held.GetValueOrDefault(key);
                if ((answers[key].Outcome, keep) is (RowLockOutcome.Present, RowLockKeep.Always or RowLockKeep.IfPresent)
                    or (RowLockOutcome.Absent, RowLockKeep.Always or RowLockKeep.IfAbsent))
                {
                    bool isFirst = claim.Moment.IsZero && level != new RowLockLevel(RowLockMode.KeyShare);
                    held[key] = claim = (claim.Level.With(level), isFirst ? new(Math.Max(100, answers[key].Written.Value)) : claim.Moment);
                }

                Assert.That((transaction.Rows.Find(key).Level, transaction.Rows.Find(key).Moment), Is.EqualTo(claim));
            }
        }

        Assert.That(transaction.Rows.Newest.Value, Is.EqualTo(held.Values.Max(static each => each.Moment.Value)));
    }

    [Test]
    public async Task R125_Drawn_keys_follow_the_requested_ones_and_are_drawn_once_although_their_locks_are_requested_again(
        [Values] bool isCollected)
    {
        await using StubShards world = new();
        byte[] drawn = Row(0x9000, 3);
        world.Answer = call =>
        {
            RowLockRequest request = (RowLockRequest)call.Request;
            if (request.Draws is null)
                return Grant([.. request.Items.Select(static item => ResultOf(item.Key))]);
            if (isCollected)
                world.Context.RowLocks.CountRecovery(SlotRange.All);
            RowLockAnswer answer = new([.. request.Items.Select(static item => ResultOf(item.Key)), ResultOf(drawn)], [], 0);
            return Status(ShardStatus.Ok) with { RowLocks = answer with { Drawn = new([7], [drawn]) } };
        };
        ClientTransaction transaction = world.Begin();
        KeyDraw draw = new([1], new(0x9000), HasKeys: true);
        RowLockResult[] results = await transaction.Rows.TryLockAsync([Item(Row(1, 1)), Item(Row(0x9001, 2))], draw, default);
        Assert.That(results.Select(static each => each.Written.Value), Is.EqualTo([101, 102, 103]));
        Assert.That(transaction.Rows.Find(drawn), Is.EqualTo(new KeyClaim(RowLockLevel.Writer, new(103), false)));
        Assert.That(world.Sent<RowLockRequest>().Count(static each => each.Draws is not null), Is.EqualTo(1));
        Assert.That(world.Sent<RowLockRequest>().Sum(static each => each.Items.Count), Is.EqualTo(isCollected ? 5 : 2));

        static RowLockResult ResultOf(byte[] key) => new(RowLockOutcome.Absent, Written: new(100UL + NamespaceKey.BytesOf(key)[^1]));
    }

    [TestCase(0x9000, 2)]
    [TestCase(0x1000, 1)]
    public async Task R60_A_request_in_flight_is_sent_again_only_if_the_locks_of_its_own_slot_are_collected(int collected, int requests)
    {
        await using StubShards world = new();
        world.Answer = _ =>
        {
            if (world.Context.RowLocks.Recoveries == 0)
                world.Context.RowLocks.Report(new((ushort)collected, (ushort)(collected + 0xFFF)), isRecovery: true);
            return Grant([new RowLockResult(RowLockOutcome.Absent)]);
        };
        await world.Begin().Rows.TryLockAsync([Item(Row(0x9001, 2))], draw: null, default);
        Assert.That(world.Sent<RowLockRequest>(), Has.Count.EqualTo(requests));
    }

    [Test]
    public async Task R94_A_write_needs_no_request_only_under_an_exclusive_lock_that_is_as_old_as_its_read(
        [Range(1, 4)] int held, [Range(3, 4)] int wanted)
    {
        await using StubShards world = new();
        ClientTransaction transaction = world.Begin();
        await transaction.Rows.TryLockAsync([Item(Row(1), (RowLockMode)held)], draw: null, default);
        RowLockItem write = new(Row(1), new((RowLockMode)wanted, Writes: true), RowLockKeep.Always);
        Assert.That(transaction.Rows.TryBecomeWriter(write, new(99)), Is.False);
        Assert.That(transaction.Rows.TryBecomeWriter(write, new(101)), Is.False);
        Assert.That(transaction.Rows.TryBecomeWriter(write, new(100)), Is.EqualTo(held >= wanted));
        Assert.That(transaction.Rows.Find(Row(1)).Level, Is.EqualTo(new RowLockLevel((RowLockMode)held, Writes: held >= wanted)));
    }

    [Test]
    public async Task R62_A_key_that_was_read_without_a_lock_keeps_its_first_timestamp_and_stays_validated()
    {
        await using StubShards world = new();
        ClientTransaction transaction = world.Begin();
        for (byte n = 0; n < 4; n++)
        {
            transaction.Rows.ValidateFrom(Row(1, n), new(110UL + n), evenUnwritten: n >= 2);
            transaction.Rows.ValidateFrom(Row(1, n), new(120), evenUnwritten: n % 2 == 1);
        }

        TransactionWrites.Savepoint savepoint = transaction.SetSavepoint();
        transaction.PutOwned(Row(1, 3), [1]);
        Assert.That(transaction.Rows.Unwritten.Select(static each => each.Moment.Value), Is.EquivalentTo([111, 112]));
        transaction.TryRollbackTo(savepoint);
        Assert.That(transaction.Rows.Unwritten.Select(static each => each.Moment.Value), Is.EquivalentTo([111, 112, 113]));
        Assert.That(transaction.Rows.Read.Select(static each => each.Moment.Value), Is.EquivalentTo([110, 111, 112, 113]));
    }

    [Test]
    public async Task R62_A_staged_key_is_validated_from_its_own_read_and_an_unlocked_one_not_from_a_later_snapshot(
        [Values] bool skipsLocks)
    {
        await using StubShards world = new();
        ClientTransaction transaction = world.Begin();
        transaction.AllowStaging();
        transaction.SkipsRowLocks = skipsLocks;
        transaction.Rows.ValidateFrom(Row(1, 0), new(102), evenUnwritten: false);
        transaction.RefreshTo(new(105));
        transaction.Rows.ValidateFrom(Row(1, 1), new(110), evenUnwritten: false);
        transaction.Rows.NoteRead(new(120));
        transaction.MoveTo(new(130));
        for (byte n = 0; n < 3; n++)
            transaction.PutOwned(Row(1, n), [n], lifeMilliseconds: 1_000 * n);
        await transaction.Staging.StageAsync(mayOverlap: false, default);
        WriteRequest sent = world.Sent(WriteStep.Stage).Single();
        Assert.That(sent.Start, Is.EqualTo(new Timestamp(105)));
        Assert.That(sent.LockedAt.Skip(1).Select(static each => each.Value), Is.EqualTo([105, 110, skipsLocks ? 120 : 130]));
        StagedWrite[] writes = [.. sent.Writes.Skip(1).Select(static each => SentWrites.Of(each)[^1])];
        Assert.That(writes.Select(static each => each.LifeMilliseconds), Is.EqualTo([0, 1_000, 2_000]));
        Assert.That(RowLockLevel.Decode(writes[2].Level), Is.EqualTo(skipsLocks ? new RowLockLevel(RowLockMode.Update, true) : default));
    }

    [Test]
    public async Task R155_The_locks_of_a_running_round_are_reported_until_that_round_has_succeeded([Values] bool isRefused)
    {
        await using StubShards world = new();
        ClientTransaction transaction = world.Begin();
        transaction.AllowStaging();
        transaction.Writes.StatementSavepoint = 0;
        await WriteAsync(transaction, Row(1, 0));
        await transaction.Staging.StageAsync(mayOverlap: true, default);
        await WriteAsync(transaction, Row(1, 1));
        HeldStep round = world.Hold(static call => call.Request is WriteRequest);
        world.Answer = _ => isRefused ? Refusal : null;
        await transaction.Staging.StageAsync(mayOverlap: true, default);
        Assert.That(Reported(world), Is.EqualTo([Row(1, 1)]));
        Assert.That(world.Context.RowLocks.Report(new SlotRange(2, 9), isRecovery: false), Is.Empty);
        round.Open();
        await Assert.ThatAsync(() => transaction.Staging.SettleAsync(default).AsTask(), isRefused ? Throws.Exception : Throws.Nothing);
        Assert.That(Reported(world), Has.Length.EqualTo(isRefused ? 1 : 0));
    }

    [Test]
    public async Task R60_Staged_keys_keep_their_claims_if_a_new_leader_has_collected_them_during_the_round([Values] bool isCollected)
    {
        await using StubShards world = new();
        ClientTransaction transaction = world.Begin();
        transaction.AllowStaging();
        await WriteAsync(transaction, Row(1));
        world.Answer = _ =>
        {
            world.Context.RowLocks.Report(SlotRange.All, isCollected);
            return null;
        };
        await transaction.Staging.StageAsync(mayOverlap: false, default);
        Assert.That(Reported(world), Has.Length.EqualTo(isCollected ? 1 : 0));
    }

    [Test]
    public async Task R84_A_refused_round_leaves_its_writes_and_locks_for_the_next_one()
    {
        await using StubShards world = new();
        ClientTransaction transaction = world.Begin();
        transaction.AllowStaging();
        byte[][] keys = [Row(1, 0), Row(0x9000, 1)];
        foreach (byte[] key in keys)
            await WriteAsync(transaction, key);
        world.Answer = static call => call.Shard.Value == 2 ? Refusal : null;
        await Assert.ThatAsync(() => transaction.Staging.StageAsync(mayOverlap: true, default).AsTask(), Throws.Exception);
        Assert.That(transaction.Writes.Keys, Is.EqualTo(keys));
        Assert.That(Reported(world), Is.EquivalentTo(keys));
        world.Answer = static _ => null;
        world.Calls.Clear();
        await transaction.Staging.StageAsync(mayOverlap: true, default);
        List<WriteRequest> sent = world.Sent(WriteStep.Stage);
        Assert.That(sent.SelectMany(static each => each.Writes.Skip(1)).Select(static each => each.Key.ToArray()), Is.EquivalentTo(keys));
        Assert.That(sent.TrueForAll(static each => StagingRequests.RecordOf(each).MayBegin));
    }

    [Test]
    public async Task R84_The_record_of_each_shard_covers_all_keys_that_any_round_has_staged_there_in_any_index([Range(0, 3)] int seed)
    {
        await using StubShards world = new();
        Random random = new(seed);
        ClientTransaction transaction = world.Begin();
        transaction.AllowStaging();
        List<byte[]> keys = [];
        for (int round = 0; round < 8; round++)
        {
            for (int i = 0; i < 4; i++)
            {
                keys.Add(NamespaceKey.Create(KeyNamespace.Tables,
                    [0x81, (byte)random.Next(100, 102), 0x81, (byte)random.Next(1, 3), (byte)random.Next(50)],
                    new((ushort)(round % 2 == 0 ? 1 : 0x9000))));
                transaction.PutOwned(keys[^1], [1]);
            }

            await transaction.Staging.StageAsync(mayOverlap: false, default);
            foreach (byte[] key in keys)
            {
                ShardCall last = world.Calls.Last(each => each.Call.Shard == world.Current.Find(key).Shard).Call;
                Assert.That(StagingRequests.RecordOf((WriteRequest)last.Request).Covers(key) && transaction.Writes.MayContain(key));
            }
        }
    }

    private static RowLockItem Item(byte[] key, RowLockMode mode = RowLockMode.Update) => new(key, new(mode), RowLockKeep.Always);

    private static ShardResponse Grant(RowLockResult[] results) => Status(ShardStatus.Ok) with { RowLocks = new(results, [], 0) };

    private static byte[][] Reported(StubShards world) =>
        [.. world.Context.RowLocks.Report(SlotRange.All, isRecovery: false).Select(static each => each.Key)];

    private static async Task WriteAsync(ClientTransaction transaction, byte[] key)
    {
        await transaction.Rows.TryLockAsync([Item(key)], draw: null, default);
        transaction.PutOwned(key, [1]);
    }
}
