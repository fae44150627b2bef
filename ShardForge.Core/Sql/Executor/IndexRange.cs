using System.Buffers;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows.Encodings;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Executor;

/// <summary>An equality condition on an index column, with one value, a list of values or an array.</summary>
/// <remarks>If <paramref name="ArrayOfValues"/> is not null, its elements count in addition to <paramref name="Values"/>.</remarks>
internal sealed record KeyCondition(IReadOnlyList<BoundExpression> Values, BoundExpression? ArrayOfValues)
{
    /// <summary>The condition IS NULL. Even a unique index may have many matching entries.</summary>
    public static KeyCondition Null { get; } = new([], null) { IsNull = true };

    public bool IsNull { get; private init; }

    /// <summary>Stands for the first column of a skip scan, whose values are read from the index.</summary>
    public static KeyCondition Skipped { get; } = new([], null);

    /// <summary>
    /// Whether each value goes only with the value at the same position of the previous column, as in <c>(a, b) in ((1, 2), (3, 4))</c>.
    /// </summary>
    public bool IsPaired { get; init; }

    /// <summary>Returns the values to look up. Except for IS NULL, NULLs are dropped, because they equal nothing.</summary>
    public List<SqlValue> Evaluate(SqlValue[] seed, StatementRun run)
    {
        if (IsNull)
            return [SqlValue.Null];
        List<SqlValue> found = new(Values.Count);
        foreach (BoundExpression value in Values)
            found.Add(value.Evaluate(seed, run));
        if (ArrayOfValues?.Evaluate(seed, run) is { IsNull: false } array)
            found.AddRange(array.Array.Elements);
        found.RemoveAll(static value => value.IsNull);
        return found;
    }
}

/// <summary>A lower or upper bound on the first index column that has no <see cref="KeyCondition"/>.</summary>
internal sealed record KeyBound(BoundExpression Value, bool IsInclusive);

/// <summary>The keys with given values in the next columns, and with optional bounds on the column after those.</summary>
internal sealed record KeySpan(BoundExpression[] Equal, KeyBound? Low, KeyBound? High)
{
    public IEnumerable<BoundExpression?> Reads => [.. Equal, Low?.Value, High?.Value];
}

/// <summary>
/// The part of an index that a scan reads. The conditions are evaluated on the scan's seed row, so a nested loop can supply outer values.
/// </summary>
internal sealed record IndexRange(TableIndex Index, IReadOnlyList<KeyCondition> Conditions, KeyBound? Low, KeyBound? High)
{
    [ThreadStatic]
    private static ArrayBufferWriter<byte>? s_prefix;

    /// <summary>Whether every index column has an equality condition, so that the scan looks up complete keys.</summary>
    public bool IsExact => Conditions.Count == Index.Columns.Count && !HasNull && !SkipsFirstColumn;

    public bool HasNull { get; } = Conditions.Any(static condition => condition.IsNull);

    /// <summary>Whether the column after the equalities must not be NULL. A bound implies that.</summary>
    public bool SkipsNulls { get; init; }

    public bool SkipsFirstColumn { get; } = Conditions.Count > 0 && ReferenceEquals(Conditions[0], KeyCondition.Skipped);

    /// <summary>
    /// Further limits on the columns after the equalities. The scan stays between the first and the last key of each list of spans. A
    /// second bound is one span, and <c>(a, b) &gt; (1, 2)</c> is two: <c>a = 1 and b &gt; 2</c>, and <c>a &gt; 1</c>.
    /// </summary>
    public IReadOnlyList<KeySpan[]> Limits { get; init; } = [];

    /// <summary>The values of all bounds.</summary>
    public IEnumerable<BoundExpression> Bounds => Limits.SelectMany(static spans => spans).SelectMany(static span => span.Reads)
        .Append(Low?.Value).Append(High?.Value).OfType<BoundExpression>();

    /// <summary>Whether each equality condition has exactly one value.</summary>
    public bool IsSingle
    {
        get
        {
            for (int i = 0; i < Conditions.Count; i++)
            {
                if (Conditions[i] is not { ArrayOfValues: null, Values.Count: 1 })
                    return false;
            }

            return true;
        }
    }

