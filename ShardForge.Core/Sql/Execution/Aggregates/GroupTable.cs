using System.Numerics;
using ShardForge.Sql.Plan.Expressions;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Formats;

namespace ShardForge.Sql.Execution.Aggregates;

/// <summary>Groups by their keys, in a chained hash table. NULLs are equal to each other. A search allocates nothing.</summary>
internal sealed class GroupTable(BoundExpression[] keys)
{
    // Up to so many groups, chains are kept to one entry at the price of more buckets.
    private const int SparseMax = 512;

    private readonly TypeFormat[] _formats = Array.ConvertAll(keys, static key => key.Type.Format);
    private Entry[] _entries = new Entry[4];
    private int[] _buckets = new int[32];        // entry numbers plus one, as in Entry.Next: zero ends a chain
    private int _hash;

    public int Count { get; private set; }

    /// <summary>Of the row that was searched for last.</summary>
    public SqlValue[] Key { get; } = new SqlValue[keys.Length];

    /// <summary>As they were added.</summary>
    public IEnumerable<GroupState> InOrder => _entries.Take(Count).Select(static entry => entry.Group);

    public GroupState? Find(SqlValue[] row, StatementRun run)
    {
        ulong hash = 0;
        for (int i = 0; i < keys.Length; i++)
        {
            SqlValue value = keys[i].Evaluate(row, run);
            value.CopyTo(ref Key[i]);
            hash = unchecked((BitOperations.RotateLeft(hash, 29) ^ (value.IsNull ? 1 : (uint)_formats[i].Hash(value))) * 0x9E37_79B9_7F4A_7C15);
        }

        _hash = (int)(hash >> 32);
        for (int next = _buckets[_hash & (_buckets.Length - 1)]; next != 0; next = _entries[next - 1].Next)
        {
            ref Entry entry = ref _entries[next - 1];
            if (entry.Hash == _hash && IsKey(entry.Key))
                return entry.Group;
        }

        return null;
    }

    /// <summary>Adds the group of <see cref="Key"/>.</summary>
    public GroupState Add(GroupState group)
    {
        if (Count == _entries.Length)
        {
            Array.Resize(ref _entries, 2 * Count);
            _buckets = new int[(Count < SparseMax ? 16 : 4) * Count];
            for (int i = 0; i < Count; i++)
                Link(i);
        }

        _entries[Count] = new Entry([.. Key], group, _hash, Next: 0);
        Link(Count++);
        return group;
    }

    private void Link(int number)
    {
        ref int bucket = ref _buckets[_entries[number].Hash & (_buckets.Length - 1)];
        (_entries[number].Next, bucket) = (bucket, number + 1);
    }

    private bool IsKey(SqlValue[] other)
    {
        for (int i = 0; i < other.Length; i++)
        {
            SqlValue left = Key[i], right = other[i];
            if (!left.IsIdentical(right) && (left.IsNull || right.IsNull || _formats[i].Compare(left, right) != 0))
                return false;
        }

        return true;
    }

    private record struct Entry(SqlValue[] Key, GroupState Group, int Hash, int Next);
}
