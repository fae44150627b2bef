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
/// entry   | keys | the side's other values |          in a file, followed by | hash, number |
/// </code>
/// In memory the table is chained, and any number of threads may read it. If the entries exceed the memory of a hash table, they all spill
/// to a <see cref="HashOrderedFile"/>, which allows one reader at a time.
/// </remarks>
internal sealed class JoinTable : IDisposable
{
    // Up to this many entries, extra buckets save most probes a step along a chain, which the CPU would mispredict.
    private const int SparseMax = 65_536;

    // An entry's link, its bucket, and its part of a KeyFilter.
    private const int OverheadBytes = 24;

    // Sorting a row on disk costs about as much as scanning it this many times.
    private const int PartsMax = 8;

    private readonly TypeFormat[] _formats;
    private readonly (int Slot, int Column)[] _columns;
    private readonly int[] _otherSlots;
    private readonly int _width;
    private readonly StatementMemory.Share _memory;
    private ValueRows _entries;
    private HashOrderedFile? _file;
    private int _fittingCount;

    // The hash chains store entry numbers plus one, so that zero can end a chain.
    private int[] _buckets = [];
    private (int Hash, int Next)[] _links = [];

    private JoinTable(JoinSide side, StatementRun run)
    {
        _formats = Array.ConvertAll(side.Keys, static key => key.Type.Format);
        int[] keySlots = Array.ConvertAll(side.Keys, static key => key is SlotValue column ? column.Slot : -1);
        _otherSlots = Array.FindAll(side.Slots, slot => !keySlots.Contains(slot));
        _columns =
        [
            .. keySlots.Select(static (slot, i) => (slot, i)).Where(key => side.Slots.Contains(key.slot)),
            .. _otherSlots.Select((slot, i) => (slot, keySlots.Length + i)),
        ];
        _width = Math.Max(keySlots.Length + _otherSlots.Length, 1);
        _entries = new ValueRows(_width);
        _memory = run.Memory.OpenForHashTable();
    }

    public int Count { get; private set; }

    public bool IsInMemory => _file is null;

    /// <summary>Whether the table has spilled, but would fit in memory in a few parts.</summary>
    public bool HasFewParts => _file is not null && Count <= (long)PartsMax * _fittingCount;

    /// <summary>Whether some row had a NULL in its key. No probe matches such a row.</summary>
    public bool HasNullKey { get; private set; }

    /// <summary>The slots that an entry fills, each with the position of its value.</summary>
    public IReadOnlyList<(int Slot, int Column)> Columns => _columns;

    /// <summary>An upper bound on the matches of one probe, valid while the table is in memory.</summary>
    public int MatchesMax { get; private set; } = 1;

    /// <summary>An entry of a table that is in memory.</summary>
    public ReadOnlySpan<SqlValue> this[int number] => _entries[number];

