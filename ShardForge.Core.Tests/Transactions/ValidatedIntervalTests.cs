using ShardForge.Replication.Protocol;
using ShardForge.Transactions;
using ShardForge.Transactions.Reads;
using static ShardForge.Tests.Transactions.StubShards;

namespace ShardForge.Tests.Transactions;

/// <summary>Tests which keys and ranges a transaction has the shards validate, and between which timestamps.</summary>
internal sealed class ValidatedIntervalTests
{
    private static readonly TransactionOptions s_serializable = new() { Isolation = IsolationLevel.Serializable };

    [Test]
    public async Task R20_Each_locked_key_is_validated_from_its_own_lock_after_the_snapshot_has_moved()
    {
        await using StubShards world = new();
        world.Answer = static call => call.Request switch
        {
            PessimisticLockRequest take => Status(ShardStatus.Ok, 100 + (10UL * NumberOf(take.Key))),
            WriteRequest { Step: WriteStep.Prewrite } => Status(ShardStatus.Ok, 200),
            _ => null,
        };
        ClientTransaction transaction = world.Begin();
        await transaction.GetForUpdateAsync([Row(1, 4), Row(1, 1), Row(0x8000, 3), Row(1, 2)], default);
        transaction.PutOwned(Row(0x8000, 3), [1]);
        await transaction.CommitAsync(default);
        Assert.That(Checks(world), Is.EquivalentTo(["1:110-140", "2:120-140", "1:140-200", "2:140-200", "4:140-200"]));
        Assert.That(world.Sent(WriteStep.Prewrite)[0].StartOf(0), Is.EqualTo(new Timestamp(130)));
    }

    [Test]
    public async Task A_snapshot_advances_only_past_a_validation_of_all_that_others_could_have_changed([Values] bool conflicts)
    {
        await using StubShards world = new();
        ClientTransaction transaction = world.Begin(s_serializable);
        await transaction.GetAsync(Row(1, 1), default);
        transaction.PutOwned(Row(0x8000, 2), [1]);
        transaction.PutOwned(Row(1, 9), [1]);
        transaction.KeepUnchanged(new PlacedRange(KeyRange.Between(Row(1, 3), Row(1, 4)), new SlotRange(1, 1)));
        transaction.KeepUnchanged(new PlacedRange(KeyRange.Between(Row(1, 9), Row(1, 10))));
        world.Answer = call => conflicts && call.Shard.Value == 2 ? Status(ShardStatus.Conflict) : null;
        await Assert.ThatAsync(() => transaction.AdvanceAsync(new(150), static key => NumberOf(key) == 9, default).AsTask(),
            conflicts ? Throws.TypeOf<TransactionConflictException>() : Throws.Nothing);
        Assert.That(Checks(world), Is.EquivalentTo(["1:100-150", "2:100-150", "3:100-150"]));
        Assert.That(transaction.Start.Value, Is.EqualTo(conflicts ? 100 : 150));
    }

    [Test]
    public async Task R62_R145_A_row_is_validated_from_its_first_read_or_the_refresh_and_a_derived_key_from_the_last([Values] bool stages)
    {
        await using StubShards world = new();
        ClientTransaction transaction = world.Begin();
        transaction.AllowStaging();
        transaction.Rows.ValidateFrom(Row(1, 1), new(105), evenUnwritten: false);
        transaction.RefreshTo(new(110));
        transaction.Rows.ValidateFrom(Row(0x8000, 2), new(120), evenUnwritten: false);
        transaction.Rows.ValidateFrom(Row(0x8000, 2), new(130), evenUnwritten: true);
        transaction.MoveTo(new(140));
        transaction.Rows.NoteRead(new(150));
        transaction.Rows.NoteRead(new(145));
        foreach (byte[] key in new[] { Row(1, 1), Row(0x8000, 2), Row(1, 3) })
            transaction.PutOwned(key, [1]);
        await (stages ? transaction.Staging.StageAsync(mayOverlap: false, default) : transaction.CommitAsync(default));
        Assert.That(world.Sent(stages ? WriteStep.Stage : WriteStep.Prewrite).SelectMany(request => request.Writes.Index()
            .Skip(stages ? 1 : 0).Select(each => $"{NumberOf(each.Item.Key)}:{request.StartOf(each.Index)!.Value.Value}")),
            Is.EquivalentTo(["1:110", "2:120", "3:150"]));
    }

