using System.Runtime.CompilerServices;
using ShardForge.Storage.Lsm.Compaction;
using ShardForge.Storage.Lsm.Memtables;

namespace ShardForge.Storage.Lsm;

/// <summary>Finds the large key ranges of a memtable that were written in key order, so that each gets an SSTable of its own.</summary>
/// <remarks>
/// <code>
/// memtable   | applied index | rows 8,000 to 15,999, in the order of their writes | entries of a random index |
/// SSTables   |       a       |                         b                          |             c             |
/// </code>
/// The next memtable continues with row 16,000, so nothing else has a key in the range of b, and no compaction rewrites it
/// (<see cref="UntouchedTables"/>). As part of one SSTable with a and c, it would overlap every other flush. The choice affects only what
/// later compactions cost: any keys between two key groups would be correct.
/// </remarks>
internal static class FlushSplitter
{
    private const int SliceCount = 128;

    // A range gets its own SSTable from this share of the memtable.
    private const int RangeShare = 8;

    // Two adjacent slices are in order if they were written within this share of the memtable's life.
    private const int OrderedShare = 4;

    /// <summary>Returns ascending split keys, each between two key groups.</summary>
    /// <remarks>Short-lived keys are set apart too, so that they can be dropped unread (<see cref="ShortLivedTables"/>).</remarks>
    public static List<byte[]> Choose(Memtable memtable, LsmOptions options, int suffixBytes)
    {
        List<byte[]> cuts = FindOrderedRanges(memtable, options, suffixBytes);
        if (options is { CompactionStyle: LsmCompactionStyle.Leveled, ShortLived: { HasEnd: true } keys }
            && ((memtable.TrySeek(keys.Start.Span, EntryTrailer.Newest, out ReadOnlySpan<byte> first, out _, out _) && keys.Contains(first))
                || memtable.Tombstones.Overlaps(keys.Start.Span, keys.End.ToArray())))
        {
            cuts.AddRange(keys.Start.ToArray(), keys.End.ToArray());
            cuts.Sort(ByteOrder.Instance);
        }

        return cuts;
    }

    private static List<byte[]> FindOrderedRanges(Memtable memtable, LsmOptions options, int suffixBytes)
    {
        List<byte[]> cuts = [];
        long bytesMin = UntouchedTables.SmallestKept(options);
        if (options.CompactionStyle != LsmCompactionStyle.Leveled || memtable.UsedBytes < bytesMin)
            return cuts;

        using MemtableCursor cursor = memtable.NewCursor();
        List<Slice> slices = ReadSlices(cursor, memtable.UsedBytes / SliceCount, suffixBytes);
        ulong spanMax = (ulong)memtable.EntryCount / OrderedShare;
        for (int first = 0, behind; first < slices.Count; first = behind)
        {
            for (behind = first + 1; behind < slices.Count && slices[behind - 1].SpanWith(slices[behind]) <= spanMax;)
                behind++;

            // Parallel writers leave holes near both ends, which the memtables before and after this one fill.
            int ragged = MeasureDisorder(slices[first..behind]);
            if (behind - first <= 2 * ragged)
                continue;
            List<Slice> range = slices[(first + ragged)..(behind - ragged)];
            long bytes = range.Sum(static slice => slice.Bytes);
            if (range.Count < 2 || bytes < Math.Max(bytesMin, memtable.UsedBytes / RangeShare))
                continue;

            ReadOnlySpan<byte> prefix = range[0].Start.AsSpan(0, range[0].Start.AsSpan().CommonPrefixLength(range[^1].Start));
            Add(cuts, ragged > 0 ? range[0].Start : FindStart(cursor, range[0].Start, prefix, suffixBytes));
            Add(cuts, ragged > 0 ? slices[behind - ragged].Start : FindEnd(cursor, range[^1].Start, prefix, suffixBytes));
        }

        return cuts;
    }

    private static void Add(List<byte[]> cuts, byte[]? cut)
    {
        if (cut is not null && (cuts.Count == 0 || cuts[^1].AsSpan().SequenceCompareTo(cut) < 0))
            cuts.Add(cut);
    }

    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    private static List<Slice> ReadSlices(MemtableCursor cursor, long sliceBytes, int suffixBytes)
    {
        List<Slice> slices = new(SliceCount);
        for (cursor.SeekFirst(); cursor.IsValid;)
        {
            byte[] start = KeyGroup.Start(cursor.Key, suffixBytes);
            (long bytes, ulong oldest, ulong newest) = (0, ulong.MaxValue, 0);
            for (; cursor.IsValid && bytes <= sliceBytes; cursor.MoveNext())
            {
                ulong sequence = EntryTrailer.Sequence(cursor.Trailer);
                (oldest, newest) = (Math.Min(oldest, sequence), Math.Max(newest, sequence));
                bytes += cursor.Key.Length + sizeof(ulong) + cursor.Value.Length;
            }

            slices.Add(new(start, bytes, oldest, newest));
        }

        return slices;
    }

    /// <summary>Returns the largest distance, in slices, between a write and an earlier write of a higher key.</summary>
    private static int MeasureDisorder(List<Slice> slices)
    {
        int distance = 0;
        for (int low = 0; low < slices.Count; low++)
        {
            for (int high = low + distance + 1; high < slices.Count; high++)
                distance = slices[high].Oldest < slices[low].Newest ? high - low : distance;
        }

        return distance;
    }

    // A range begins and ends inside a slice. Exact ends leave no rest, which would become a tiny SSTable between two large ones.
    private static byte[] FindStart(MemtableCursor cursor, byte[] inside, ReadOnlySpan<byte> prefix, int suffixBytes)
    {
        cursor.Seek(inside, EntryTrailer.Newest);
        ulong trailer = cursor.Trailer;
        ReadOnlySpan<byte> first = cursor.Key;
        cursor.SeekBefore(inside, EntryTrailer.Newest);
        for (; cursor.IsValid && cursor.Trailer < trailer && cursor.Key.StartsWith(prefix); cursor.MovePrevious())
        {
            first = cursor.Key;
            trailer = cursor.Trailer;
        }

        return KeyGroup.Start(first, suffixBytes);
    }

    private static byte[]? FindEnd(MemtableCursor cursor, byte[] inside, ReadOnlySpan<byte> prefix, int suffixBytes)
    {
        cursor.Seek(inside, EntryTrailer.Newest);
        for (ulong trailer = 0; cursor.IsValid && cursor.Trailer > trailer && cursor.Key.StartsWith(prefix); cursor.MoveNext())
            trailer = cursor.Trailer;
        return cursor.IsValid ? KeyGroup.Start(cursor.Key, suffixBytes) : null;
    }

    /// <summary>Adjacent entries of the memtable, with the bounds of their sequence numbers.</summary>
    private readonly record struct Slice(byte[] Start, long Bytes, ulong Oldest, ulong Newest)
    {
        public ulong SpanWith(Slice other) => Math.Max(Newest, other.Newest) - Math.Min(Oldest, other.Oldest);
    }
}
