using System.Numerics;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Formats;

namespace ShardForge.Sql.Executor.Aggregates;

/// <summary>A chained hash table that numbers distinct keys in order of arrival. NULLs are equal to each other.</summary>
/// <remarks>All keys are stored in one array, so a lookup allocates nothing and the garbage collector sees no object per key.</remarks>
internal sealed class KeyTable(BoundExpression[] keys)
{
    // Up to SparseMax keys, extra buckets keep most chains at one entry.
    private const int SparseMax = 512, FirstCount = 2;

    private readonly TypeFormat[] _formats = Array.ConvertAll(keys, static key => key.Type.Format);
    private SqlValue[] _values = new SqlValue[FirstCount * keys.Length];
    private (int Hash, int Next)[] _links = new (int, int)[FirstCount];
    private int[] _buckets = new int[8 * FirstCount];       // key number + 1, like Next; zero ends a chain
    private int _hash;

    public int Count { get; private set; }

    /// <summary>The key of the last lookup.</summary>
    public SqlValue[] Key { get; } = new SqlValue[keys.Length];

    /// <summary>Evaluates the row's key and returns its number, or null if the key has not been added.</summary>
    public int? Find(SqlValue[] row, StatementRun run)
    {
        for (int i = 0; i < keys.Length; i++)
            keys[i].Evaluate(row, run).CopyTo(ref Key[i]);
        return FindKey();
    }

    /// <summary>Returns the number of the key in <see cref="Key"/>, or null if it has not been added.</summary>
    public int? FindKey()
    {
        SqlValue[] key = Key;
        ulong hash = 0;
        for (int i = 0; i < key.Length; i++)
        {
            uint part = key[i].IsNull ? 1 : (uint)_formats[i].Hash(key[i]);
            hash = unchecked((BitOperations.RotateLeft(hash, 29) ^ part) * 0x9E37_79B9_7F4A_7C15);
        }

        _hash = (int)(hash >> 32);
        for (int next = _buckets[_hash & (_buckets.Length - 1)]; next != 0; next = _links[next - 1].Next)
        {
            if (_links[next - 1].Hash == _hash && KeyHash.AreEqual(_formats, key, _values.AsSpan((next - 1) * keys.Length, keys.Length)))
                return next - 1;
        }

        return null;
    }

    /// <summary>Adds <see cref="Key"/> under the next number.</summary>
    public void Add()
    {
        if (Count == _links.Length)
        {
            Array.Resize(ref _links, 2 * Count);
            Array.Resize(ref _values, checked(2 * _values.Length));
            _buckets = new int[(Count < SparseMax ? 16 : 2) * Count];
            for (int i = 0; i < Count; i++)
                Link(i);
        }

        Key.CopyTo(_values.AsSpan(Count * keys.Length));
        _links[Count].Hash = _hash;
        Link(Count++);
    }

    private void Link(int number)
    {
        ref int bucket = ref _buckets[_links[number].Hash & (_buckets.Length - 1)];
        (_links[number].Next, bucket) = (bucket, number + 1);
    }
}
