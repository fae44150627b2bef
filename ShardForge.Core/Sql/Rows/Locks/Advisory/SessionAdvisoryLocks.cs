using System.Collections.Immutable;
using ShardForge.Sql.Rows.Leases;
using ShardForge.Sql.Syntax;

namespace ShardForge.Sql.Rows.Locks.Advisory;

/// <summary>The session-level and transaction-level advisory locks of one session.</summary>
/// <remarks>
/// A session may take a lock several times and must release it as often, but other sessions see one holder. A release runs in the
/// background, and <see cref="Released"/> is awaited before the client gets the result of the releasing statement.
/// </remarks>
internal sealed class SessionAdvisoryLocks(IRowsSession session)
{
    private readonly Dictionary<(AdvisoryKey Key, bool IsShared), HeldLock> _held = [];

    // The locks of the transaction, in the order in which it first took them.
    private readonly List<HeldLock> _ofTransaction = [];

    internal sealed class HeldLock(AdvisoryKey key, AdvisoryRequest request, NodeLease lease)
    {
        public AdvisoryKey Key { get; } = key;

        public AdvisoryRequest Request { get; } = request;

        public NodeLease Lease { get; } = lease;

        public bool IsOfTransaction { get; set; }
    }

    /// <summary>How often each lock is held at session level.</summary>
    public ImmutableDictionary<HeldLock, long> Counts { get; private set; } = [];

    public bool HoldsAny => _held.Count > 0;

    /// <summary>Completes when every lock that the session has released so far is free for others. It never fails.</summary>
    public Task Released { get; private set; } = Task.CompletedTask;

    private AdvisoryLocks Cluster => session.Engine.AdvisoryLocks;

    /// <returns>False if the request would have to wait, and <paramref name="waits"/> is false.</returns>
    /// <exception cref="SqlException">55P03 after <c>lock_timeout</c>, 40P01 for a deadlock, 57P01 if the lease has ended.</exception>
    public async ValueTask<bool> TakeAsync(
        AdvisoryKey key, bool isShared, bool isOfTransaction, bool waits, CancellationToken cancellationToken)
    {
        key = key with { Database = session.Engine.Database };
        if (!_held.TryGetValue((key, isShared), out HeldLock? held))
        {
            // Reading this property registers the session with its node, so that an administrator can find the holder.
            _ = session.TableLocks;
            await Released.WaitAsync(cancellationToken).ConfigureAwait(false);
            NodeLease lease = await session.Lease.UseAsync(cancellationToken).ConfigureAwait(false);
            held = new HeldLock(key, new AdvisoryRequest(lease.Id, session.ProcessId, isShared), lease);
            AdvisoryOutcome outcome = await RunOrWithdrawAsync(
                held, cancellation => Cluster.RequestAsync(key, held.Request, lease, waits, cancellation), cancellationToken)
                .ConfigureAwait(false);
            if (outcome == AdvisoryOutcome.Queued)
                outcome = await WaitInTimeAsync(held, cancellationToken).ConfigureAwait(false);
            if (outcome != AdvisoryOutcome.Granted)
            {
                session.Lease.Release(Task.CompletedTask);
                return outcome == AdvisoryOutcome.Refused ? false : throw new SqlException(SqlState.Deadlock, "deadlock detected")
                {
                    Detail = $"Process {session.ProcessId} and another one share an advisory lock, and both wait for the exclusive one.",
                };
            }

            _held.Add((key, isShared), held);
        }

        if (!isOfTransaction)
            Counts = Counts.SetItem(held, Counts.GetValueOrDefault(held) + 1);
        else if (!held.IsOfTransaction)
            _ofTransaction.Add(held);
        held.IsOfTransaction |= isOfTransaction;
        return true;
    }

    /// <returns>False if the session does not hold the lock, or only for its transaction.</returns>
    public async ValueTask<bool> ReleaseAsync(AdvisoryKey key, bool isShared)
    {
        key = key with { Database = session.Engine.Database };
        if (!_held.TryGetValue((key, isShared), out HeldLock? held) || !Counts.TryGetValue(held, out long count))
        {
            session.Notices.Add("WARNING", SqlState.Warning, $"you don't own a lock of type {(isShared ? "ShareLock" : "ExclusiveLock")}");
            return false;
        }

        Counts = count == 1 ? Counts.Remove(held) : Counts.SetItem(held, count - 1);
        ReleaseUnused([held]);
        await Released.ConfigureAwait(false);
        return true;
    }

