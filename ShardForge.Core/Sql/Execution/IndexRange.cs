using System.Buffers;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Encodings;
using ShardForge.Sql.Plan.Expressions;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Execution;

/// <summary>What a column of an index must be equal to: one value, several, or those of an array.</summary>
/// <remarks><paramref name="ArrayOfValues"/>: null: <paramref name="Values"/> are all.</remarks>
internal sealed record KeyCondition(IReadOnlyList<BoundExpression> Values, BoundExpression? ArrayOfValues)
{
    /// <summary>IS NULL. Even a unique index may have many such entries.</summary>
    public static KeyCondition Null { get; } = new([], null) { IsNull = true };

    public bool IsNull { get; private init; }

    /// <summary>NULL is equal to nothing.</summary>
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

/// <summary>One side of a range of the first column that has no <see cref="KeyCondition"/>.</summary>
internal sealed record KeyBound(BoundExpression Value, bool IsInclusive);

/// <summary>Which part of an index a scan reads. Conditions are computed from the row that the scan is given, so a join looks up with
/// them.</summary>
internal sealed record IndexRange(TableIndex Index, IReadOnlyList<KeyCondition> Conditions, KeyBound? Low, KeyBound? High)
{
    [ThreadStatic]
    private static ArrayBufferWriter<byte>? s_prefix;

    /// <summary>Every column is given: no range is left, but keys.</summary>
    public bool IsExact => Conditions.Count == Index.Columns.Count && !HasNull;

    public bool HasNull { get; } = Conditions.Any(static condition => condition.IsNull);

    /// <summary>Each condition has one value.</summary>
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

    /// <summary>The one prefix of a range that <see cref="IsSingle"/>; it lives until the thread's next call.</summary>
    /// <returns>False: a value is NULL, which is equal to nothing.</returns>
    public bool TryEncodeSingle(KeyColumn[] columns, SqlValue[] seed, StatementRun run, out ReadOnlySpan<byte> prefix)
    {
        // Taken away while it is in use: a function in a condition may run a query of its own.
        ArrayBufferWriter<byte> key = s_prefix ?? new();
        s_prefix = null;
        key.ResetWrittenCount();
        int count = 0;
        for (; count < Conditions.Count && Conditions[count].Values[0].Evaluate(seed, run) is { IsNull: false } value; count++)
            KeyEncoding.Append(key, columns[count], value);
        prefix = (s_prefix = key).WrittenSpan;
        return count == Conditions.Count;
    }

    /// <summary>The encoded columns that have conditions, in the order of the index, each combination once.</summary>
    public List<byte[]> BuildPrefixes(TableStorage storage, SqlValue[] seed, StatementRun run)
    {
        KeyColumn[] columns = storage.KeyColumnsOf(Index);
        if (IsSingle)
            return TryEncodeSingle(columns, seed, run, out ReadOnlySpan<byte> only) ? [only.ToArray()] : [];
        List<byte[]> prefixes = [[]];
        for (int i = 0; i < Conditions.Count; i++)
        {
            List<SqlValue> values = Conditions[i].Evaluate(seed, run);
            List<byte[]> longer = new(prefixes.Count * values.Count);
            foreach (byte[] prefix in prefixes)
            {
                foreach (SqlValue value in values)
                {
                    ArrayBufferWriter<byte> key = new(prefix.Length + 16);
                    key.Write(prefix);
                    KeyEncoding.Append(key, columns[i], value);
                    longer.Add(key.WrittenSpan.ToArray());
                }
            }

            prefixes = longer;
        }

        if (prefixes.Count < 2)
            return prefixes;
        prefixes.Sort(ByteOrder.Instance);
        return [.. prefixes.Where((prefix, i) => i == 0 || !prefix.AsSpan().SequenceEqual(prefixes[i - 1]))];
    }

    /// <returns>Null: a bound is NULL, so nothing is within.</returns>
    /// <remarks><paramref name="prefix"/>: used before anything is evaluated.</remarks>
    public KeyRange? RangeOf(TableStorage storage, ReadOnlySpan<byte> prefix, SqlValue[] seed, StatementRun run)
    {
        KeyRange whole = storage.LayoutOf(Index).RangeOf(prefix);
        if (Low is null && High is null)
            return whole;

        ReadOnlySpan<byte> head = whole.Start.Span;
        KeyColumn column = storage.KeyColumnsOf(Index)[Conditions.Count];
        if (Encode(Low, column, head, seed, run) is not { } low || Encode(High, column, head, seed, run) is not { } high)
            return null;

        // In a descending index the greater values come first.
        (KeyBound? first, byte[] firstKey, KeyBound? last, byte[] lastKey) =
            column.IsDescending ? (High, high, Low, low) : (Low, low, High, high);
        ReadOnlyMemory<byte> start = first is null ? whole.Start
            : first.IsInclusive ? firstKey : KeyRange.Prefix(firstKey).End;
        ReadOnlyMemory<byte> end = last is null ? EndWithoutNulls(column, whole)
            : last.IsInclusive ? KeyRange.Prefix(lastKey).End : lastKey;
        return start.Span.SequenceCompareTo(end.Span) < 0 ? KeyRange.Between(start, end) : null;
    }

    /// <summary>A comparison is never true for NULL; where they are first, the filter leaves them out.</summary>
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
