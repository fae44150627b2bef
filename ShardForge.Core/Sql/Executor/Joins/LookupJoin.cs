using ShardForge.Mvcc;
using ShardForge.Sql.Executor.Operators;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Executor.Joins;

/// <summary>Joins outer rows with what a <see cref="BatchedLookup"/> reads for them, without running the scan for each.</summary>
/// <remarks>
/// A semi-join or an anti-join that needs no row besides its entries tests each as it is read, and asks no more shards after a match.
/// </remarks>
internal sealed class LookupJoin(
    TableScanNode scan, BatchedLookup batch, List<SqlValue[]> outer, bool isOuter, MatchedRows matched, StatementRun run)
{
    private const int LookupEntriesMax = 1_024, ExistenceEntriesMax = 64, KeysAtOnce = 256, EntryBytes = 512;

    private SqlValue[]? _spare;
    private long _readBytes;
    private int _joinedBefore;                      // the rows of the finished lookups

    /// <summary>The join's output for the first <see cref="Count"/> outer rows.</summary>
    public List<SqlValue[]> Joined { get; } = new(outer.Count);

    public int Count { get; private set; }

    public bool IsComplete => Count == outer.Count;

    public int RowsRead { get; private set; }

    public int RowsFound { get; private set; }

    /// <summary>The number of entries, where a large one counts several times.</summary>
    public long Weight => batch.Size.Count + ((batch.Size.Bytes + _readBytes) / EntryBytes);

    private bool HasMatch => Joined.Count > _joinedBefore;

    private bool WantsMatch => matched == MatchedRows.All || !HasMatch;

    private bool FetchesRows => scan.IsKeyLookup || scan.SecondaryIndex is not null;

    /// <summary>Joins by complete primary keys, in any transaction and on any node. The outer rows may be modified and returned.</summary>
    /// <returns>Null if a match needs a large value, so that the rows have to be joined one by one.</returns>
    public async ValueTask<List<SqlValue[]>?> JoinByKeysAsync()
    {
        List<int> positions = new(outer.Count), rows = new(outer.Count);
        for (int row = 0; row < outer.Count; row++)
        {
            foreach (byte[] key in scan.KeysOf(run, outer[row]))
            {
                positions.Add(batch.Expect(key));
                rows.Add(row);
            }
        }

        await batch.FetchAsync(positions).ConfigureAwait(false);
        if (positions.Exists(position => scan.NeedsLargeValues(batch.FetchedAt(position).Value)))
            return null;
        bool fillsOuter = scan.IsSingle && !(isOuter && scan.HasFilter);       // otherwise the outer rows must stay intact
        for (int i = 0; i < rows.Count && TryFinishBefore(rows[i]); i++)
        {
            run.Cancellation.ThrowIfCancellationRequested();
            if (batch.FetchedAt(positions[i]) is not (var key, { } value))
                continue;
            scan.KeepStored(_spare ??= fillsOuter ? outer[Count] : outer[Count].AsSpan().ToArray(), key, value);
            Match(key, value);
        }

        TryFinishBefore(outer.Count);
        scan.Count(this, run);
        return Joined;
    }

    /// <summary>Joins as many rows as this node's replicas allow. It shares no state that changes with other threads.</summary>
    public void JoinLocally(StoreView view)
    {
        try
        {
            for (int row = 0; row < outer.Count && scan.IsKeyLookup; row++)
            {
                if (scan.SingleKeyOf(run, outer[row]) is { } key)
                    batch.AddEntry(row, key, value: []);
            }

            if (matched != MatchedRows.All && !FetchesRows)
                TestEntries(view);
            else if (scan.IsKeyLookup || TryReadEntries(view, test: null))
                JoinEntries(view);
        }
        catch (SqlException)
        {
            // The general path raises the error if it gets to this row.
        }

        Joined.RemoveRange(_joinedBefore, Joined.Count - _joinedBefore);
    }

    private bool TryReadEntries(StoreView view, BatchedLookup.EntryTest? test) =>
        batch.TryReadLocally(view, outer.Count, row => scan.SinglePlaceOf(run, outer[row]),
            matched == MatchedRows.All ? LookupEntriesMax : scan.HasFilter ? ExistenceEntriesMax : 1, test);

    private void TestEntries(StoreView view)
    {
        SqlValue[]?[] matches = new SqlValue[outer.Count][];
        bool isRead = TryReadEntries(view, (row, key, value) =>
        {
            outer[row].AsSpan().CopyTo(_spare ??= new SqlValue[outer[row].Length]);
            if (!scan.TryRead(key, value, _spare, run))
                return false;

            // An anti-join only needs to know that there is a match.
            (matches[row], _spare) = (_spare, matched == MatchedRows.First ? null : _spare);
            return true;
        });
        for (int row = 0; isRead && row < outer.Count; row++)
        {
            if (matches[row] is { } match)
                Joined.Add(match);
            if (!TryFinishBefore(row + 1))
                return;
            RowsRead += batch.CountOf(row);
        }
    }

    private void JoinEntries(StoreView view)
    {
        bool fetches = FetchesRows;
        for (int first = 0; first < batch.Size.Count; first += KeysAtOnce)
        {
            run.Cancellation.ThrowIfCancellationRequested();
            int count = Math.Min(KeysAtOnce, batch.Size.Count - first);
            using ReadBatch rows = ReadBatch.Rent();
            if (fetches && !batch.TryFetchLocally(view, first, count, rows))
                return;
            for (int i = 0; i < count; i++)
            {
                if (!TryFinishBefore(batch.LookupAt(first + i)) || (fetches && !rows.IsKnown(i)) || _readBytes > BatchedLookup.BytesMax)
                    return;
                if (!fetches)
                    Match(batch.KeyAt(first + i), batch.ValueAt(first + i));
                else if (rows.TryGetValue(i, out ReadOnlySpan<byte> value))
                    Match(rows.KeyAt(i), value);
            }
        }

        TryFinishBefore(outer.Count);
    }

    private void Match(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value)
    {
        if (!WantsMatch)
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
            if (WantsMatch && batch.IsCut(Count))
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