    /// <summary>Releases all session-level locks. Transaction-level locks are kept.</summary>
    public ValueTask ReleaseAllAsync()
    {
        Counts = [];
        ReleaseUnused(_held.Values);
        return new(Released);
    }

    /// <summary>Goes back to earlier <see cref="Counts"/>, because their statement will repeat its requests and releases.</summary>
    /// <exception cref="SqlException">40001: a lock is gone, so the statement would run again without its protection.</exception>
    public void Restore(ImmutableDictionary<HeldLock, long> earlier)
    {
        if (earlier == Counts)
            return;
        if (earlier.Keys.Any(held => _held.GetValueOrDefault((held.Key, held.Request.IsShared)) != held))
            throw new SqlException(SqlState.SerializationFailure, "could not restart a statement that has released an advisory lock");
        Counts = earlier;
        ReleaseUnused(_held.Values);
    }

    /// <summary>Returns what a savepoint has to remember for <see cref="ReleaseSinceAsync"/>.</summary>
    public int Mark() => _ofTransaction.Count;

    /// <summary>Releases the transaction-level locks that were first taken after the mark.</summary>
    public ValueTask ReleaseSinceAsync(int mark)
    {
        ReleaseSince(mark);
        return new(Released);
    }

    /// <summary>
    /// Like <see cref="ReleaseSinceAsync"/>, for a caller that cannot wait. <see cref="Released"/> completes when the locks are free.
    /// </summary>
    public void ReleaseSince(int mark)
    {
        if (mark >= _ofTransaction.Count)
            return;
        List<HeldLock> later = _ofTransaction[mark..];
        _ofTransaction.RemoveRange(mark, later.Count);
        later.ForEach(static held => held.IsOfTransaction = false);
        ReleaseUnused(later);
    }

    public void EndTransaction() => ReleaseSince(mark: 0);

    public void EndSession()
    {
        foreach (HeldLock held in _held.Values)
            held.IsOfTransaction = false;
        Counts = [];
        _ofTransaction.Clear();
        ReleaseUnused(_held.Values);
    }

    private async ValueTask<AdvisoryOutcome> WaitInTimeAsync(HeldLock wanted, CancellationToken cancellationToken)
    {
        AdvisoryOutcome outcome = AdvisoryOutcome.Queued;
        SessionWait wait = new(WaitKind.Advisory)
        {
            Promote = () => Cluster.PromoteAsync(wanted.Key, session.ProcessId, cancellationToken),
        };
        await session.Waits.RunAsync(
            wait, async cancellation => outcome = await WaitAsync(wanted, cancellation).ConfigureAwait(false), cancellationToken)
            .ConfigureAwait(false);
        return outcome;
    }

    /// <summary>
    /// Waits for other sessions to release the lock. On cancellation, the request is withdrawn before the exception is thrown.
    /// </summary>
    private Task<AdvisoryOutcome> WaitAsync(HeldLock wanted, CancellationToken cancellationToken) => RunOrWithdrawAsync(
        wanted, cancellation => Cluster.WaitAsync(wanted.Key, wanted.Request, wanted.Lease, cancellation), cancellationToken);

    private async Task<AdvisoryOutcome> RunOrWithdrawAsync(
        HeldLock wanted, Func<CancellationToken, Task<AdvisoryOutcome>> step, CancellationToken cancellationToken)
    {
        using CancellationTokenSource either = CancellationTokenSource.CreateLinkedTokenSource(wanted.Lease.Ended, cancellationToken);
        try
        {
            return await step(either.Token).ConfigureAwait(false);
        }
        catch
        {
            // The request may be queued, or may even have been granted.
            Release([wanted]);
            await Released.ConfigureAwait(false);
            if (wanted.Lease.Ended.IsCancellationRequested)
                throw session.Lease.Terminate();
            throw;
        }
    }

    private void ReleaseUnused(IEnumerable<HeldLock> candidates)
    {
        HeldLock[] unused = [.. candidates.Where(held => !held.IsOfTransaction && !Counts.ContainsKey(held))];
        foreach (HeldLock held in unused)
            _held.Remove((held.Key, held.Request.IsShared));
        if (unused.Length > 0)
            Release(unused);
    }

    private void Release(HeldLock[] locks)
    {
        Task releasing = Cluster.ReleaseAsync(locks.Select(static held => (held.Key, held.Request)), locks[0].Lease);
        session.Engine.Client.Context.Background.Track(releasing);
        Released = Released.IsCompleted ? releasing : Task.WhenAll(Released, releasing);
        for (int i = 0; i < locks.Length; i++)
            session.Lease.Release(i == 0 ? releasing : Task.CompletedTask);
    }
}
