using ShardForge.Sql.Executor.Changes.ForeignKeys;
using ShardForge.Sql.Rows.Locks;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Executor.Changes;

/// <summary>The single-row inserts that a routine has evaluated but not yet written: the <c>batched_insert</c> fast path.</summary>
/// <remarks>
/// An audit trigger on an update of 1,000 rows adds 1,000 rows here. The flush draws their numbers with one request and locks their keys
/// with another. It then writes them in their order, and waits or fails at the row at which the single inserts would have.
/// <para>The owner flushes before anything that could tell the difference: another statement, a notice, an exception block, an error, or
/// its own end. The foreign key checks between two AFTER triggers keep their place among the rows, so they need no flush.</para>
/// </remarks>
internal sealed class InsertBatch
{
    // A routine that computes for a long time after an insert must not keep its row from other sessions' unique checks.
    private const int TurnsMax = 32_768;

    private readonly List<Entry> _entries = [];
    private long _bytes;
    private int _turns;

    /// <summary>An insert, or the check of a child row if <paramref name="Insert"/> is null.</summary>
    private readonly record struct Entry(InsertNode? Insert, StatementRun Run, SqlValue[] Row)
    {
        public Func<EvaluationContext, string>? Describe { get; init; }

        public ForeignKeyLink? Link { get; init; }

        public bool IsAlone => Insert is not { Table.ForeignKeys.Count: 0 };

        public SqlException Locate(SqlException error) => Describe is null ? error : error.Inside(Describe(Run.Context));
    }

    public bool IsEmpty => _entries.Count == 0;

    public bool IsFull => _entries.Count >= PlanNode.BatchRowsMax || _bytes >= PlanNode.BatchBytesMax;

    /// <summary>The operator of the last insert, whose table is known to be locked.</summary>
    public InsertNode? Last { get; private set; }

    /// <summary>Counts a few steps of the interpreter, and returns whether the rows have waited for too many.</summary>
    public bool IsOverdue() => !IsEmpty && ++_turns > TurnsMax;

    /// <summary>Evaluates the row of an insert. <paramref name="describe"/> returns the statement's lines in an error's context.</summary>
    /// <returns>False if that would have to wait. Nothing has been done then.</returns>
    public bool TryAdd(InsertNode insert, StatementRun run, Func<EvaluationContext, string> describe)
    {
        if (insert.EvaluateOne(run) is not { } row)
            return false;

        // The rest needs no parameters, so the rows of one statement share a run, and the others' runs die young.
        _entries.Add(new Entry(Last = insert, _entries is [.., var last] && last.Insert == insert ? last.Run : run, row)
        {
            Describe = describe,
        });
        _bytes += StatementMemory.SizeOf(row);
        return true;
    }

    /// <summary>Postpones foreign key events. Returns false if one of them is not just an immediate check of a child row.</summary>
    public bool TryAdd(List<ForeignKeyEvent> events, StatementRun run)
    {
        DeferredConstraints deferred = run.Transaction.Deferred;
        if (events.Count > PlanNode.BatchRowsMax / 2
            || events.Exists(each => each.IsParentEvent || deferred.IsDeferred(each.Link.Key, each.Link.Table.Id)))
        {
            return false;
        }

        foreach (ForeignKeyEvent each in events)
        {
            _entries.Add(new Entry(Insert: null, run, each.Row) { Link = each.Link });
            _bytes += StatementMemory.SizeOf(each.Row);
        }

        return true;
    }

    /// <exception cref="SqlException">The error of the first row that fails, with the context of its own statement.</exception>
    public async ValueTask FlushAsync()
    {
        if (IsEmpty)
            return;
        (StatementRun run, int at) = (_entries[0].Run, 0);
        SqlException? failure;
        try
        {
            using TransactionStore.OpenBatch batch =
                await run.Transaction.BeginBatchAsync(_entries.ConvertAll(static each => each.Row), run.Cancellation).ConfigureAwait(false);
            failure = await CompleteRowsAsync(run).ConfigureAwait(false);
            if (!IsEmpty && (_entries[0].IsAlone || EndOfRun(0) < _entries.Count))
                await LockAheadAsync(run).ConfigureAwait(false);
            for (int end; at < _entries.Count; at = end)
                await WriteAsync(_entries[at], at, end = EndOfRun(at)).ConfigureAwait(false);
        }
        catch (SqlException error) when (at < _entries.Count)
        {
            throw _entries[at].Locate(error);
        }
        finally
        {
            _entries.Clear();
            (Last, _bytes, _turns) = (null, 0, 0);
        }

        if (failure is not null)
            throw failure;
    }

    /// <summary>Numbers and checks the rows. One that fails is removed with all later ones, and its error is returned.</summary>
    private async ValueTask<SqlException?> CompleteRowsAsync(StatementRun run)
    {
        uint[] calls = _entries.Count == 1 ? [] : [.. _entries.SelectMany(static each => each.Insert?.NextValues ?? [])];
        using SequenceBatch numbers = new(run, calls, rows: 1);
        SqlValue[] shown = [];
        for (int at = 0; at < _entries.Count; at++)
        {
            if (_entries[at] is not { Insert: { } insert } entry)
                continue;
            shown = shown.Length < entry.Run.Width ? new SqlValue[entry.Run.Width] : shown;
            try
            {
                await insert.CompleteAsync(entry.Row, shown, entry.Run).ConfigureAwait(false);
            }
            catch (SqlException error)
            {
                _entries.RemoveRange(at, _entries.Count - at);
                return entry.Locate(error);
            }
        }

        return null;
    }

    /// <summary>Takes the locks of rows that are written one by one, if none of them has to wait (R83).</summary>
    private ValueTask LockAheadAsync(StatementRun run)
    {
        if (run.Session.Settings.View.IsReplica || run.Context.DisabledFastPaths.HasAny(FastPaths.LocksAhead))
            return default;
        LocksAhead locks = new(run.Transaction);
        try
        {
            _entries.TrueForAll(each => each.Insert?.TryListLocksOf(locks, each.Row, each.Run)
                ?? ParentRows.TryListLock(locks, each.Link!, each.Row, each.Run.Context));
        }
        catch (SqlException)
        {
            // The list ends here, and the row raises the error when it is written.
        }

        return locks.TakeAsync(nextCount: 1, run.Cancellation);
    }

    /// <summary>Returns the end of the rows that can be written together with the one at <paramref name="first"/>.</summary>
    private int EndOfRun(int first)
    {
        int end = first + 1;
        while (end < _entries.Count && _entries[end].Insert == _entries[first].Insert && !_entries[first].IsAlone)
            end++;
        return end;
    }

    private ValueTask WriteAsync(Entry entry, int first, int end)
    {
        if (entry.Insert is not { } insert)
        {
            return DeferredConstraints.RequireParentsAsync(
                entry.Link!, [new ForeignKeyEvent(entry.Link!, IsParentEvent: false, entry.Row, Replacement: null)], entry.Run);
        }

        List<SqlValue[]> rows = new(end - first);
        for (int at = first; at < end; at++)
        {
            rows.Add(_entries[at].Row);
            entry.Run.Store.Instruments.Count(FastPaths.BatchedInsert);
        }

        return insert.WriteCompletedAsync(rows, entry.Run);
    }
}
