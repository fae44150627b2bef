using ShardForge.Mvcc;
using ShardForge.Replication.Protocol;
using ShardForge.Replication.RowLocks;
using ShardForge.Replication.Staging;
using ShardForge.Tests.Replication;
using ShardForge.Transactions;
using ShardForge.Transactions.Staging;
using static ShardForge.Tests.Transactions.StubShards;
using static ShardForge.Tests.Transactions.StubTable;

namespace ShardForge.Tests.Transactions;

/// <summary>Tests a coordinator's staged writes and row locks together with savepoints.</summary>
internal sealed class StagedSavepointTests
{
    [Test]
    public async Task R86_Views_of_staged_writes_agree_with_the_rows_through_rounds_recalls_and_rollbacks([Range(0, 7)] int seed)
    {
        await using StubTable table = new();
        Random random = new(seed);
        Dictionary<ShardId, StagedTransaction> records = [];
        List<(byte[] Key, StagedWrite Write)> staged = [];
        table.Answer = Answer;
        ClientTransaction transaction = table.World.Begin();
        transaction.AllowStaging();
        transaction.SkipsRowLocks = true;
        SortedDictionary<byte[], byte[]> seen = table.CopyRows();
        List<(TransactionWrites.Savepoint Savepoint, SortedDictionary<byte[], byte[]> Seen)> savepoints = [];
        (OwnWrites View, SortedDictionary<byte[], byte[]> Seen) cursor = (OwnWrites.None, table.Rows);
        for (int step = 0; step < 120; step++)
        {
            int n = random.Next(20 - (step / 10), 24 + (step / 10)), choice = random.Next(12);
            if (choice < 5)
                Write(transaction, seen, n, random.Next(-30, 90));
            else if (choice < 7)
                savepoints.Add((transaction.SetSavepoint(), new(seen, ByteOrder.Instance)));
            else if (choice < 9)
                await transaction.Staging.StageAsync(mayOverlap: choice == 8, default);
            else if (choice < 11)
                await transaction.Staging.RecallAsync(Enumerable.Range(n - 3, 6).Select(Key), default);
            else if (savepoints.Count > 0)
                RollBack(Math.Max(0, savepoints.Count - 1 - random.Next(3)));
            if (step % 4 == 0)
                continue;
            foreach ((OwnWrites view, SortedDictionary<byte[], byte[]> rows) in new[] { cursor, (transaction.Writes.View, seen) })
            {
                PlacedRange range = new(KeyRange.Between(Key(n - 8), Key(n + 8)), step % 3 == 0 ? new SlotRange(0x2000, 0xA000) : null);
                ScanOptions options = new() { Reverse = step % 2 == 0, Limit = random.Next(1, 12) };
                Assert.That(Show(await table.World.Context.Reads.ScanAsync(range, new(100), view, options, default).ToListAsync()),
                    Is.EqualTo(Expect(rows, range, options)), $"step {step}");
                byte[][] keys = [.. Enumerable.Range(8, 28).Select(Key)];
                byte[]?[] values =
                    [.. keys.Select(key => view.Buffered.TryGet(key, out byte[]? own) ? own : table.Rows.GetValueOrDefault(key))];
                Assert.That(await view.OverlayAsync([.. keys.Select(static key => (ReadOnlyMemory<byte>)key)], new(values), default),
                    Is.EqualTo(keys.Select(rows.GetValueOrDefault)), $"step {step}");
            }

            foreach (byte[] key in transaction.Writes.Recalled.Keys)
                Assert.That(transaction.Writes.TryGet(key, out byte[]? value) ? value : null, Is.EqualTo(seen.GetValueOrDefault(key)));
            if (step % 10 == 1)
                cursor = (transaction.Writes.View, new(seen, ByteOrder.Instance));
        }

        void RollBack(int to)
        {
            Assert.That(transaction.TryRollbackTo(savepoints[to].Savepoint), Is.True);
            (seen, cursor) = (new(savepoints[to].Seen, ByteOrder.Instance), (OwnWrites.None, table.Rows));
            savepoints.RemoveRange(to + 1, savepoints.Count - to - 1);
        }

        ShardResponse? Answer(ShardCall call)
        {
            if (call.Request is WriteRequest request)
            {
                StagedTransaction record = StagingRequests.RecordOf(request);
                if (record.MayBegin == records.ContainsKey(call.Shard) || request.Writes.Skip(1).Any(each => !record.Covers(each.Key.Span)))
                    return Refusal;
                records[call.Shard] = record;
                staged.AddRange(request.Writes.Skip(1)
                    .SelectMany(static each => SentWrites.Of(each).Select(write => (each.Key.ToArray(), write))));
                return null;
            }

            if (call.Request is not ReadRequest { Staged: { } upTo })
                return table.Read(call, table.Rows);
            SortedDictionary<byte[], byte[]> live = new(ByteOrder.Instance);
            foreach ((byte[] key, StagedWrite write) in staged.OrderBy(static each => each.Write.Sequence))
            {
                if (write.Sequence <= upTo.Sequence && records[call.Shard].LiveAtOrBelow(write.Sequence) == write.Sequence)
                    live[key] = write.Encode();
                else if (call.Request is ScanRequest)
                    live.TryAdd(key, []);
            }

            return table.Read(call, live);
        }
    }