    [Test]
    public async Task R62_Earlier_reads_keep_their_timestamps_beside_other_reads_and_the_fence()
    {
        await using StubShards world = new();
        ClientTransaction transaction = world.Begin();
        transaction.RefreshTo(new(110));
        transaction.MoveTo(new(140));
        transaction.KeepUnchanged(Row(1, 3));
        transaction.PutOwned(Row(1, 5), [1]);
        transaction.Conditions = new() { EarlierReads = [(Row(1, 1), new(105)), (Row(1, 2), new(120))], Fence = static _ => [Row(1, 4)] };
        await transaction.CommitAsync(default);
        WriteRequest commit = world.Sent(WriteStep.Commit).Single();
        Assert.That(commit.ReadKeys.Select((key, i) => $"{NumberOf(key)}:{commit.ReadSince.ElementAtOrDefault(i).Value}"),
            Is.EquivalentTo(["1:110", "2:120", "3:0", "4:0"]));
    }

    [Test]
    public async Task R16_A_written_key_that_may_expire_is_validated_however_it_was_read([Range(0, 2)] int way, [Values] bool expires)
    {
        await using StubTable table = new();
        table.Answer = call => call.Request is GetRequest or GetManyRequest
            ? (table.Read(call, table.Rows) ?? Status(ShardStatus.Ok)) with { HasMore = expires } : null;
        ClientTransaction transaction = table.World.Begin(s_serializable);
        if (way == 0)
            await transaction.GetManyAsync([Row(1, 1), Row(1, 2)], default);
        if (way == 1)
            await transaction.ReadAheadAsync([Row(1, 1), Row(1, 2), Row(1, 3)], default);
        for (byte n = 1; n <= 2 && way > 0; n++)
            await transaction.GetAsync(Row(1, n), default);
        transaction.PutOwned(Row(1, 2), [1]);
        await transaction.CommitAsync(default);
        int[] validated = expires ? [1, 2] : [1];
        Assert.That(table.World.Sent(WriteStep.Commit).Single().ReadKeys.Select(NumberOf), Is.EquivalentTo(validated));
    }

    [Test]
    public async Task R16_A_range_of_a_single_shard_commit_is_validated_in_both_halves_wherever_the_shard_splits([Range(0, 1)] int splitsAt)
    {
        await using StubTable table = new(splitsAt);
        StubShards world = table.World;
        table.Answer = static call => call is { Shard.Value: 3, Request: ValidateRequest } ? Status(ShardStatus.Conflict) : null;
        ClientTransaction transaction = world.Begin();
        transaction.KeepUnchanged(new PlacedRange(StubTable.All, new SlotRange(0x9000, 0xC000)));
        if (splitsAt > 0)
            transaction.KeepUnchanged(Row(1));
        transaction.PutOwned(Row(0x8000), [1]);
        await Assert.ThatAsync(() => transaction.CommitAsync(default).AsTask(), Throws.TypeOf<TransactionConflictException>());
        Assert.That(world.Sent(WriteStep.Decide).Select(static each => each.CommitAt.IsZero), Is.All.True);
    }