    /// <summary>
    /// Encodes the only key prefix of a range that <see cref="IsSingle"/>. The span is valid until this thread's next call.
    /// </summary>
    /// <returns>False if a value is NULL, so that no row matches.</returns>
    public bool TryEncodeSingle(KeyColumn[] columns, SqlValue[] seed, StatementRun run, out ReadOnlySpan<byte> prefix)
    {
        // Take the buffer out of the thread-local while it is in use, because a function in a condition may run its own query.
        ArrayBufferWriter<byte> key = s_prefix ?? new();
        s_prefix = null;
        key.ResetWrittenCount();
        int count = 0;
        for (; count < Conditions.Count && Conditions[count].Values[0].Evaluate(seed, run) is { IsNull: false } value; count++)
            KeyEncoding.Append(key, columns[count], value);
        prefix = (s_prefix = key).WrittenSpan;
        return count == Conditions.Count;
    }

    /// <summary>Encodes a key prefix for each distinct combination of the equality values, in index order.</summary>
    /// <remarks>For a skip scan, <paramref name="skipped"/> has the encoded values of the first column.</remarks>
    public List<byte[]> BuildPrefixes(TableStorage storage, SqlValue[] seed, StatementRun run, List<byte[]>? skipped = null)
    {
        KeyColumn[] columns = storage.KeyColumnsOf(Index);
        if (IsSingle)
            return TryEncodeSingle(columns, seed, run, out ReadOnlySpan<byte> only) ? [only.ToArray()] : [];
        List<byte[]> prefixes = [[]];
        for (int first = 0, end = 1; first < Conditions.Count; first = end++)
        {
            while (end < Conditions.Count && Conditions[end].IsPaired)
                end++;
            List<byte[]> parts = first == 0 && SkipsFirstColumn ? skipped! : EncodeValues(columns, first, end, seed, run);
            prefixes = first == 0 ? parts : [.. prefixes.SelectMany(_ => parts, static (prefix, part) => (byte[])[.. prefix, .. part])];
        }

        if (prefixes.Count < 2)
            return prefixes;
        prefixes.Sort(ByteOrder.Instance);
        return [.. prefixes.Where((prefix, i) => i == 0 || !prefix.AsSpan().SequenceEqual(prefixes[i - 1]))];
    }

    /// <summary>Encodes the values of one column, or the tuples of several paired columns.</summary>
    private List<byte[]> EncodeValues(KeyColumn[] columns, int first, int end, SqlValue[] seed, StatementRun run)
    {
        List<SqlValue>? values = end == first + 1 ? Conditions[first].Evaluate(seed, run) : null;
        ArrayBufferWriter<byte> key = new();
        List<byte[]> encoded = [];
        for (int i = 0; i < (values?.Count ?? Conditions[first].Values.Count); i++)
        {
            key.ResetWrittenCount();
            bool canMatch = true;
            for (int at = first; at < end; at++)
            {
                SqlValue value = values?[i] ?? Conditions[at].Values[i].Evaluate(seed, run);
                canMatch &= !value.IsNull || Conditions[at].IsNull;
                KeyEncoding.Append(key, columns[at], value);
            }

            if (canMatch)
                encoded.Add(key.WrittenSpan.ToArray());
        }

        return encoded;
    }

    /// <summary>Applies the bounds to a key prefix. Returns null if the range is empty, as when a bound is NULL.</summary>
    /// <remarks><paramref name="prefix"/> is copied before any bound is evaluated, so it may be the thread-local buffer.</remarks>
    public KeyRange? RangeOf(TableStorage storage, ReadOnlySpan<byte> prefix, SqlValue[] seed, StatementRun run)
    {
        KeyRange whole = storage.LayoutOf(Index).RangeOf(prefix);
        if (Low is null && High is null && !SkipsNulls)
            return whole;

        KeyRange? range = Bound(whole, ColumnAt(storage, Conditions.Count), Low, High, seed, run);
        for (int i = 0; i < Limits.Count && range is { } wide; i++)
        {
            range = Cover(Limits[i], storage, whole, seed, run) is { } limit
                ? Between(Later(wide.Start, limit.Start), Earlier(wide.End, limit.End)) : null;
        }

        return range;
    }

    // The entries of an index that is not unique end with the primary key.
    private KeyColumn ColumnAt(TableStorage storage, int position) => position < Index.Columns.Count
        ? storage.KeyColumnsOf(Index)[position] : storage.KeyColumnsOf(storage.Table.PrimaryKey)[position - Index.Columns.Count];

