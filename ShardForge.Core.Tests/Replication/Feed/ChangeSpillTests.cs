using ShardForge.Replication.Feed;
using ShardForge.Testing;

namespace ShardForge.Tests.Replication.Feed;

/// <summary>The external sort of a catch-up scan loses no change at the edges of its chunks and runs.</summary>
internal sealed class ChangeSpillTests
{
    [TestCase(3, 6_000), TestCase(200, 600)]
    public void Runs_that_are_merged_in_steps_give_all_changes_after_any_timestamp(int runs, int valueBytes)
    {
        (System.Random random, List<ChangeEvent> all) = (new(runs), []);
        using ChangeSpill spill = new(new FaultyFileSystem(), Path.GetFullPath("/tmp-of-feeds/spill"));
        for (int run = 0, steps = 0; run < runs; run++)
        {
            List<ChangeEvent> changes = [.. Enumerable.Range(0, 3 + (150 / runs)).Select(
                i => new ChangeEvent(new((ulong)random.Next(1, 13)), [(byte)run, (byte)i], new byte[valueBytes])).Order()];
            all.AddRange(changes);
            spill.Add(changes);
            while (spill.TryMerge(bytesMax: 1))
                Assert.That(++steps, Is.LessThan(100));
        }

        for (Timestamp after = default; after.Value <= 12; after = after.Next)
        {
            List<ChangeEvent> read = [];
            for (ChangeMerge merge = spill.Open(after); merge.TryPeek(out ChangeEvent change); merge.Take())
                read.Add(change);
            Assert.That(Show(read), Is.EqualTo(Show(all.Order())));

            string[] Show(IEnumerable<ChangeEvent> changes) => [.. changes.Where(each => each.Timestamp > after)
                .Select(static each => $"{each.Timestamp.Value} {Convert.ToHexString(each.Key)} {each.Value!.Length}")];
        }
    }
}
