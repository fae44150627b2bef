using ShardForge.Storage.Lsm.Manifest;
using ShardForge.Storage.Lsm.Memtables;
using ShardForge.Storage.Lsm.Reads;
using ShardForge.Storage.Lsm.Table;

namespace ShardForge.Storage.Lsm;

/// <summary>Estimates the size of a key range from the memtables and the indexes of the SSTables.</summary>
/// <remarks>It reads at most three blocks of each SSTable at an edge of the range, and none of the SSTables in between.</remarks>
internal static class LsmRangeEstimate
{
    public static RangeEstimate Of(LsmContents contents, KeyRange range)
    {
        ReadOnlySpan<byte> start = range.Start.Span, end = range.End.Span;
        using ReadState state = contents.AcquireState();
        RangeEstimate sum = default;
        foreach (Memtable memtable in state.Memtables)
        {
            using MemtableCursor cursor = memtable.NewCursor();
            sum += Count(cursor, start, end);
        }

        foreach (TableFile table in state.Version.Levels.SelectMany(static level => level))
        {
            if (start.SequenceCompareTo(table.Smallest) <= 0 && end.SequenceCompareTo(table.End) >= 0)
                sum += new RangeEstimate(table.Bytes, table.Summary.Entries - table.Summary.Deletes, EntriesRead: 0);
            else if (start.SequenceCompareTo(table.End) < 0 && end.SequenceCompareTo(table.Smallest) > 0)
                sum += OfPart(table, start, end);
        }

        return sum;
    }

    private static RangeEstimate Count(EntryCursor cursor, ReadOnlySpan<byte> start, ReadOnlySpan<byte> end)
    {
        RangeEstimate sum = default;
        for (cursor.Seek(start, EntryTrailer.Newest); cursor.IsValid && cursor.Key.SequenceCompareTo(end) < 0; cursor.MoveNext())
        {
            bool isPut = EntryTrailer.Kind(cursor.Trailer) == EntryKind.Put;
            sum += new RangeEstimate(cursor.Key.Length + cursor.Value.Length, isPut ? 1 : 0, EntriesRead: 1);
        }

        return sum;
    }

    private static RangeEstimate OfPart(TableFile table, ReadOnlySpan<byte> start, ReadOnlySpan<byte> end)
    {
        TableReader reader = table.Reader;
        int first = reader.FindBlock(start, EntryTrailer.Newest), last = reader.FindBlock(end, EntryTrailer.Newest);
        if (table.Stub is not null)
        {
            // An estimate is not worth a request to the object store. A range within one block counts as half of it.
            double share = Math.Max(0.5, last - first) / Math.Max(1, reader.BlockCount);
            return new RangeEstimate((long)(share * table.Bytes), (long)Math.Ceiling(share * table.Summary.Entries), EntriesRead: 0);
        }

        using LevelCursor cursor = new(new TableRun([table]), fillCache: false);
        if (last - first < 2)
            return Count(cursor, start, end);

        // The first and the last block are shared with other keys. The second block stands for all the blocks between them.
        long inFirst = 0, inSecond = 0;
        for (cursor.Seek(start, EntryTrailer.Newest); cursor.IsValid && !reader.EndsBefore(first + 1, cursor.Key); cursor.MoveNext())
        {
            if (reader.EndsBefore(first, cursor.Key))
                inSecond++;
            else
                inFirst++;
        }

        long entries = inFirst + (inSecond * (last - first - 1)) + (last < reader.BlockCount ? inSecond / 2 : 0);
        return new RangeEstimate(reader.OffsetOf(last) - reader.OffsetOf(first), entries, inFirst + inSecond);
    }
}
