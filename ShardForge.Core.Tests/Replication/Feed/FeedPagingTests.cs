using Microsoft.Extensions.Time.Testing;
using ShardForge.Common;
using ShardForge.Mvcc;
using ShardForge.Replication.Feed;
using ShardForge.Storage;
using static ShardForge.Tests.Replication.ReplicaContents;
using static ShardForge.Tests.Replication.Requests;

namespace ShardForge.Tests.Replication.Feed;

/// <summary>Compares the pages of a buffer and of a catch-up scan with a list, for part of the keys and values that expire.</summary>
internal sealed class FeedPagingTests
{
    private static readonly ChangeFilter s_part = new(
        KeyRange.Between(Bytes("k1"), Bytes("k7")), new(0, 50_000), PartitionRule.WholeKey);

    [Test]
    public async Task A_buffer_that_overflows_while_changes_arrive_out_of_order_answers_exactly_or_not_at_all([Values(1, 2)] int seed)
    {
        System.Random random = new(seed);
        ChangeBuffer buffer = new(4_000, new FakeTimeProvider(), TaskCreationOptions.None);
        ulong start = (await buffer.WatchAsync(NewId(), new ScriptedOracle().CreateSource(), default)).Value;
        List<ChangeEvent> applied = [];
        int answers = 0;
        foreach (ChangeEvent change in History(random, start, padding: 0).OrderBy(each => each.Timestamp.Value + (ulong)random.Next(12)))
        {
            StorageBatch batch = new();
            batch.Put(VersionKey(change.Key, change.Timestamp.Value), VersionValue(Text(change.Value), change.Expiry.Value));
            buffer.Add(batch.Encoded);
            applied.Add(change);
            Timestamp after = new(change.Timestamp.Value - Math.Min(change.Timestamp.Value, (ulong)random.Next(12)));
            Timestamp upTo = new(after.Value + (ulong)random.Next(8));
            ChangePage page = new(random.Next(200));
            bool isUnchanged = !Between(applied, after, upTo).Any(static each => s_part.Range.Contains(each.Key));
            bool isCovered = buffer.TryCollect(after, upTo, s_part, page, out bool isCut);
            Assert.That(buffer.IsKnownUnchanged(s_part.Range, after, upTo), Is.EqualTo(isCovered && isUnchanged));
            if (!isCovered)
                continue;
            answers++;
            Assert.That(ChangePage.Read(page.Written).Select(Show), Is.EqualTo(Wanted(applied, after, isCut ? page.Last : upTo)));
        }

        Assert.That(answers, Is.InRange(20, applied.Count - 1));
    }

    [Test]
    public async Task A_scan_keeps_expiry_and_whole_commits_across_chunks_and_replaces_no_expired_value(
        [Values(60_000, 1 << 22)] int bytesMax, [Values(3, 1_000)] int entriesMax)
    {
        await using IStorageEngine engine = await OpenMemoryAsync();
        List<ChangeEvent> written = History(new(3), start: 0, padding: 3_000);
        foreach (ChangeEvent change in written)
            await engine.PutAsync(VersionKey(change.Key, change.Timestamp.Value), VersionValue(Text(change.Value), change.Expiry.Value));
        using ChangeCatchUp run = new(s_part, new(10), new(55), bytesMax, static () => new(new InMemoryFileSystem(), "/feeds/spill"))
        {
            TellsReplaced = true,
        };
        while (!run.IsComplete)
            run.Continue(engine, entriesMax);
        Assert.That((run.Cut.Value, run.IsSpilled), Is.EqualTo((55UL, bytesMax == 60_000)));
        for (ulong after = 54; after >= 10; after--)
        {
            ChangePage page = new(5_000);
            Timestamp end = run.Read(new(after), page) ? page.Last : run.Cut;
            List<ChangeEvent> read = ChangePage.Read(page.Written);
            Assert.That(read.Select(Show), Is.EqualTo(Wanted(written, new(after), end)));
            foreach (ChangeEvent change in read.Where(static each => each.Replaces))
            {
                ChangeEvent before = written.Last(each => each.Timestamp < change.Timestamp && Text(each.Key) == Text(change.Key));
                Assert.That(before.Value is not null && (before.Expiry.IsZero || before.Expiry >= change.Timestamp), Show(change));
            }
        }
    }

    private static List<ChangeEvent> History(System.Random random, ulong start, int padding) =>
    [
        .. from at in Enumerable.Range(1, 60).Select(i => start + (ulong)i)
           from key in Enumerable.Range(0, 9)
           let kind = random.Next(8)
           where kind < 4
           select new ChangeEvent(new(at), Bytes($"k{key}"), kind == 0 ? null : Bytes($"{at}{new string(' ', padding)}"))
           {
               Expiry = new(kind == 1 ? at + 2 : 0),
           },
    ];

    private static IEnumerable<ChangeEvent> Between(List<ChangeEvent> changes, Timestamp after, Timestamp upTo) =>
        changes.Where(each => each.Timestamp > after && each.Timestamp <= upTo);

    private static IEnumerable<string> Wanted(List<ChangeEvent> changes, Timestamp after, Timestamp upTo) => Between(changes, after, upTo)
        .Where(static each => s_part.Range.Contains(each.Key) && s_part.Slots.Contains(Slot.OfPartitionKey(each.Key))).Order().Select(Show);

    private static string Show(ChangeEvent change) =>
        $"{change.Timestamp.Value}:{Text(change.Key)}={Text(change.Value)?.Trim() ?? "-"}<{change.Expiry.Value}";
}
