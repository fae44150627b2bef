using System.Runtime.InteropServices;
using ShardForge.Common;
using ShardForge.Mvcc;
using ShardForge.Replication.Reads;
using ShardForge.Sql.Executor.Operators;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Executor.Joins;

/// <summary>The part of <see cref="LocalLookups"/> that one thread does. It shares no state that changes with other threads.</summary>
/// <remarks><code>
/// outer rows ─► ranges, sorted ─► entries, shard by shard ─► entries, by outer row ─► rows, by key ─► filter ─► joined rows
/// </code>
/// A semi-join or an anti-join that needs no row besides its entries tests each as it is read, and asks no more shards after a match.
/// </remarks>
internal sealed class LookupBatch(
    TableScanNode scan, List<SqlValue[]> outer, bool isOuter, MatchedRows matched, StoreView view, StatementRun run) : IRangesResult
{
    private const int LookupEntriesMax = 1_024, ExistenceEntriesMax = 64, EntriesMax = 16_384, KeysAtOnce = 256;
    private const int BytesMax = 4 * PlanNode.BatchBytesMax, EntryBytes = 512;

    private readonly int _lookupEntriesMax = matched == MatchedRows.All ? LookupEntriesMax : scan.HasFilter ? ExistenceEntriesMax : 1;
    private readonly ByteList _bytes = new();       // the key and the value of each entry
    private readonly List<(int Row, int Item)> _entries = [];
    private readonly int[] _counts = new int[outer.Count];

    // The match of each outer row, if entries are tested as they are read. An anti-join only needs to know that there is one.
    private readonly SqlValue[]?[]? _firstMatches =
        matched == MatchedRows.All || scan.IsKeyLookup || scan.SecondaryIndex is not null ? null : new SqlValue[outer.Count][];

    private int[] _rowOfRange = [];
    private SqlValue[]? _spare;
    private long _readBytes;
    private int _testedCount;
    private int _joinedBefore;                      // the rows of the finished lookups

    /// <summary>The join's output for the first <see cref="Count"/> outer rows.</summary>
    public List<SqlValue[]> Joined { get; } = [];

    public int Count { get; private set; }

    public bool IsComplete => Count == outer.Count;

    public int RowsRead { get; private set; }

    public int RowsFound { get; private set; }

    /// <summary>The number of entries, where a large one counts several times.</summary>
    public long Weight => _entries.Count + _testedCount + ((_bytes.Bytes + _readBytes) / EntryBytes);

    private bool IsFull => _entries.Count + _testedCount >= EntriesMax || _bytes.Bytes + _readBytes >= BytesMax;

    private bool HasMatch => Joined.Count > _joinedBefore;

    public void Run()
    {
        try
        {
            if (!(scan.IsKeyLookup ? TryListKeys() : TryReadEntries()))
                return;
            if (_firstMatches is null)
                Join();
            else
                FinishTests(_firstMatches);
        }
        catch (SqlException)
        {
            // The general path raises the error if it gets to this row.
        }

        Joined.RemoveRange(_joinedBefore, Joined.Count - _joinedBefore);
    }

    public bool Wants(int range) =>
        _rowOfRange[range] is int row && _counts[row] < _lookupEntriesMax && _firstMatches?[row] is null && !IsFull;

    public void Add(int range, ReadOnlySpan<byte> key, ReadOnlySpan<byte> value)
    {
        int row = _rowOfRange[range];
        _counts[row]++;
        if (_firstMatches is null)
        {
            _entries.Add((row, _bytes.Add(key)));
            _bytes.Add(value);
            return;
        }

        (_testedCount, _readBytes) = (_testedCount + 1, _readBytes + value.Length);
        outer[row].AsSpan().CopyTo(_spare ??= new SqlValue[outer[row].Length]);
        if (!scan.TryRead(key, value, _spare, run))
            return;
        _firstMatches[row] = _spare;
        if (matched == MatchedRows.First)
            _spare = null;
    }

    private void FinishTests(SqlValue[]?[] matches)
    {
        for (; Count < outer.Count && (matches[Count] is not null || _counts[Count] < _lookupEntriesMax); Count++)
        {
            RowsRead += _counts[Count];
            RowsFound += matches[Count] is null ? 0 : 1;
            if (matches[Count] is null ? isOuter : matched == MatchedRows.First)
                Joined.Add(matches[Count] ?? outer[Count]);
        }

        _joinedBefore = Joined.Count;
    }

    private bool TryListKeys()
    {
        for (int row = 0; row < outer.Count; row++)
        {
            if (scan.SingleKeyOf(run, outer[row]) is { } key)
                _entries.Add((row, _bytes.Add(key)));
        }

        return true;
    }

    private bool TryReadEntries()
    {
        List<PlacedRange> ranges = new(outer.Count);
        _rowOfRange = new int[outer.Count];
        for (int row = 0; row < outer.Count; row++)
        {
            if (scan.SinglePlaceOf(run, outer[row]) is not { } range)
                continue;
            _rowOfRange[ranges.Count] = row;
            ranges.Add(range);
        }

        Span<PlacedRange> sorted = CollectionsMarshal.AsSpan(ranges);
        sorted.Sort(_rowOfRange.AsSpan(0, sorted.Length), static (x, y) => x.Keys.Start.Span.SequenceCompareTo(y.Keys.Start.Span));
        return view.Reads.TryScan(sorted, view.ReadAt, this) && !IsFull;
    }

    // A counting sort by outer row. The entries of one row that come from several shards are then sorted by key.
    private void SortEntries()
    {
        int[] ends = new int[outer.Count];
        for (int row = 1; row < ends.Length; row++)
            ends[row] = ends[row - 1] + _counts[row - 1];
        Span<(int Row, int Item)> entries = CollectionsMarshal.AsSpan(_entries);
        foreach ((int Row, int Item) entry in entries.ToArray())
            entries[ends[entry.Row]++] = entry;
        Comparison<(int Row, int Item)> byKey = (x, y) => _bytes[x.Item].SequenceCompareTo(_bytes[y.Item]);
        for (int row = 0; row < ends.Length && !scan.IsInOneShard; row++)
            entries.Slice(ends[row] - _counts[row], _counts[row]).Sort(byKey);
    }

    private void Join()
    {
        if (!scan.IsKeyLookup)
            SortEntries();
        bool fetches = scan.IsKeyLookup || scan.SecondaryIndex is not null;
        for (int first = 0; first < _entries.Count; first += KeysAtOnce)
        {
            run.Cancellation.ThrowIfCancellationRequested();
            ReadOnlySpan<(int Row, int Item)> some =
                CollectionsMarshal.AsSpan(_entries)[first..Math.Min(first + KeysAtOnce, _entries.Count)];
            using ReadBatch rows = ReadBatch.Rent();
            if (fetches && !TryFetch(some, rows))
                return;
            for (int i = 0; i < some.Length; i++)
            {
                if (!TryFinishBefore(some[i].Row) || (fetches && !rows.IsKnown(i)) || _readBytes > BytesMax)
                    return;
                if (!fetches)
                    Match(_bytes[some[i].Item], _bytes[some[i].Item + 1]);
                else if (rows.TryGetValue(i, out ReadOnlySpan<byte> value))
                    Match(rows.KeyAt(i), value);
            }
        }

        TryFinishBefore(outer.Count);
    }

    private bool TryFetch(ReadOnlySpan<(int Row, int Item)> entries, ReadBatch rows)
    {
        foreach ((_, int item) in entries)
        {
            if (scan.SecondaryIndex is { } index)
                index.AddRowKey(_bytes[item], _bytes[item + 1], rows);
            else
                _bytes[item].CopyTo(rows.AddBlank(_bytes[item].Length));
        }

        return view.Reads.TryRead(rows, view.ReadAt);
    }

    private void Match(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value)
    {
        if (matched != MatchedRows.All && HasMatch)
            return;
        RowsRead++;
        _readBytes += value.Length;
        if (!scan.TryRead(key, value, _spare ??= outer[Count].AsSpan().ToArray(), run))
            return;
        Joined.Add(_spare);
        _spare = null;
    }

    /// <summary>Finishes the lookups before an outer row. Returns false at one that needs more entries than were read.</summary>
    private bool TryFinishBefore(int row)
    {
        for (; Count < row; Count++)
        {
            if (_counts[Count] >= _lookupEntriesMax && (matched == MatchedRows.All || !HasMatch))
                return false;
            RowsFound += Joined.Count - _joinedBefore;
            if (!HasMatch && isOuter)
                Joined.Add(outer[Count]);
            else if (HasMatch && matched == MatchedRows.None)
                Joined.RemoveAt(_joinedBefore);
            (_joinedBefore, _spare) = (Joined.Count, null);
        }

        return true;
    }
}
