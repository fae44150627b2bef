using System.Numerics;
using System.Runtime.CompilerServices;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Executor.Pushdown;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Formats;

namespace ShardForge.Sql.Executor.Joins;

/// <summary>The hash table of a join. Rows with the same key are found in insertion order.</summary>
/// <remarks><code>
/// entry   | keys | the side's own values | hash, number |
/// </code>
/// In memory the table is chained, and any number of threads may read it. If the entries exceed <c>work_mem</c>, they all spill to a
/// <see cref="HashOrderedFile"/>, which allows one reader at a time.
/// </remarks>
internal sealed class JoinTable : IDisposable
{
    // Up to this many entries, extra buckets save most probes a step along a chain, which the CPU would mispredict.
    private const int SparseMax = 65_536;

    private readonly TypeFormat[] _formats;
    private readonly int[] _places;
    private readonly StatementMemory.Share _memory;
    private List<SqlValue[]> _entries = [];
    private HashOrderedFile? _file;

    // The hash chains store entry numbers plus one, so that zero can end a chain.
    private int[] _buckets = [];
    private (int Hash, int Next, SqlValue[] Entry)[] _links = [];

    private JoinTable(JoinSide side, StatementRun run)
    {
        _formats = Array.ConvertAll(side.Keys, static key => key.Type.Format);
        _places = side.Slots;
        _memory = run.Memory.Open();
    }

    public int Count { get; private set; }

    public bool IsInMemory => _file is null;

    /// <summary>Whether some row had a NULL in its key. No probe matches such a row.</summary>
    public bool HasNullKey { get; private set; }

    public IEnumerable<SqlValue[]> Entries => _file?.ReadAll() ?? _entries;

    /// <summary>An upper bound on the matches of one probe, valid while the table is in memory.</summary>
    public int MatchesMax { get; private set; } = 1;

    /// <summary>Reads one side of a join into a new hash table.</summary>
    /// <remarks>
    /// With <paramref name="keepsNullKeys"/>, rows with NULL keys are kept in <see cref="Entries"/> although they match nothing. With
    /// <paramref name="keepsOrder"/>, rows are inserted in the input's normal order.
    /// </remarks>
    public static async ValueTask<JoinTable> BuildAsync(
        JoinSide side, bool keepsNullKeys, bool keepsOrder, StatementRun run, SqlValue[] seed)
    {
        JoinTable table = new(side, run);
        try
        {
            EntryStage stage = new(side.Keys, side.Slots);
            await foreach (List<SqlValue[]> entries in (keepsOrder || !side.IsStable ? stage.ApplyAsync(side.Node.ReadAsync(run, seed), run)
                : side.Node.ReadThroughAsync(stage, run, seed)).ConfigureAwait(false))
            {
                foreach (SqlValue[] entry in entries)
                    table.Add(entry, keepsNullKeys, run);
            }

            table.Seal();
            return table;
        }
        catch
        {
            table.Dispose();
            throw;
        }
    }

    /// <summary>Evaluates a row's join key. Returns false if any part of the key is NULL.</summary>
    public static bool TryEvaluate(BoundExpression[] keys, SqlValue[] row, StatementRun run, Span<SqlValue> key)
    {
        bool isComplete = true;
        for (int i = 0; i < keys.Length; i++)
        {
            keys[i].Evaluate(row, run).CopyTo(ref key[i]);
            isComplete &= !key[i].IsNull;
        }

        return isComplete;
    }

    private void Add(SqlValue[] entry, bool keepsNullKeys, StatementRun run)
    {
        if (entry[^1].IsNull)
        {
            HasNullKey = true;
            if (!keepsNullKeys)
                return;
        }

        if (Count == int.MaxValue)
            throw new SqlException(SqlState.LimitExceeded, $"a join cannot hash more than {int.MaxValue:N0} rows");
        entry[^1] = SqlValue.From(((long)Hash(entry) << 32) | (uint)Count++);
        if (_file is not null)
        {
            _file.Add(entry);
            return;
        }

        _entries.Add(entry);
        _memory.Add(entry);
        if (!_memory.IsFull)
            return;
        _memory.Clear();
        _file = new HashOrderedFile(run, entry.Length);
        _entries.ForEach(_file.Add);
        _entries = [];
    }

