using System.Buffers;
using ShardForge.Sql;
using ShardForge.Sql.PgWire.Streaming;
using ShardForge.Sql.Rows.Feed;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Tests.Sql.SchemaChanges;
using ShardForge.Transactions;

namespace ShardForge.Tests.Sql.Sessions;

/// <summary>The old rows, the journals and the positions from which a slot's messages are made (R140, R174, R175).</summary>
[Parallelizable(ParallelScope.All)]
public sealed class RowFeedTests
{
    [Test, Category("Slow")]
    public async Task R140_A_backlog_of_small_and_large_commits_has_the_old_rows_of_each([Values(2, 5, 100)] int rowsAtOnce)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false, ShardCount = 2 });
        await using ShardForgeConnection session = await node.OpenAsync(
            "create table t (id int primary key, n int) with (colocation = false); insert into t select generate_series(0, 7)");
        StoreClient client = node.Node.Sql.Client;
        PlacedRange rows = RowSnapshot.RowsOf(
            (await node.Node.Sql.Catalogs.ReadLatestAsync(client, default)).Tables.Single(static table => table.Name == "t"));
        FeedPosition from = await node.GetFeedPositionAsync();
        (Random random, List<string> expected) = (new(rowsAtOnce), []);
        Dictionary<string, string> before = await ScanAsync();
        for (int i = 0; i < 40; i++)
        {
            int id = random.Next(8);
            await session.RunAsync(random.Next(6) switch
            {
                0 => $"delete from t where id = {id}",
                1 => $"insert into t select i, {i} from generate_series(0, {id}) i on conflict (id) do update set n = {i}",
                2 => $"insert into t values (9); delete from t where id = 9; update t set n = {i} where id >= {id}",
                _ => $"insert into t values ({id}, {i}) on conflict (id) do update set n = {i}",
            });
            Dictionary<string, string> after = await ScanAsync();
            expected.Add(string.Join(' ', before.Keys.Union(after.Keys).Order(StringComparer.Ordinal)
                .Where(key => before.GetValueOrDefault(key) != after.GetValueOrDefault(key))
                .Select(key => $"{key}:{before.GetValueOrDefault(key)}>{after.GetValueOrDefault(key)}")));
            before = after;
        }

        // The reader does without old rows while the first commit is fetched, and needs them for those that came with it.
        bool ignoresOld = true;
        using CancellationTokenSource limit = new(SqlCalls.Limit);
        await using RowFeed feed = new(client, [rows], from, new(), rowsAtOnce, limit.Token) { IgnoresOld = (_, _) => ignoresOld };
        foreach (string changes in expected.Where(static each => each.Length > 0))
        {
            RowDelta[] found = [];
            while (found.Length == 0)
            {
                RowCommit commit = await feed.NextAsync(limit.Token);
                found = await feed.ChangesOf(commit, rows, limit.Token).SelectMany(static some => some).ToArrayAsync();
            }

            string shown = string.Join(' ', found.Select(static row => $"{Hex(row.Key)}:{Hex(row.Old)}>{Hex(row.New)}"));
            if (!ignoresOld)
                Assert.That(shown, Is.EqualTo(changes));
            ignoresOld = false;
        }

        async Task<Dictionary<string, string>> ScanAsync() => (await client.ScanAsync(rows, new ScanOptions(), default).ToListAsync())
            .ToDictionary(static row => Hex(row.Key), static row => Hex(row.Value));
    }

    [Test]
    public void R175_The_journals_of_two_transactions_are_read_whole_wherever_their_keys_divide_them()
    {
        JournalRecord[] records =
        [
            new(JournalAction.Insert, [1], new byte[40]) { IsFirstOfKey = true },
            new(JournalAction.Update, [2], null) { OldKey = [3], Old = [9, 9], IsFirstOfOldKey = true },
            new(JournalAction.Message, [4], []) { OldKey = [5] },
            new(JournalAction.Delete, [6], null) { Old = [] },
        ];
        ArrayBufferWriter<byte> bytes = new();
        Array.ForEach(records, record => record.Write(bytes));
        PlacedRange range = new(NamespaceKey.Prefix(KeyNamespace.Tables, []), SlotRange.All);
        for (int size = 1; size <= bytes.WrittenCount; size++)
        {
            byte[][] parts = [.. bytes.WrittenSpan.ToArray().Chunk(size)];
            KeyChange[] keys = [.. ((ulong[])[1, 2]).SelectMany(transaction => parts
                .Select((part, number) => new KeyChange(JournalKeys.Create(default, new(0, transaction), number, part, default), null)))];
            CommitJournal journal = CommitJournal.Of(null!, range, new ChangeSet(new FeedPosition(new Timestamp(64)), keys))!;
            Assert.That(journal.Held!.Select(Show), Is.EqualTo(records.Concat(records).Select(Show)), $"{size}");
            Assert.That(Enumerable.Range(0, 8).Where(key => journal.Lists([(byte)key])), Is.EqualTo([1, 2, 3, 6]));
        }

        static string Show(JournalRecord each) => $"{each.Action} {each.IsFirstOfKey} {each.IsFirstOfOldKey} "
            + string.Join(' ', new[] { each.Key, each.New, each.OldKey, each.Old }.Select(static part => part is null ? "-" : Hex(part)));
    }

    [Test]
    public void R174_Changes_have_distinct_positions_below_their_commit_whether_or_not_they_fit_after_the_previous_one()
    {
        (ChangePositions positions, HashSet<Timestamp> used, Timestamp commit) = (new(), [], new(1UL << 58));
        positions.Pass(commit);
        foreach (int count in (int[])[1, 61, 62, 63, 64, 200, 63, 62])
        {
            Timestamp end = commit.Next;
            commit = new(commit.Value + 64);
            positions.Open(commit, count);
            Timestamp[] taken = [.. Enumerable.Range(0, count).Select(_ => positions.Take())];
            positions.Pass(commit);
            Assert.That(taken, Is.Ordered.And.All.LessThan(commit));
            Assert.That(taken.All(used.Add) && used.Add(commit) && used.Add(commit.Next));
            Assert.That(taken.Select(each => each > end), Is.All.EqualTo(count <= 62));
        }
    }

    private static string Hex(byte[]? bytes) => Convert.ToHexString(bytes ?? []);
}
