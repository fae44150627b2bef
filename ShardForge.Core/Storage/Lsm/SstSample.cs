using ShardForge.Storage.Lsm.Manifest;
using ShardForge.Storage.Lsm.Reads;
using ShardForge.Storage.Lsm.Table;

namespace ShardForge.Storage.Lsm;

/// <summary>Tests an entry. The spans are valid only during the call.</summary>
internal delegate bool EntryTest(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value);

/// <summary>What a random sample has shown of one SSTable on the local disk.</summary>
/// <param name="Number">The SSTable's file number.</param>
/// <param name="Range">Its keys, with all their versions.</param>
/// <param name="Bytes">Its size.</param>
/// <param name="RangeBytes">The size of all SSTables that overlap the range, which a compaction of it would read.</param>
/// <param name="Share">The estimated share of its bytes that is in entries which pass the test.</param>
internal sealed record SstSample(ulong Number, KeyRange Range, long Bytes, long RangeBytes, double Share)
{
    /// <summary>Samples the newest SSTable whose number is at most the given one. Each sampled entry costs the read of a block.</summary>
    /// <returns>Null if there is no such SSTable.</returns>
    public static SstSample? Take(LsmContents contents, ulong numberMax, int count, Func<double> random, EntryTest test)
    {
        using ReadState state = contents.AcquireState();
        TableFile[] all = [.. state.Version.Levels.SelectMany(static level => level)];
        if (all.Where(each => each.Number <= numberMax && each.Stub is null).MaxBy(static each => each.Number) is not { } table)
            return null;
        TableReader reader = table.Reader;
        using LevelCursor cursor = new(new TableRun([table]), fillCache: false);
        int passed = 0;
        for (int i = 0, block = 0; i < count && reader.BlockCount > 0; i++)
        {
            double offset = (i + random()) / count * reader.OffsetOf(reader.BlockCount);
            while (block + 1 < reader.BlockCount && reader.OffsetOf(block + 1) <= offset)
                block++;
            MoveInto(cursor, reader, block, (long)(random() * MoveInto(cursor, reader, block, long.MaxValue)));
            passed += cursor.IsValid && EntryTrailer.Kind(cursor.Trailer) == EntryKind.Put && test(cursor.Key, cursor.Value) ? 1 : 0;
        }

        long rangeBytes = all.Where(each => each.OverlapsGroups(table.GroupStart, table.GroupEnd)).Sum(static each => each.Bytes);
        return new(table.Number, KeyRange.Between(table.GroupStart, table.GroupEnd), table.Bytes, rangeBytes, (double)passed / count);
    }

    // Moves to the entry at a position among the uncompressed bytes of a block, or to its last. Returns the bytes up to there.
    private static long MoveInto(LevelCursor cursor, TableReader reader, int block, long position)
    {
        long bytes = 0;
        cursor.Seek(block == 0 ? [] : [.. reader.SeparatorOf(block - 1), 0], EntryTrailer.Newest);
        while (cursor.IsValid && (bytes += cursor.Key.Length + cursor.Value.Length) <= position && !cursor.IsAtBlockEnd)
            cursor.MoveNext();
        return bytes;
    }
}
