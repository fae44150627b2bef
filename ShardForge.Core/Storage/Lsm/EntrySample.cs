using ShardForge.Storage.Lsm.Manifest;
using ShardForge.Storage.Lsm.Memtables;
using ShardForge.Storage.Lsm.Reads;
using ShardForge.Storage.Lsm.Table;

namespace ShardForge.Storage.Lsm;

/// <summary>Receives a sampled entry, and the stored bytes that it stands for. The spans are valid only during the call.</summary>
internal delegate void SampledEntry(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, long bytes);

/// <summary>Samples the values of a whole engine by their size. It reads a fixed number of blocks, however large the engine is.</summary>
internal static class EntrySample
{
    // The multiples of this number spread evenly and never repeat, so the sample cannot fall into step with a pattern of the keys.
    private const double GoldenRatio = 0.618_033_988_75;

    /// <summary>Visits the memtables, and one block in each of a number of equal parts of the SSTables. Blocks on disk I/O.</summary>
    public static void Take(LsmContents contents, int blocksMax, SampledEntry visit, Action throwIfStopped)
    {
        using ReadState state = contents.AcquireState();
        foreach (Memtable memtable in state.Memtables)
        {
            using MemtableCursor cursor = memtable.NewCursor();
            for (cursor.SeekFirst(); cursor.IsValid; cursor.MoveNext())
            {
                if (EntryTrailer.Kind(cursor.Trailer) == EntryKind.Put)
                    visit(cursor.Key, cursor.Value, cursor.Key.Length + cursor.Value.Length);
            }
        }

        double stride = (double)state.Version.Bytes / blocksMax;
        long before = 0;
        int part = 0;
        foreach (TableFile table in state.Version.Levels.SelectMany(static level => level))
        {
            while (part < blocksMax && PointOf(part) < table.Bytes)
            {
                throwIfStopped();
                TableReader reader = table.Reader;
                double dataShare = (double)reader.OffsetOf(reader.BlockCount) / table.Bytes;
                int block = FindBlockAt(reader, PointOf(part) * dataShare);
                double end = block + 1 < reader.BlockCount ? reader.OffsetOf(block + 1) / dataShare : table.Bytes;
                int first = part++;
                while (part < blocksMax && PointOf(part) < end)
                    part++;
                if (reader.BlockCount > 0)
                    VisitBlock(table, block, (part - first) * stride, visit);
            }

            before += table.Bytes;
        }

        double PointOf(int index) => ((index + (index * GoldenRatio % 1)) * stride) - before;
    }

    private static int FindBlockAt(TableReader reader, double offset)
    {
        int low = 0;
        for (int high = reader.BlockCount; high - low > 1;)
        {
            int middle = (low + high) / 2;
            (low, high) = reader.OffsetOf(middle) <= offset ? (middle, high) : (low, middle);
        }

        return low;
    }

    private static void VisitBlock(TableFile table, int block, double bytes, SampledEntry visit)
    {
        TableReader reader = table.Reader;
        byte[] start = block == 0 ? [] : [.. reader.SeparatorOf(block - 1), 0];
        using LevelCursor cursor = new(new TableRun([table]), fillCache: false);
        List<(byte[] Key, byte[] Value, bool IsPut)> entries = [];
        for (cursor.Seek(start, EntryTrailer.Newest); cursor.IsValid; cursor.MoveNext())
        {
            entries.Add((cursor.Key.ToArray(), cursor.Value.ToArray(), EntryTrailer.Kind(cursor.Trailer) == EntryKind.Put));
            if (cursor.IsAtBlockEnd)
                break;
        }

        double scale = bytes / Math.Max(1, entries.Sum(static entry => (long)entry.Key.Length + entry.Value.Length));
        foreach ((byte[] key, byte[] value, _) in entries.Where(static entry => entry.IsPut))
            visit(key, value, (long)Math.Ceiling(scale * (key.Length + value.Length)));
    }
}
