using System.Collections.Concurrent;
using ShardForge.Sql.Rows.Locks;
using ShardForge.Sql.Syntax;
using ShardForge.Transactions;

namespace ShardForge.Sql.Rows.Transactions.Ids;

/// <summary>Assigns 64-bit transaction ids, and builds the values of <c>pg_current_snapshot()</c>. One per node. Thread-safe.</summary>
/// <remarks>
/// A transaction that asks for its id first commits a row that says it is open, and the id is made of that commit's timestamp. Its own
/// commit deletes the row. Say that A gets its id at 50 and commits at 70:
/// <code>
/// snapshot at 40    no row     xmax follows from 41, and A's id is above it
/// snapshot at 60    the row    A is in progress, and xmin is at most its id
/// snapshot at 70    no row     A is visible, as its rows are
/// </code>
/// So no transaction with an id below <c>xmin</c> commits later, whatever happens to nodes. Anybody may delete the row of a transaction
/// whose node does not answer, because that transaction's commit then conflicts.
/// </remarks>
internal sealed class TransactionIds(StoreClient client, ClusterLocks locks)
{
    // A row of this age is given up if no node reports its transaction.
    private const int OrphanMilliseconds = 5_000;

    private readonly Lazy<Guid> _run = new(() => client.Context.NextId().ToGuid());
    private readonly ConcurrentStack<int> _freeSlots = new();
    private readonly Lock _gate = new();
    private (Timestamp At, ulong Xmin) _newest;
    private int _slotCount;

    /// <summary>Returns the transaction's id, which the first call assigns.</summary>
    public async ValueTask<ulong> AssignAsync(TransactionStore store, CancellationToken cancellationToken)
    {
        if (store.FullId is { } known)
            return known.Value;
        if (store.Session is null)
        {
            Timestamp now = await client.TakeTimestampAsync(cancellationToken).ConfigureAwait(false);
            return (store.FullId = new AssignedId(TransactionIdRows.IdOf(now, TransactionIdRows.ReadOnlyLane), row: null, slot: 0)).Value;
        }

        int slot = _freeSlots.TryPop(out int free) ? free : Interlocked.Increment(ref _slotCount);
        (byte[] key, Guid owner) = (TransactionIdRows.KeyOf(_run.Value, slot), store.Transaction.Id.ToGuid());
        locks.Writers.NoteOwner(store.Transaction);
        try
        {
            OpenTransaction row = await TransactionIdRows.InsertAsync(client, key, owner, cancellationToken).ConfigureAwait(false);
            return (store.FullId = new AssignedId(row.Id, row, slot)).Value;
        }
        catch (Exception error) when (SystemTransactions.IsOutage(error))
        {
            client.Context.Background.Track(TryEndAsync(key, owner, isAborted: true));

            // The user's transaction has not committed, whatever became of the row.
            if (error is OutcomeUnknownException)
                throw new TransactionConflictException("The transaction's id could not be assigned. Nothing was written.", error);
            throw;
        }
        finally
        {
            // The transaction may go on after a rollback to a savepoint, and then needs a stand-in like any other writer.
            if (store.FullId is null)
                locks.Writers.ForgetOwner(store.Transaction);
        }
    }

    /// <summary>Called when a session's transaction has committed or rolled back.</summary>
    /// <returns>A task that completes when snapshots no longer list the transaction.</returns>
    public Task End(TransactionStore store, bool hasWritten)
    {
        // A reader is in no snapshot, and stays away from the lock that all sessions of the node share.
        if (!hasWritten && store.FullId is null)
            return Task.CompletedTask;
        locks.Writers.NoteEnded(store.Transaction, hasWritten);
        if (store.FullId is not { Row: { } row } id)
            return Task.CompletedTask;
        bool isCommitted = store.Transaction.Committed is not null;
        if (isCommitted && id.EndsWithCommit)
        {
            _freeSlots.Push(id.Slot);
            return Task.CompletedTask;
        }

        Task ending = ReleaseAsync(row, id.Slot, isAborted: !isCommitted);
        client.Context.Background.Track(ending);
        return ending;
    }

