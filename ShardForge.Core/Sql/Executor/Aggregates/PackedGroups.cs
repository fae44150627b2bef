using ShardForge.Sql.Types;

namespace ShardForge.Sql.Executor.Aggregates;

/// <summary>A chained hash table of groups without an object for each group. NULL keys are equal to each other. Not thread-safe.</summary>
/// <remarks>
/// A small cache in front of the table finds most groups without hashing a text: those of a key with few values, which a scan decodes to
/// the same strings, and those of rows that follow each other.
/// </remarks>
internal sealed class PackedGroups(GroupLayout layout)
{
    private const int LinkBytes = 24, FirstCount = 4, RecentCount = 256;

    private readonly ValueRows _groups = new(layout.Width);
    private readonly SqlValue[] _key = new SqlValue[layout.Keys.Length];
    private (int Hash, int Next)[] _links = new (int, int)[FirstCount];
    private int[] _buckets = new int[FirstCount];       // group number + 1, like Next and _recent; zero ends a chain
    private int[]? _recent;
    private int _hash, _foundCount;

    public int Count => _groups.Count;

    /// <summary>The size of the groups as they were after their first rows.</summary>
    public long Bytes { get; private set; }

    /// <summary>A group, by its order of arrival. It is valid until the next group is added.</summary>
    public Span<SqlValue> this[int number] => _groups[number];

    /// <summary>Returns the group of a row, or an empty span.</summary>
    public Span<SqlValue> Find(SqlValue[] row, StatementRun run)
    {
        SqlValue[] key = _key;
        int place = 0;
        for (int i = 0; i < key.Length; i++)
        {
            SqlValue value = layout.Keys[i].Evaluate(row, run);
            value.CopyTo(ref key[i]);
            place = (place * 31) + (value.Reference is string { Length: > 0 } text ? ValueRows.PlaceOf(text) : (int)value.Integer);
        }

        place &= RecentCount - 1;
        if (_recent?[place] is > 0 and int recent && _groups[recent - 1] is var known && AreIdentical(known, key))
            return known;
        int number = NumberOf(key);
        if (number < 0)
            return [];
        if (_recent is null && ++_foundCount == RecentCount)
            _recent = new int[RecentCount];
        _recent?[place] = number + 1;
        return _groups[number];
    }

    /// <summary>Returns the group with the same key as a group of another table, or an empty span.</summary>
    public Span<SqlValue> Find(ReadOnlySpan<SqlValue> other) => NumberOf(other) is >= 0 and int number ? _groups[number] : [];

    /// <summary>Fills an empty group for the row that was last not found.</summary>
    public void Begin(Span<SqlValue> group, SqlValue[] row) => layout.Begin(group, _key, row);

    /// <summary>Adds the group of the row that was last not found. See <see cref="GroupLayout.AddOrMerge"/> for the width.</summary>
    public void Add(SqlValue[] row, int width, StatementRun run)
    {
        Span<SqlValue> group = Append();
        Begin(group, row);
        layout.AddOrMerge(group, row, width, run);
        Bytes += LinkBytes + _groups.CountBytes(group);
    }

    /// <summary>Adds a copy of the group that was last not found.</summary>
    public void AddCopy(ReadOnlySpan<SqlValue> other)
    {
        Span<SqlValue> group = Append();
        for (int i = 0; i < group.Length; i++)
            group[i] = other[i];
        Bytes += LinkBytes + _groups.CountBytes(group);
    }

    private int NumberOf(ReadOnlySpan<SqlValue> key)
    {
        _hash = KeyHash.Of(layout.Formats, key);
        int next = _buckets[_hash & (_buckets.Length - 1)];
        while (next != 0 && !(_links[next - 1].Hash == _hash && KeyHash.AreEqual(layout.Formats, _groups[next - 1], key)))
            next = _links[next - 1].Next;
        return next - 1;
    }

    private Span<SqlValue> Append()
    {
        if (Count == _links.Length)
        {
            Array.Resize(ref _links, checked(2 * Count));
            _buckets = new int[checked(4 * Count)];
            for (int i = 0; i < Count; i++)
                Link(i);
        }

        _links[Count].Hash = _hash;
        Link(Count);
        return _groups.Add();
    }

    private void Link(int number)
    {
        ref int bucket = ref _buckets[_links[number].Hash & (_buckets.Length - 1)];
        (_links[number].Next, bucket) = (bucket, number + 1);
    }

    private static bool AreIdentical(ReadOnlySpan<SqlValue> group, SqlValue[] key)
    {
        for (int i = 0; i < key.Length; i++)
        {
            if (!group[i].IsIdentical(key[i]))
                return false;
        }

        return true;
    }
}
