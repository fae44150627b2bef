using CsCheck;
using NUnit.Framework;
using ShardForge.Storage.Lsm;
using ShardForge.Storage.Lsm.Memtables;

namespace ShardForge.Tests.Storage.Lsm;

/// <summary>Compares lookups among range tombstones with a linear search.</summary>
internal sealed class RangeTombstoneSetTests
{
    private const int KeyCount = 24;

    private static readonly Gen<(int Start, int End)> s_range = Gen.Select(
        Gen.Int[0, KeyCount - 2], Gen.Int[1, KeyCount], (start, length) => (start, Math.Min(KeyCount, start + length)));

    [Category("Slow")]
    [Test]
    public void Every_reader_finds_the_newest_tombstone_covering_a_key([Values] bool growing) => s_range.Array[0, 150].Sample(ranges =>
    {
        RangeTombstone[] all = [.. ranges.Select(
            (range, index) => new RangeTombstone(Key(range.Start), Key(range.End), (ulong)(2 * (index + 1))))];
        MemtableTombstones memtable = new();
        for (int count = 1; count <= all.Length; count++)
        {
            memtable.Add(all[count - 1]);
            if (growing && count % 19 == 0)
                Check(memtable.Get(), all[..count]);
        }

        Check(memtable.Get(), all);
        Check(RangeTombstoneSet.Build([.. all.Reverse()]), all);
        RangeTombstone[] fragments = RangeTombstoneSet.Fragment(all);
        Assert.That(fragments, Has.Length.LessThanOrEqualTo(2 * all.Length));
        for (int index = 1; index < fragments.Length; index++)
            Assert.That(fragments[index - 1].End.AsSpan().SequenceCompareTo(fragments[index].Start), Is.LessThanOrEqualTo(0));
        Check(RangeTombstoneSet.Build(fragments), all, onlyNewest: true);
    }, iter: 100, threads: 1);

    [Test]
    public void Nested_ranges_use_no_more_memory_than_disjoint_ones()
    {
        // A queue that is trimmed from its beginning.
        const int Count = 5000;
        RangeTombstone[] trims = [.. Enumerable.Range(1, Count).Select(number => new RangeTombstone(Key(0), Key(number), (ulong)number))];
        long before = GC.GetAllocatedBytesForCurrentThread();
        RangeTombstoneSet set = RangeTombstoneSet.Build(trims);
        Assert.That(set.NewestOver(Key(Count - 1), Count), Is.EqualTo(Count));
        Assert.That(set.NewestOver(Key(10), 2000), Is.EqualTo(2000), "an older reader");
        Assert.That(set.NewestOver(Key(10), 10), Is.Zero, "one from before");
        Assert.That(GC.GetAllocatedBytesForCurrentThread() - before, Is.LessThan(Count * 2000L));
    }

    private static void Check(RangeTombstoneSet set, RangeTombstone[] all, bool onlyNewest = false)
    {
        ulong last = (ulong)((2 * all.Length) + 1);
        for (int key = 0; key < KeyCount; key++)
        {
            ulong expected = 0;
            int next = 0;
            for (ulong reader = 0; reader <= last; reader++)
            {
                for (; next < all.Length && all[next].Sequence <= reader; next++)
                {
                    if (all[next].Start.AsSpan().SequenceCompareTo(Key(key)) <= 0 && all[next].End.AsSpan().SequenceCompareTo(Key(key)) > 0)
                        expected = all[next].Sequence;
                }

                if (reader < last && onlyNewest)
                    continue;
                ulong found = set.NewestOver(Key(key), reader);
                if (found != expected)
                    Assert.Fail($"Over key {key} a reader at {reader} sees {found}, not {expected}.");
            }
        }
    }

    private static byte[] Key(int number) => [(byte)(number >> 8), (byte)number];
}