    /// <returns>xmin, xmax and the ids in progress, in ascending order.</returns>
    public async Task<ulong[]> TakeSnapshotAsync(TransactionStore store, Timestamp at, CancellationToken cancellationToken)
    {
        Task<List<WritersReport>> asking = locks.CollectWritersAsync(at);
        OpenTransaction[] rows = await TransactionIdRows.ReadAllAsync(client, at, cancellationToken).ConfigureAwait(false);
        List<WritersReport> reports = await asking.WaitAsync(cancellationToken).ConfigureAwait(false);
        await EndOrphansAsync(rows, reports, at).WaitAsync(cancellationToken).ConfigureAwait(false);
        if (reports.Exists(static report => report.Writers is null))
            throw new TransactionConflictException("The snapshot is too old to tell which transactions were open. Nothing was written.");
        ulong max = TransactionIdRows.IdOf(at.Next, lane: 0), min;
        List<ulong> open = [.. reports.SelectMany(static report => report.Writers!)];
        if (locks.Writers.FindStandIn(store.Transaction) is not { } ownStandIn || !open.Remove(ownStandIn))
            ownStandIn = max;
        lock (_gate)
        {
            // A node that did not answer last time may report a writer below the xmin of that time.
            ulong floor = at > _newest.At ? _newest.Xmin : 0;
            open = [.. open.Select(Raise), .. rows.Select(static row => row.Id)];
            min = open.Append(Raise(ownStandIn)).Min();
            if (at > _newest.At)
                _newest = (at, min);

            ulong Raise(ulong standIn) => standIn >= floor ? standIn : floor | TransactionIdRows.StandInLane;
        }

        return [min, max, .. open.Where(id => id != store.FullId?.Value).Order()];
    }

    /// <returns>The answer of <c>pg_xact_status</c>, which is null for an id that is too old.</returns>
    public async Task<string?> FindStatusAsync(ulong id, CancellationToken cancellationToken)
    {
        // In PostgreSQL, 1 and 2 are the bootstrap and the frozen transaction.
        if (id is 1 or 2)
            return "committed";
        Timestamp now = await client.TakeTimestampAsync(cancellationToken).ConfigureAwait(false);
        Timestamp assigned = TransactionIdRows.TimestampOf(id);
        if (assigned > now)
            throw new SqlException(SqlState.InvalidParameterValue, $"transaction ID {id} is in the future");
        if (now.Time - assigned.Time >= TransactionIdRows.AbortsKept)
            return null;
        List<WritersReport> reports = await locks.CollectWritersAsync(now).WaitAsync(cancellationToken).ConfigureAwait(false);
        if (id == TransactionIdRows.IdOf(assigned, TransactionIdRows.StandInLane))
            return reports.Exists(report => report.Writers?.Contains(id) == true) ? "in progress" : null;
        OpenTransaction[] rows = await TransactionIdRows.ReadAllAsync(client, now, cancellationToken).ConfigureAwait(false);
        await EndOrphansAsync(rows, reports, now).WaitAsync(cancellationToken).ConfigureAwait(false);
        return Array.Exists(rows, row => row.Id == id) ? "in progress"
            : await TransactionIdRows.IsAbortedAsync(client, id, now, cancellationToken).ConfigureAwait(false) ? "aborted" : "committed";
    }

    private Task EndOrphansAsync(OpenTransaction[] rows, List<WritersReport> reports, Timestamp at)
    {
        HashSet<Guid> owners = [.. reports.SelectMany(static report => report.Owners)];
        Task ending = Task.WhenAll(rows
            .Where(row => at.Milliseconds - row.AssignedAt.Milliseconds >= OrphanMilliseconds && !owners.Contains(row.Owner))
            .Select(row => TryEndAsync(row.Key, row.Owner, isAborted: true)));
        client.Context.Background.Track(ending);
        return ending;
    }

    // A slot whose row may still exist is not used again, because the next row would hide that its transaction has aborted.
    private async Task ReleaseAsync(OpenTransaction row, int slot, bool isAborted)
    {
        if (await TryEndAsync(row.Key, row.Owner, isAborted).ConfigureAwait(false))
            _freeSlots.Push(slot);
    }

    private async Task<bool> TryEndAsync(byte[] key, Guid owner, bool isAborted)
    {
        try
        {
            await TransactionIdRows.EndAsync(client, key, owner, isAborted, client.Context.Stopping).ConfigureAwait(false);
            return true;
        }
        catch (Exception error) when (SystemTransactions.IsOutage(error))
        {
            // The row is an orphan now, and a later snapshot deletes it.
            return false;
        }
    }
}