    [Test]
    public async Task R85_A_staged_write_has_the_lock_level_of_its_savepoint_and_a_lock_that_it_cannot_replace_stays()
    {
        await using StubShards world = new();
        ClientTransaction transaction = world.Begin();
        transaction.AllowStaging();
        byte[][] keys = [Row(1, 0), Row(1, 1), Row(1, 2)];
        foreach (byte[] key in keys)
            await LockAsync(transaction, key, RowLockMode.NoKeyUpdate);
        transaction.PutOwned(keys[0], [1]);
        transaction.PutOwned(keys[1], [1]);
        transaction.SetSavepoint();
        transaction.Rows.Mark();
        await LockAsync(transaction, keys[0], RowLockMode.Update);
        await LockAsync(transaction, keys[1], RowLockMode.Update);
        transaction.PutOwned(keys[0], null);
        transaction.PutOwned(keys[2], [1]);
        await transaction.Staging.StageAsync(mayOverlap: false, default);
        WriteRun sent = world.Sent(WriteStep.Stage).Single().Writes[1..];
        Assert.That(
            sent.Select(static each => string.Join(' ', SentWrites.Of(each).Select(static write => RowLockLevel.Decode(write.Level).Mode))),
            Is.EqualTo(["NoKeyUpdate Update", "NoKeyUpdate", "NoKeyUpdate"]));
        Assert.That(Enumerable.Range(0, 3).Select(i => StagingRequests.KeepsLock(sent.Read(i))), Is.EqualTo([false, true, true]));
        Assert.That(keys.Select(key => transaction.Rows.Find(key).Level.Mode),
            Is.EqualTo([RowLockMode.None, RowLockMode.Update, RowLockMode.NoKeyUpdate]));
    }

    [Test]
    public async Task R90_A_staged_commit_prepares_its_shards_and_looks_for_an_abort_since_its_first_snapshot([Values] bool isAborted)
    {
        await using StubShards world = new();
        ClientTransaction transaction = world.Begin();
        transaction.AllowStaging();
        transaction.PutOwned(Row(0x9000), [1]);
        transaction.PutOwned(Row(1), [1]);
        await transaction.Staging.StageAsync(mayOverlap: false, default);
        transaction.MoveTo(await world.NextAsync(default));
        byte[] outcome = transaction.Staging.OutcomeKey;
        world.Answer = call => isAborted && call.Request is ValidateRequest { Start.Value: 100, Commit.Value: 101, ReadKeys: [var key] }
            && key.Span.SequenceEqual(outcome) ? Status(ShardStatus.Conflict) : null;
        await Assert.ThatAsync(() => transaction.CommitAsync(default).AsTask(),
            isAborted ? Throws.TypeOf<TransactionConflictException>() : Throws.Nothing);
        await world.DrainAsync();
        Assert.That(world.ShardsOf(static each => Has(each, StagedPhase.Prepared)), Is.EqualTo([1, 2]));
        Assert.That(world.ShardsOf(each => Has(each, isAborted ? StagedPhase.Ended : StagedPhase.Committed)), Is.EqualTo([1, 2]));

        static bool Has(ShardRequest request, StagedPhase phase) =>
            request is WriteRequest { Step: WriteStep.Stage } write && StagingRequests.RecordOf(write).Phase == phase;
    }

    [Test]
    public async Task R60_Rollbacks_to_savepoints_leave_the_same_row_locks_at_the_leaders_and_in_the_report()
    {
        await using StubShards world = new();
        ClientTransaction transaction = world.Begin();
        Random random = new(5);
        RowLockMode[] held = new RowLockMode[12], atLeaders = new RowLockMode[12];
        List<(int Mark, RowLockMode[] Held)> marks = [];
        for (int step = 0; step < 400; step++)
        {
            (int n, RowLockMode mode) = (random.Next(held.Length), (RowLockMode)random.Next(1, 5));
            if (step % 5 == 0)
            {
                transaction.SetSavepoint();
                marks.Add((transaction.Rows.Mark(), [.. held]));
            }
            else if (random.Next(7) == 0)
            {
                int to = random.Next(marks.Count);
                transaction.Rows.RollbackTo(marks[to].Mark);
                (held, marks) = ([.. marks[to].Held], marks[..(to + 1)]);
            }
            else
            {
                await LockAsync(transaction, Key(n), mode);
                atLeaders[n] = held[n] = held[n] > mode ? held[n] : mode;
            }

            await transaction.RowLocksReleased;
            foreach (RowLockItem item in world.Sent<RowLockRequest>().Where(static each => each.Step == RowLockStep.Lower)
                .SelectMany(static each => each.Items))
                atLeaders[NamespaceKey.BytesOf(item.Key)[^1]] = item.Held.Mode;
            world.Calls.Clear();
            List<ReportedRowLock> report = world.Context.RowLocks.Report(SlotRange.All, isRecovery: false);
            Assert.That(atLeaders, Is.EqualTo(held));
            Assert.That(held.Select((_, i) => report.Find(each => each.Key.SequenceEqual(Key(i))).Level.Mode), Is.EqualTo(held));
            Assert.That(transaction.Rows.IsEmpty, Is.EqualTo(report.Count == 0));
        }
    }

    private static async Task LockAsync(ClientTransaction transaction, byte[] key, RowLockMode mode) =>
        await transaction.Rows.TryLockAsync([new RowLockItem(key, new(mode), RowLockKeep.Always)], draw: null, default);
}
