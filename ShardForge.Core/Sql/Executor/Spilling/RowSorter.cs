using System.Runtime.ExceptionServices;
using System.Runtime.InteropServices;
using ShardForge.Sql.Binder.Aggregates;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Executor.Spilling;

/// <summary>A stable, cancellable in-memory sort.</summary>
/// <remarks>
/// Rows are first sorted by the <see cref="SortPrefix"/> of their first key, without touching the rows. Each group with equal prefixes is
/// then sorted again: by the next key if this key is equal, by a later part of a text, or else by full comparisons.
/// <paramref name="places"/> gives the position of each key in a row.
/// </remarks>
internal sealed class RowSorter(SortKey[] keys, Index[] places, CancellationToken cancellationToken)
{
    private const int ComparedRowsMax = 8, CountedRowsMin = 512, PartsOfKeyMax = 8;

    private SqlValue[][] _rows = [];
    private Item[] _spare = [];

    /// <summary>Sorts the list in place. Rows that are already sorted cost one pass.</summary>
    public void Sort(List<SqlValue[]> rows)
    {
        int ordered = 1;
        while (ordered < rows.Count && Compare(rows[ordered - 1], rows[ordered]) <= 0)
            ordered++;
        if (ordered >= rows.Count)
            return;
        _rows = [.. rows];
        Item[] items = new Item[rows.Count];
        for (int i = 0; i < items.Length; i++)
            items[i].Number = i;
        Sort(items, key: 0, part: 0);
        for (int i = 0; i < items.Length; i++)
            rows[i] = _rows[items[i].Number];
        (_rows, _spare) = ([], []);
    }

    public int Compare(SqlValue[] left, SqlValue[] right, int firstKey = 0)
    {
        cancellationToken.ThrowIfCancellationRequested();
        int order = 0;
        for (int i = firstKey; order == 0 && i < keys.Length; i++)
            order = keys[i].Compare(left[places[i]], right[places[i]]);
        return order;
    }

    // On entry the items are in their original order, and equal in all earlier keys.
    private void Sort(Span<Item> items, int key, int part)
    {
        StackGuard.Check();
        ulong differing = 0;
        while (items.Length > ComparedRowsMax && part < PartsOfKeyMax && (differing = SetPrefixes(items, key)) == 0 && AreEqual(items, key))
        {
            (key, part) = (key + 1, 0);
            if (key == keys.Length)
                return;
        }

        if (differing == 0)
        {
            SortByComparing(items, key);
            return;
        }

        if (items.Length < CountedRowsMin)
            items.Sort();
        else
            SortByCounting(items, differing);
        for (int from = 0, end = 1; from < items.Length; from = end++)
        {
            while (end < items.Length && items[end].Prefix == items[from].Prefix)
                end++;
            if (end - from > 1)
                Sort(items[from..end], key, part + 1);
        }
    }

    private SqlValue ValueOf(Item item, int key)
    {
        cancellationToken.ThrowIfCancellationRequested();
        return _rows[item.Number][places[key]];
    }

    /// <summary>Computes the items' prefixes for a key, and returns a mask of the bits in which they differ.</summary>
    private ulong SetPrefixes(Span<Item> items, int key)
    {
        SortPrefix prefixes = new(keys[key]);
        for (int i = 0; i < items.Length && prefixes.MaySkip; i++)
            prefixes.Notice(ValueOf(items[i], key));
        ulong differing = 0;
        foreach (ref Item item in items)
        {
            item.Prefix = prefixes.Of(ValueOf(item, key));
            differing |= item.Prefix ^ items[0].Prefix;
        }

        return differing;
    }

    private bool AreEqual(Span<Item> items, int key)
    {
        SqlValue first = ValueOf(items[0], key);
        foreach (Item item in items)
        {
            if (ValueOf(item, key) is var value && !value.IsIdentical(first) && keys[key].Compare(value, first) != 0)
                return false;
        }

        return true;
    }

    // A radix sort, least significant byte first.
    private void SortByCounting(Span<Item> items, ulong differing)
    {
        if (_spare.Length < items.Length)
            _spare = new Item[items.Length];
        Span<Item> from = items, to = _spare.AsSpan(0, items.Length);
        Span<int> starts = stackalloc int[byte.MaxValue + 2];
        for (int shift = 0; shift < 64; shift += 8)
        {
            if ((byte)(differing >> shift) == 0)
                continue;
            cancellationToken.ThrowIfCancellationRequested();
            starts.Clear();
            foreach (Item item in from)
                starts[1 + (byte)(item.Prefix >> shift)]++;
            for (int digit = 1; digit < starts.Length; digit++)
                starts[digit] += starts[digit - 1];
            foreach (Item item in from)
                to[starts[(byte)(item.Prefix >> shift)]++] = item;
            Span<Item> sorted = to;
            to = from;
            from = sorted;
        }

        from.CopyTo(items);
    }

    private void SortByComparing(Span<Item> items, int key)
    {
        try
        {
            items.Sort((left, right) =>
                Compare(_rows[left.Number], _rows[right.Number], key) is not 0 and int order ? order : left.Number - right.Number);
        }
        catch (InvalidOperationException wrapped) when (wrapped.InnerException is { } cause)
        {
            ExceptionDispatchInfo.Throw(cause);
        }
    }

    [StructLayout(LayoutKind.Auto)]
    private record struct Item(ulong Prefix, int Number) : IComparable<Item>
    {
        public readonly int CompareTo(Item other) => Prefix != other.Prefix ? Prefix.CompareTo(other.Prefix) : Number - other.Number;
    }
}