    private void Seal()
    {
        _file?.Seal();
        _buckets = new int[BitOperations.RoundUpToPowerOf2((uint)_entries.Count + 1) * (_entries.Count < SparseMax ? 4 : 1)];
        _links = new (int, int, SqlValue[])[_entries.Count];
        int[] counts = new int[_entries.Count];     // the entries with the same hash, from each entry on
        for (int i = _entries.Count - 1; i >= 0; i--)
        {
            int hash = HashOf(_entries[i]);
            ref int bucket = ref _buckets[hash & (_buckets.Length - 1)];
            _links[i] = (hash, bucket, _entries[i]);
            MatchesMax = Math.Max(MatchesMax, counts[i] = 1 + (FindHash(bucket, hash) is > 0 and int same ? counts[same - 1] : 0));
            bucket = i + 1;
        }
    }

    private int FindHash(int next, int hash)
    {
        while (next != 0 && _links[next - 1].Hash != hash)
            next = _links[next - 1].Next;
        return next;
    }

    public static int HashOf(SqlValue[] entry) => (int)(entry[^1].Integer >> 32);

    /// <summary>Returns an entry's zero-based insertion number, which is less than <see cref="Count"/>.</summary>
    public static int NumberOf(SqlValue[] entry) => (int)entry[^1].Integer;

    public int Hash(ReadOnlySpan<SqlValue> key)
    {
        ulong hash = 0;
        for (int i = 0; i < _formats.Length; i++)
            hash = (BitOperations.RotateLeft(hash, 29) ^ (key[i].IsNull ? 0 : (uint)_formats[i].Hash(key[i]))) * 0x9E37_79B9_7F4A_7C15;
        return (int)(hash >> 32);
    }

    /// <summary>
    /// Returns the entries with a key. <paramref name="key"/> must contain no NULL, and must not change while the matches are read.
    /// </summary>
    public Matches Find(SqlValue[] key) => new(this, key);

    /// <summary>Copies an entry's values into their slots of a row.</summary>
    public void CopyTo(SqlValue[] entry, SqlValue[] row)
    {
        for (int i = 0; i < _places.Length; i++)
            entry[_formats.Length + i].CopyTo(ref row[_places[i]]);
    }

    private bool HasKey(SqlValue[] entry, SqlValue[] key)
    {
        for (int i = 0; i < _formats.Length; i++)
        {
            if (entry[i].IsNull || (!entry[i].IsIdentical(key[i]) && _formats[i].Compare(entry[i], key[i]) != 0))
                return false;
        }

        return true;
    }

    public void Dispose()
    {
        _file?.Dispose();
        _memory.Dispose();
    }

    /// <summary>Converts rows to hash table entries. An entry's last value is NULL if its key contains a NULL.</summary>
    private sealed record EntryStage(BoundExpression[] Keys, int[] Places) : RowStage
    {
        public override RowSink Begin(StatementRun run) => new Sink(Keys, Places, run);

        private sealed class Sink(BoundExpression[] keys, int[] places, StatementRun run) : CollectStage.Sink
        {
            public override void Add(SqlValue[] row)
            {
                SqlValue[] entry = new SqlValue[keys.Length + places.Length + 1];
                entry[^1] = TryEvaluate(keys, row, run, entry) ? SqlValue.From(0L) : SqlValue.Null;
                for (int i = 0; i < places.Length; i++)
                    entry[keys.Length + i] = row[places[i]];
                Keep(entry);
            }
        }
    }

    /// <summary>Enumerates the entries with one key. Allocates nothing while the table is in memory.</summary>
    internal struct Matches
    {
        private readonly JoinTable _table;
        private readonly SqlValue[] _key;
        private readonly int _hash;
        private readonly IEnumerator<SqlValue[]>? _stored;
        private int _next;

        [MethodImpl(MethodImplOptions.AggressiveInlining)]
        public Matches(JoinTable table, SqlValue[] key)
        {
            _table = table;
            _key = key;
            _hash = table.Hash(key);
            _stored = table._file?.Find(_hash).GetEnumerator();
            _next = table._buckets[_hash & (table._buckets.Length - 1)];
            Current = key;
        }

        public SqlValue[] Current { get; private set; }

        public readonly Matches GetEnumerator() => this;

        [MethodImpl(MethodImplOptions.AggressiveInlining)]
        public bool MoveNext()
        {
            while (_next != 0)
            {
                (int hash, _next, Current) = _table._links[_next - 1];
                if (hash == _hash && _table.HasKey(Current, _key))
                    return true;
            }

            while (_stored is not null && _stored.MoveNext())
            {
                if (_table.HasKey(Current = _stored.Current, _key))
                    return true;
            }

            return false;
        }
    }
}