    [Test]
    public async Task R14_The_commit_timestamp_is_the_largest_minimum_also_of_the_halves_of_a_split([Range(1, 3)] int latest)
    {
        await using StubTable table = new(splitsAt: 0);
        table.Answer = call => call.Request is WriteRequest { Step: WriteStep.Prewrite }
            ? Status(ShardStatus.Ok, call.Shard.Value == latest ? 300UL : 200) : null;
        ClientTransaction transaction = table.World.Begin();
        foreach (byte n in new byte[] { 1, 9, 15 })
        {
            transaction.Rows.ValidateFrom(Row(n << 12, n), new(100UL + n), evenUnwritten: false);
            transaction.PutOwned(Row(n << 12, n), [1]);
        }

        await transaction.CommitAsync(default);
        Assert.That(transaction.Committed, Is.EqualTo(new Timestamp(300)));
        foreach (WriteRequest prewrite in table.World.Sent(WriteStep.Prewrite))
            Assert.That(prewrite.LockedAt, Is.EqualTo(prewrite.Writes.Select(static each => new Timestamp(100UL + NumberOf(each.Key)))));
    }

    [Test]
    [Category("Slow")]
    public async Task Very_many_read_rows_are_validated_as_ranges_that_have_every_one_of_them()
    {
        await using StubShards world = new();
        TransactionReads reads = new(isSerializable: true);
        List<byte[]> keys = [world.Key(1), .. Enumerable.Range(0, 100_010).Select(static i => NamespaceKey.Create(KeyNamespace.Tables,
            [0x81, 100, 0x81, (byte)(1 + (i % 2)), .. BitConverter.GetBytes(i)], new((ushort)(500 + (i * 7 % 9_000)))))];
        foreach (byte[] key in keys)
        {
            reads.Note(key);
            reads.Coarsen();
        }

        HashSet<byte[]> single = new(reads.Keys, ByteOrder.Instance);
        Assert.That(reads.Ranges, Has.Count.EqualTo(2));
        Assert.That(keys.Count(key => !single.Contains(key) && !reads.Ranges.Any(range => range.Contains(key))), Is.Zero);
    }

    [Test]
    public async Task R16_A_serializable_scan_conflicts_exactly_with_writes_up_to_its_last_key([Values(1, 4)] int shards)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false, ShardCount = shards });
        byte prefix = 0;
        (bool Reverse, int? Limit, int Taken, int First, int Last)[] scans =
            [(false, 2, 9, 1, 4), (true, 2, 9, 4, 7), (false, null, 1, 1, 2), (true, null, 1, 6, 7), (true, 4, 9, 1, 7)];
        foreach ((bool reverse, int? limit, int taken, int first, int last) in scans)
        {
            foreach (int other in new[] { first - 1, first, last, last + 1 })
            {
                prefix++;
                await node.WriteAsync(new WriteBatch().Put(Key(2), Key(0)).Put(Key(4), Key(0)).Put(Key(6), Key(0)));
                await using ShardForgeTransaction transaction = await node.BeginTransactionAsync(s_serializable);
                TransactionSavepoint savepoint = transaction.SetSavepoint();
                (byte[] start, byte[] end, int count) = (Key(1), Key(8), 0);
                await foreach ((byte[] key, _) in
                    transaction.ScanAsync(KeyRange.Between(start, end), new() { Reverse = reverse, Limit = limit }))
                {
                    Array.Clear(key);
                    if (++count == taken)
                        break;
                }

                Array.Clear(start);
                Array.Clear(end);
                transaction.RollbackTo(savepoint);
                await transaction.PutAsync(Key(20), Key(0));
                await node.PutAsync(Key(other), Key(1));
                await Assert.ThatAsync(() => transaction.CommitAsync().AsTask(),
                    other >= first && other <= last ? Throws.TypeOf<TransactionConflictException>() : Throws.Nothing, $"scan {prefix}");
            }
        }

        byte[] Key(int n) => [prefix, (byte)n];
    }

    private static byte NumberOf(ReadOnlyMemory<byte> key) => NamespaceKey.BytesOf(key.Span)[^1];

    private static IEnumerable<string> Checks(StubShards world) => world.Sent<ValidateRequest>().SelectMany(static check => check.ReadKeys
        .Concat(check.ReadRanges.Select(static range => range.Start))
        .Select(key => $"{NumberOf(key)}:{check.Start.Value}-{check.Commit.Value}"));
}