    /// <summary>Reads one side of a join into a new hash table.</summary>
    /// <remarks>
    /// With <paramref name="keepsNullKeys"/>, rows with NULL keys are kept although they match nothing. With <paramref name="keepsOrder"/>,
    /// rows are inserted in the input's normal order.
    /// </remarks>
    public static async ValueTask<JoinTable> BuildAsync(
        JoinSide side, bool keepsNullKeys, bool keepsOrder, StatementRun run, SqlValue[] seed)
    {
        JoinTable table = new(side, run);
        try
        {
            EntryStage stage = new(side.Keys, table._otherSlots, table._width);
            await foreach (List<SqlValue[]> entries in (keepsOrder || !side.IsStable
                ? stage.ApplyAsync(side.Node.ReadAsync(run, seed), run)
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
        for (int i = 0; i < _formats.Length; i++)
        {
            HasNullKey |= entry[i].IsNull;
            if (entry[i].IsNull && !keepsNullKeys)
                return;
        }

        if (Count == int.MaxValue)
            throw new SqlException(SqlState.LimitExceeded, $"a join cannot hash more than {int.MaxValue:N0} rows");
        if (_file is not null)
        {
            Spill(entry, Count++);
            return;
        }

        Keep(entry);
        if (!_memory.IsFull)
            return;
        _memory.Clear();
        _fittingCount = Count;
        _file = new HashOrderedFile(run, _width + 1);
        for (int i = 0; i < Count; i++)
            Spill(_entries[i], i);
        _entries = new ValueRows(_width);
    }

    private void Keep(SqlValue[] entry)
    {
        Span<SqlValue> kept = _entries.Add();
        for (int i = 0; i < kept.Length; i++)
            kept[i] = entry[i];
        Count++;
        _memory.Add(OverheadBytes + _entries.CountBytes(kept));
    }

    /// <summary>Reads a table that <see cref="HasFewParts"/> back into memory, one part at a time.</summary>
    public IEnumerable<JoinTable> ReadParts(JoinSide side, StatementRun run)
    {
        using IEnumerator<SqlValue[]> stored = _file!.ReadAll().GetEnumerator();
        for (bool any = stored.MoveNext(); any;)
        {
            using JoinTable part = new(side, run);
            for (; any && !(part._memory.IsFull && part.Count > _fittingCount / 4); any = stored.MoveNext())
                part.Keep(stored.Current);
            part.Seal();
            yield return part;
        }
    }

    private void Spill(ReadOnlySpan<SqlValue> entry, int number) =>
        _file!.Add([.. entry, SqlValue.From(((long)Hash(entry) << 32) | (uint)number)]);

    private void Seal()
    {
        _file?.Seal();
        _buckets = new int[BitOperations.RoundUpToPowerOf2((uint)_entries.Count + 1) * (_entries.Count < SparseMax ? 4 : 1)];
        _links = new (int, int)[_entries.Count];
        int[] counts = new int[_entries.Count];     // the entries with the same hash, from each entry on
        for (int i = _entries.Count - 1; i >= 0; i--)
        {
            int hash = Hash(_entries[i]);
            ref int bucket = ref _buckets[hash & (_buckets.Length - 1)];
            _links[i] = (hash, bucket);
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

    /// <summary>Returns the hash of an entry in a file.</summary>
    public static int HashOf(SqlValue[] entry) => (int)(entry[^1].Integer >> 32);

    public int Hash(ReadOnlySpan<SqlValue> key) => KeyHash.Of(_formats, key);

    /// <summary>Returns all entries with their zero-based insertion numbers. An entry is valid until the next one is requested.</summary>
    public IEnumerable<(int Number, SqlValue[] Entry)> ReadAll()
    {
        foreach (SqlValue[] stored in _file?.ReadAll() ?? [])
            yield return ((int)stored[^1].Integer, stored);
        SqlValue[] entry = new SqlValue[_width];
        for (int i = 0; i < _entries.Count; i++)
        {
            _entries[i].CopyTo(entry);
            yield return (i, entry);
        }
    }

    /// <summary>Returns the lowest value of an integer column of a table in memory, and its distance from the highest.</summary>
    public (long Lowest, ulong Span) RangeOf(int column)
    {
        (long lowest, long highest) = (long.MaxValue, long.MinValue);
        for (int i = 0; i < Count; i++)
        {
            if (_entries[i][column] is { IsNull: false } value)
                (lowest, highest) = (Math.Min(lowest, value.Integer), Math.Max(highest, value.Integer));
        }

        return (lowest, lowest > highest ? 0 : unchecked((ulong)(highest - lowest)));
    }

    /// <summary>
    /// Returns the entries with a key. <paramref name="key"/> must contain no NULL, and must not change while the matches are read.
    /// </summary>
    public Matches Find(SqlValue[] key) => new(this, key);

    /// <summary>Copies an entry's values into their slots of a row.</summary>
    public void CopyTo(ReadOnlySpan<SqlValue> entry, SqlValue[] row)
    {
        foreach ((int slot, int column) in _columns)
            entry[column].CopyTo(ref row[slot]);
    }

    public void Dispose()
    {
        _file?.Dispose();
        _memory.Dispose();
    }

    /// <summary>Converts rows to hash table entries.</summary>
    private sealed record EntryStage(BoundExpression[] Keys, int[] Places, int Width) : RowStage
    {
        public override RowSink Begin(StatementRun run) => new Sink(Keys, Places, Width, run);

        private sealed class Sink(BoundExpression[] keys, int[] places, int width, StatementRun run) : CollectStage.Sink
        {
            public override void Add(SqlValue[] row)
            {
                SqlValue[] entry = new SqlValue[width];
                TryEvaluate(keys, row, run, entry);
                for (int i = 0; i < places.Length; i++)
                    entry[keys.Length + i] = row[places[i]];
                Keep(entry);
            }
        }
    }

    /// <summary>A cursor over the entries with one key. Allocates nothing while the table is in memory.</summary>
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
        }

        /// <summary>The current entry's zero-based insertion number.</summary>
        public int Number { get; private set; }

        /// <summary>Copies the current entry's values into their slots of a row.</summary>
        public readonly void CopyTo(SqlValue[] row) => _table.CopyTo(_stored is null ? _table[Number] : _stored.Current, row);

        [MethodImpl(MethodImplOptions.AggressiveInlining)]
        public bool MoveNext()
        {
            while (_next != 0)
            {
                Number = _next - 1;
                (int hash, _next) = _table._links[Number];
                if (hash == _hash && KeyHash.AreEqual(_table._formats, _table[Number], _key))
                    return true;
            }

            while (_stored is not null && _stored.MoveNext())
            {
                Number = (int)_stored.Current[^1].Integer;
                if (KeyHash.AreEqual(_table._formats, _stored.Current, _key))
                    return true;
            }

            return false;
        }
    }
}