    /// <summary>Returns the smallest range that contains all the spans, or null if they are empty.</summary>
    private KeyRange? Cover(KeySpan[] spans, TableStorage storage, KeyRange whole, SqlValue[] seed, StatementRun run)
    {
        KeyRange? all = null;
        try
        {
            foreach (KeySpan span in spans)
            {
                if (RangeOf(span, storage, whole, seed, run) is { } part)
                    all = all is { } some ? Between(Earlier(some.Start, part.Start), Later(some.End, part.End)) : part;
            }

            return all;
        }
        catch (SqlException) when (spans.Length > 1)
        {
            // The OR stays in the filter, which raises the error if a row gets to that branch.
            return whole;
        }
    }

    private KeyRange? RangeOf(KeySpan span, TableStorage storage, KeyRange whole, SqlValue[] seed, StatementRun run)
    {
        int position = Conditions.Count;
        foreach (BoundExpression equal in span.Equal)
        {
            if (equal.Evaluate(seed, run) is not { IsNull: false } value)
                return null;
            whole = KeyRange.Prefix(Encode(whole.Start.Span, ColumnAt(storage, position++), value));
        }

        return (span.Low ?? span.High) is null ? whole : Bound(whole, ColumnAt(storage, position), span.Low, span.High, seed, run);
    }

    private static KeyRange? Bound(KeyRange whole, KeyColumn column, KeyBound? from, KeyBound? to, SqlValue[] seed, StatementRun run)
    {
        ReadOnlySpan<byte> head = whole.Start.Span;
        if (Encode(from, column, head, seed, run) is not { } low || Encode(to, column, head, seed, run) is not { } high)
            return null;

        // In a descending index the greater values come first.
        (KeyBound? first, byte[] firstKey, KeyBound? last, byte[] lastKey) =
            column.IsDescending ? (to, high, from, low) : (from, low, to, high);
        ReadOnlyMemory<byte> start = first is null ? StartWithoutNulls(column, whole)
            : first.IsInclusive ? firstKey : KeyRange.Prefix(firstKey).End;
        ReadOnlyMemory<byte> end = last is null ? EndWithoutNulls(column, whole)
            : last.IsInclusive ? KeyRange.Prefix(lastKey).End : lastKey;
        return Between(start, end);
    }

    private static KeyRange? Between(ReadOnlyMemory<byte> start, ReadOnlyMemory<byte> end) =>
        start.Span.SequenceCompareTo(end.Span) < 0 ? KeyRange.Between(start, end) : null;

    private static ReadOnlyMemory<byte> Earlier(ReadOnlyMemory<byte> left, ReadOnlyMemory<byte> right) =>
        left.Span.SequenceCompareTo(right.Span) <= 0 ? left : right;

    private static ReadOnlyMemory<byte> Later(ReadOnlyMemory<byte> left, ReadOnlyMemory<byte> right) =>
        left.Span.SequenceCompareTo(right.Span) >= 0 ? left : right;

    /// <summary>Returns the start of an open range without the leading NULLs, which satisfy no comparison.</summary>
    private static ReadOnlyMemory<byte> StartWithoutNulls(KeyColumn column, KeyRange whole) =>
        column.IsNullsFirst ? KeyRange.Prefix(Encode(whole.Start.Span, column, SqlValue.Null)).End : whole.Start;

    /// <summary>Returns the end of an open range without the trailing NULLs.</summary>
    private static ReadOnlyMemory<byte> EndWithoutNulls(KeyColumn column, KeyRange whole) =>
        column.IsNullsFirst ? whole.End : Encode(whole.Start.Span, column, SqlValue.Null);

    private static byte[]? Encode(KeyBound? bound, KeyColumn column, ReadOnlySpan<byte> head, SqlValue[] seed, StatementRun run) =>
        bound is null ? [] : bound.Value.Evaluate(seed, run) is { IsNull: false } value ? Encode(head, column, value) : null;

    private static byte[] Encode(ReadOnlySpan<byte> head, KeyColumn column, SqlValue value)
    {
        ArrayBufferWriter<byte> key = new(head.Length + 16);
        key.Write(head);
        KeyEncoding.Append(key, column, value);
        return key.WrittenSpan.ToArray();
    }
}
