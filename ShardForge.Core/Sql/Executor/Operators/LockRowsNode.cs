using ShardForge.Replication.RowLocks;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Executor.Changes;
using ShardForge.Sql.Rows.Encodings;
using ShardForge.Sql.Rows.Locks;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;
using ShardForge.Transactions.Locks;

namespace ShardForge.Sql.Executor.Operators;

/// <summary>A table whose rows a query locks, with the lock mode and wait policy of its locking clause.</summary>
internal sealed record LockingClause(LockedTable Target, RowLockMode Mode, LockWait Wait);

/// <summary>Implements FOR UPDATE and FOR SHARE: locks input rows in order, and no more rows than the consumer takes.</summary>
/// <remarks>
/// An unnecessary lock would hide a row from another session's SKIP LOCKED, so only the first free rows are locked. A shard that refuses a
/// row lists its locks in that response, and those rows are passed without a request. While there are few locks, the next candidate is
/// simply tried. Otherwise the next candidates are probed, with one request for each shard.
/// <para>Other workers of a queue may finish its rows faster than one attempt after another can pass them. The statement would then run
/// out of candidates although the queue is never empty. So after several finished rows, its probes also read the newest versions.</para>
/// </remarks>
internal sealed class LockRowsNode(PlanNode input, IReadOnlyList<LockingClause> clauses, RowRecheck recheck, BoundExpression? limit = null,
    BoundExpression? offset = null) : PlanNode, IRowChange
{
    private const int CandidatesMax = 4 * BatchRowsMax;

    // A probe of all shards costs about as much as this many attempts to lock one row.
    private const int AttemptsPerProbe = 4;

    private const int FinishedBeforeCatchUp = 3, FirstCatchUpRows = 16;

    /// <summary>Whether the consumer may stop at any row, as a cursor does.</summary>
    public bool IsRowByRow { get; init; }

    public override IReadOnlyList<PlanNode> Inputs => [input];

    public override IEnumerable<BoundExpression?>? ReadsOfInput => recheck.Reads?.Append(limit).Append(offset);

    public Table Table => clauses[0].Target.Table;

    // What a blocked KEY SHARE does depends on the version that the statement has read, so it takes the general path.
    public bool IsSingleRow => clauses is [{ Mode: > RowLockMode.KeyShare, Target.Leaves: null }] && limit is null && offset is null
        && input is TableScanNode { IsPureLookup: true };

    public bool ReadsOnlyItsKeys => input is TableScanNode { HasFilter: false };

    private TargetRows Lookup => field ??= new TargetRows(input, clauses[0].Target, recheck);

    private RowLockLevel Level => new(clauses[0].Mode);

    public override string Describe() => "LockRows";

    public LockRowsNode WithLimit(BoundExpression? wanted, BoundExpression? skipped) =>
        new(input, clauses, recheck, wanted, skipped) { IsRowByRow = IsRowByRow };

    public async ValueTask<SqlValue[]?> ChangeOneAsync(StatementRun run, SqlValue[] seed, bool hasSnapshot)
    {
        (SqlValue[]? row, bool isLocked) = await Lookup.FindOneAsync(Level, hasSnapshot, run, seed).ConfigureAwait(false);
        return row is null || isLocked ? row
            : await LockAsync([row], listing: null, run).ConfigureAwait(false) is ([var locked], _) ? locked : null;
    }

    public bool TryListLocks(LocksAhead locks, StatementRun run, SqlValue[] seed) => Lookup.TryListLock(locks, Level, run, seed);

    public override async IAsyncEnumerable<List<SqlValue[]>> RunAsync(StatementRun run, SqlValue[] seed)
    {
        long left = LimitNode.CountWanted(limit, offset, run, seed);
        bool skips = clauses.Any(static clause => clause.Wait == LockWait.SkipLocked), hasMore = true, isBehind = false;
        Queue<SqlValue[]> candidates = new();
        LockListing? listing = null;
        long finished = 0, catchUpAt = FinishedBeforeCatchUp;
        IAsyncEnumerator<List<SqlValue[]>> batches = input.ReadAsync(run, seed).GetAsyncEnumerator(CancellationToken.None);
        await using System.Runtime.CompilerServices.ConfiguredAsyncDisposable ending = batches.ConfigureAwait(false);
        for (int lookAhead = 0; left > 0;)
        {
            while (candidates.Count <= lookAhead && hasMore && (hasMore = await batches.MoveNextAsync().ConfigureAwait(false)))
                batches.Current.ForEach(candidates.Enqueue);
            if (candidates.Count == 0)
                break;
            if (lookAhead > 0)
            {
                (candidates, bool hasCaughtUp) = await DropLockedAsync(candidates, lookAhead, listing, isBehind, run).ConfigureAwait(false);
                listing = null;

                // Some conditions cannot be checked without a lock. A probe that has passed no finished row is repeated ever more rarely.
                if (isBehind && !hasCaughtUp)
                    catchUpAt = 2 * finished;
            }

            while (listing is not null && PassesAllLocked(clauses[0], run) && candidates.TryPeek(out SqlValue[]? next)
                && listing.IsLocked(next[clauses[0].Target.KeySlot].Bytes) == true)
            {
                candidates.Dequeue();
            }

            List<SqlValue[]> rows = new((int)Math.Min(IsRowByRow || run.IsRowByRow ? 1 : Math.Min(left, BatchRowsMax), candidates.Count));
            while (rows.Count < rows.Capacity && candidates.TryDequeue(out SqlValue[]? row))
                rows.Add(row);
            int tried = rows.Count;
            listing ??= skips && left < BatchRowsMax && clauses is [{ Target: { Leaves: null, Table: var table } }]
                ? new LockListing(RowSnapshot.RowsOf(table).Keys.Start.ToArray()) : null;
            (rows, int finishedNow) = await LockAsync(rows, listing, run).ConfigureAwait(false);
            finished += finishedNow;
            isBehind = finished >= catchUpAt && clauses is [var only] && PassesAllLocked(only, run);

            // Estimate the number of locked rows by assuming that every shard has as many locks as the shard that answered.
            int locksSeen = run.Transaction.Transaction.Rows.LocksSeen;
            SlotRange home = clauses is [var first, ..] ? first.Target.Table.Home : SlotRange.All;
            long locks = Math.Max(locksSeen, 1L) * run.Transaction.Client.Context.Router.Maps.Current!.FindAll(home).Count;
            bool areMany = listing is not { Count: < AttemptsPerProbe } || locksSeen > AttemptsPerProbe || (tried == 0 && lookAhead > 0);
            long width = areMany && rows.Count + finishedNow < Math.Max(tried, 1) ? locks : isBehind ? FirstCatchUpRows / 2 : 0;
            lookAhead = skips && width > 0 && rows.Count < Math.Max(tried, 1) && left < BatchRowsMax
                ? (int)Math.Min((2 * Math.Max(width, lookAhead)) + left, CandidatesMax) : 0;
            left -= rows.Count;
            if (rows.Count == 0)
                continue;
            yield return rows;

            // The consumer may have taken any time, in which the listed locks have been released.
            listing = null;
        }
    }

    // With an older snapshot or for KEY SHARE, the newest version decides whether a locked row is skipped, so the row must be tried.
    private static bool PassesAllLocked(LockingClause clause, StatementRun run) =>
        run.Transaction.Snapshot.IsZero && clause.Mode != RowLockMode.KeyShare;

    private async ValueTask<(Queue<SqlValue[]> Left, bool HasPassedFinished)> DropLockedAsync(
        Queue<SqlValue[]> candidates, int count, LockListing? listing, bool isBehind, StatementRun run)
    {
        List<SqlValue[]> probed = [.. candidates.Take(count)];
        bool hasPassedFinished = false;
        foreach (LockingClause clause in clauses.Where(each =>
            each.Wait == LockWait.SkipLocked && run.Transaction.Rows.LocksRowsOf(each.Target.Table) && each.Target.Leaves is null))
        {
            RowToLock[] rows = [.. probed.Select(row => RowOf(clause, row))];
            LockedRow[]? newest = isBehind ? await RowVersions.PeekAsync(rows, run).ConfigureAwait(false) : null;
            bool[] isSkipped = newest is null ? await RowVersions.FindSkippedAsync(rows, listing, run).ConfigureAwait(false)
                : [.. newest.Select((now, i) => IsLost(probed[i], now, run))];
            hasPassedFinished |= newest?.Where((now, i) => isSkipped[i] && !now.Written.IsZero).Any() == true;
            probed = [.. probed.Where((_, i) => !isSkipped[i])];
        }

        // A cursor reaches the rows after the first free one only with a later fetch, when they may have been released.
        IEnumerable<SqlValue[]> left = (IsRowByRow || run.IsRowByRow) && probed is [var first, ..]
            ? candidates.SkipWhile(row => row != first) : probed.Concat(candidates.Skip(count));
        return (new Queue<SqlValue[]>(left), hasPassedFinished);
    }

    // Whether a lock request would certainly not return the row.
    private bool IsLost(SqlValue[] row, LockedRow now, StatementRun run)
    {
        if (now.State != RowState.Changed || RowEncoding.HasLargeValues(now.Value))
            return now.State == RowState.Gone;
        SqlValue[] newest = Copy(row);
        clauses[0].Target.ReplaceVersion(now.Key, now.Value!, newest, Table.Storage.Read(now.Key, now.Value));
        return recheck.FailsWithoutEffects(newest, run);
    }

    private static RowToLock RowOf(LockingClause clause, SqlValue[] row) =>
        new(clause.Target.Of(row).Table, row[clause.Target.KeySlot].Bytes,
        row[clause.Target.ValueSlot].Bytes, new RowLockLevel(clause.Mode), clause.Wait);

    /// <summary>Locks rows, and returns those that were locked and still satisfy the query's conditions.</summary>
    /// <returns>Those rows, and the number of rows that others have deleted or made unfit since the snapshot.</returns>
    private async ValueTask<(List<SqlValue[]> Kept, int Finished)> LockAsync(List<SqlValue[]> rows, LockListing? listing, StatementRun run)
    {
        // With SKIP LOCKED on several tables, a joined row that is skipped because of one table must not be locked in the next.
        bool isByTable = clauses.Count > 1 && clauses.Any(static clause => clause.Wait == LockWait.SkipLocked);
        HashSet<SqlValue[]>? changed = null;
        int deleted = 0, width = isByTable ? 1 : clauses.Count;
        for (int first = 0; first < clauses.Count; first += width)
        {
            RowToLock[] wanted = new RowToLock[rows.Count * width];
            for (int i = 0; i < wanted.Length; i++)
                wanted[i] = RowOf(clauses[first + (i % width)], rows[i / width]);
            LockedRow[] locked;
            run.Transaction.Transaction.Rows.Listing = listing;
            try
            {
                locked = await RowVersions.LockAsync(wanted, run).ConfigureAwait(false);
            }
            finally
            {
                run.Transaction.Transaction.Rows.Listing = null;
            }

            for (int i = 0; i < locked.Length; i++)
            {
                deleted += locked[i] is { State: RowState.Gone, Written.IsZero: false } ? 1 : 0;
                if (locked[i].State != RowState.Changed)
                    continue;
                await clauses[first + (i % width)].Target.Of(rows[i / width])
                    .ReplaceVersionAsync(locked[i], rows[i / width], run).ConfigureAwait(false);
                (changed ??= []).Add(rows[i / width]);
            }

            if (Array.Exists(locked, IsGone))
                rows = WithoutGone(rows, locked, width);
        }

        List<SqlValue[]> kept = new(rows.Count);
        foreach (SqlValue[] row in rows)
        {
            if (changed?.Contains(row) != true || await recheck.HoldsAsync(row, run).ConfigureAwait(false))
                kept.Add(row);
        }

        // A row that no longer matches stays locked, as in PostgreSQL.
        return (kept, deleted + rows.Count - kept.Count);
    }

    private static bool IsGone(LockedRow row) => row.State == RowState.Gone;

    private static List<SqlValue[]> WithoutGone(List<SqlValue[]> rows, LockedRow[] locked, int width) =>
        [.. rows.Where((_, i) => Array.FindIndex(locked, i * width, width, IsGone) < 0)];
}
