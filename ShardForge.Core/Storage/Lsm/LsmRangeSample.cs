using ShardForge.Storage.Lsm.Manifest;
using ShardForge.Storage.Lsm.Memtables;
using ShardForge.Storage.Lsm.Reads;
using ShardForge.Storage.Lsm.Table;

namespace ShardForge.Storage.Lsm;

/// <summary>Draws cells for <see cref="IRangeSampler"/> from the memtables and the indexes of the SSTables. It reads no block.</summary>
/// <remarks><code>
/// memtable       |              |
/// SSTable     |     |     |     |     |          the ends of its blocks
/// cells     |-|--|--|-----|-----||----|-->       each bound begins a cell, which the next bound of any source ends
/// </code>
/// Equal bounds are ordered by their source, so all but one of their cells are empty, and every key is in exactly one cell.
/// </remarks>
internal static class LsmRangeSample
{
    public static (long CellCount, List<(byte[] Start, byte[]? End)> Drawn) Of(
        LsmContents contents, IReadOnlyList<byte[]> prefixes, int blockBytes, int count, Random random)
    {
        using ReadState state = contents.AcquireState();
        List<Bounds> sources = [Listed([[]])];
        foreach (byte[] prefix in prefixes)
        {
            ReadOnlySpan<byte> end = KeyRange.Prefix(prefix).End.Span;
            foreach (Memtable memtable in state.Memtables)
                sources.Add(OfMemtable(memtable, prefix, blockBytes));
            foreach (TableFile table in state.Version.Levels.SelectMany(static level => level))
            {
                if (prefix.AsSpan().SequenceCompareTo(table.End) < 0 && end.SequenceCompareTo(table.Smallest) > 0)
                    sources.Add(OfTable(table.Reader, prefix, end));
            }
        }

        sources.RemoveAll(static each => each.Count == 0);
        long cellCount = sources.Sum(static each => (long)each.Count), passed = 0;
        List<(byte[] Start, byte[]? End)> drawn = new(count);
        int source = 0;

        // In their order, neighbouring draws share a part of an index.
        foreach (long cell in Enumerable.Range(0, count).Select(_ => (long)(random.NextDouble() * cellCount)).Order())
        {
            for (; cell >= passed + sources[source].Count; source++)
                passed += sources[source].Count;
            byte[] start = sources[source].At((int)(cell - passed));
            IEnumerable<byte[]> next = sources.Select((each, i) => each.FindNext(start, mayBeEqual: i > source)).OfType<byte[]>();
            drawn.Add((start, next.Min(ByteOrder.Instance)));
        }

        return (cellCount, drawn);
    }

    private static Bounds OfMemtable(Memtable memtable, byte[] prefix, int blockBytes)
    {
        List<byte[]> bounds = [];
        using MemtableCursor cursor = memtable.NewCursor();
        cursor.Seek(prefix, EntryTrailer.Newest);
        for (long bytes = 0; cursor.IsValid && cursor.Key.StartsWith(prefix); cursor.MoveNext())
        {
            if ((bytes += cursor.Key.Length + cursor.Value.Length) < blockBytes
                || (bounds.Count > 0 && cursor.Key[prefix.Length..].SequenceEqual(bounds[^1])))
            {
                continue;
            }

            bounds.Add(cursor.Key[prefix.Length..].ToArray());
            bytes = 0;
        }

        return Listed(bounds);
    }

    private static Bounds Listed(List<byte[]> bounds) =>
        new(bounds.Count, at => bounds[at], key => bounds.BinarySearch(key, ByteOrder.Instance) is var at && at < 0 ? ~at : at);

    // The separators between two keys with the prefix have it too.
    private static Bounds OfTable(TableReader reader, byte[] prefix, ReadOnlySpan<byte> end)
    {
        int first = reader.FindBlock(prefix, EntryTrailer.Newest);
        return new(reader.FindBlock(end, EntryTrailer.Newest) - first, at => reader.SeparatorOf(first + at)[prefix.Length..].ToArray(),
            key => reader.FindBlock([.. prefix, .. key], EntryTrailer.Newest) - first);
    }

    /// <summary>The ascending bounds of one source. <paramref name="find"/> returns the index of the first at or after a key.</summary>
    private sealed class Bounds(int count, Func<int, byte[]> at, Func<byte[], int> find)
    {
        private byte[]? _first, _last;

        public int Count => count;

        public byte[] At(int index) => at(index);

        public byte[]? FindNext(byte[] key, bool mayBeEqual)
        {
            if (ByteOrder.Instance.Compare(key, _first ??= at(0)) < 0)
                return _first;
            if (ByteOrder.Instance.Compare(key, _last ??= at(count - 1)) > 0)
                return null;
            for (int index = find(key); index < count; index++)
            {
                if (at(index) is var bound && (mayBeEqual || !bound.AsSpan().SequenceEqual(key)))
                    return bound;
            }

            return null;
        }
    }
}
