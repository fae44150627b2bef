using System.Collections.Immutable;
using System.Diagnostics;
using System.Runtime.InteropServices;
using ShardForge.Common;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;
using ShardForge.Transactions;

namespace ShardForge.Sql.Rows.Locks;

/// <summary>Takes and releases the table locks of one session (R63). Not thread-safe.</summary>
/// <remarks>
/// A strong lock is claimed from all nodes in one round. If any node refuses, the session gives up its reservations, waits in all queues,
/// and claims again. Two sessions that claim at once may both be refused, and then the earlier ticket wins the next round. A request that
/// passes the queue ignores tickets, so a waiter whose claim was refused also pauses for a random time before its next one.
/// </remarks>
internal sealed class SessionTableLocks : IDisposable
{
    // From this number of locks, they are indexed, and requests no longer repeat them.
    private const int ManyLocks = 32;

    private static readonly TimeSpan s_firstHold = TimeSpan.FromMilliseconds(250);
    private static readonly TimeSpan s_contendedPause = TimeSpan.FromMilliseconds(1);
    private static readonly Backoff s_claimBackoff = new(TimeSpan.FromMilliseconds(4), TimeSpan.FromSeconds(1));

    private readonly IRowsSession _session;
    private readonly ClusterLocks _cluster;
    private readonly TransactionContext _context;
    private readonly DatabaseId _database;
    private ImmutableList<TableLock> _strong = [];
    private Dictionary<TableLock, int>? _modes;
    private volatile State? _told;
    private long _version, _series;
    private int _isRenewing, _sentCount, _indexedCount;

    private sealed record State(long Version, long Series, ImmutableList<TableLock> Held, StrongLockRequest? Pending, ulong Lease);

    public SessionTableLocks(IRowsSession session)
    {
        (_session, _cluster, _context) = (session, session.Engine.Locks, session.Engine.Client.Context);
        _database = session.Engine.Database;
        Shared = new LockingSession(_context.NextId(), session.ProcessId) { CreatedAt = _context.TimeProvider.GetUtcNow() };
        _cluster.Local.Add(Shared);
    }

    public LockingSession Shared { get; }

    /// <summary>Completes when every release so far has reached all reachable nodes.</summary>
    public Task Released { get; private set; } = Task.CompletedTask;

    /// <summary>The position that a savepoint remembers for <see cref="ReleaseSince"/>.</summary>
    public int Mark => Shared.Held.Count;

    /// <summary>Returns a lock as other sessions know it. Copies of a template have objects with the same ids.</summary>
    public TableLock Qualify(TableLock wanted) =>
        _database.IsDefault || wanted.Kind is LockTargetKind.Catalog or LockTargetKind.Role or LockTargetKind.Database
            ? wanted : wanted with { Database = _database };

    public bool Holds(TableLock wanted) => (ModesOn(wanted) & wanted.Mode.Bit()) != 0;

    /// <summary>Returns a bit mask of the modes held on the lock's target.</summary>
    public int ModesOn(TableLock target)
    {
        target = Qualify(target);
        if (Shared.Held.Count < ManyLocks)
            return Shared.ModesOn(target);
        for (_modes ??= []; _indexedCount < Shared.Held.Count; _indexedCount++)
        {
            TableLock held = Shared.Held[_indexedCount].Lock;
            CollectionsMarshal.GetValueRefOrAddDefault(_modes, held with { Mode = TableLockMode.None }, out _) |= held.Mode.Bit();
        }

        return _modes.GetValueOrDefault(target with { Mode = TableLockMode.None });
    }

    /// <summary>Returns true if the lock is already held, or is weak and could be taken without queueing.</summary>
    public bool TryTake(TableLock wanted) =>
        Holds(wanted)
        || (wanted.Mode.IsWeak() && Shared.Transaction?.Lease.TryUse() != false && _cluster.Local.TryTakeAtOnce(Shared, Qualify(wanted)));

    /// <returns>False if the lock is not available immediately, and <paramref name="waits"/> is false.</returns>
    /// <exception cref="SqlException">55P03 after <c>lock_timeout</c>, or 40P01.</exception>
    public ValueTask<bool> TakeAsync(TableLock wanted, bool waits, CancellationToken cancellationToken) =>
        TryTake(wanted) ? new(result: true)
        : wanted.Mode.IsWeak() ? TakeWeakAsync(Qualify(wanted), waits, cancellationToken)
        : TakeStrongAsync(Qualify(wanted), waits, cancellationToken);

    /// <summary>
    /// Takes a strong lock without making writers queue behind a long transaction, as CREATE INDEX CONCURRENTLY requires.
    /// </summary>
    /// <remarks>
    /// The session first waits for the current writers without blocking new ones, and then blocks new writers for 250 ms while it tries to
    /// get the lock. If that is too short, it lets them in again and retries with twice the time.
    /// </remarks>
    public async ValueTask TakeBetweenWritersAsync(TableLock wanted, CancellationToken cancellationToken)
    {
        wanted = Qualify(wanted);
        for (TimeSpan hold = s_firstHold; !Holds(wanted); hold *= 2)
        {
            StrongLockRequest watch = await NewRequestAsync(wanted, StrongLockStep.Watch, cancellationToken).ConfigureAwait(false);
            try
            {
                await _session.Waits.RunAsync(new SessionWait(WaitKind.Table) { Table = wanted }, async cancellation =>
                {
                    while (!await TellAsync(watch, cancellation).ConfigureAwait(false))
                        Shared.Transaction?.CheckInTime();
                }, cancellationToken).ConfigureAwait(false);
            }
            finally
            {
                Announce();
            }

            using Deadline moment = new(hold, TimeProvider.System, cancellationToken);
            try
            {
                await TakeStrongAsync(wanted, waits: true, moment.Token).ConfigureAwait(false);
            }
            catch (OperationCanceledException) when (!cancellationToken.IsCancellationRequested)
            {
                _context.ThrowIfDisposed();
            }
        }
    }

    private async ValueTask<bool> TakeWeakAsync(TableLock wanted, bool waits, CancellationToken cancellationToken)
    {
        await UseLeaseAsync(cancellationToken).ConfigureAwait(false);
        NodeTableLocks node = _cluster.Local;
        int heldModes = ModesToPassWaiters(wanted, waits);
        NodeTableLocks.Request request = node.Enqueue(Shared, wanted, heldModes);
        try
        {
            if (request.IsGranted || !waits)
                return request.IsGranted;
            SessionWait wait = new(WaitKind.Table) { Table = wanted, IsUpgrade = heldModes != 0, Promote = () => Promote(node, request) };
            await _session.Waits.RunAsync(wait, async cancellation =>
            {
                while (!await node.WaitAsync(request, cancellation).ConfigureAwait(false))
                    Shared.Transaction?.CheckInTime();
            }, cancellationToken).ConfigureAwait(false);
            return true;
        }
        finally
        {
            node.Leave(request);
        }

        static Task Promote(NodeTableLocks node, NodeTableLocks.Request request)
        {
            node.Promote(request);
            return Task.CompletedTask;
        }
    }

    private async ValueTask<bool> TakeStrongAsync(TableLock wanted, bool waits, CancellationToken cancellationToken)
    {
        StrongLockRequest pending = await NewRequestAsync(wanted, StrongLockStep.Claim, cancellationToken).ConfigureAwait(false);
        pending = pending with { HeldModes = ModesToPassWaiters(wanted, waits), IsNoWait = !waits };
        bool isHeld = false;
        using LocalLockQueues.Position? position = waits && pending.HeldModes == 0
            ? _cluster.Queues.Join(wanted, Shared.ProcessId, LocalLockQueues.OtherWaitersMax) : null;
        try
        {
            isHeld = position is not { IsParked: true } && await TellAsync(pending, cancellationToken).ConfigureAwait(false);
            if (isHeld || !waits)
                return isHeld;
            SessionWait wait = new(WaitKind.Table)
            {
                Table = wanted,
                IsUpgrade = pending.HeldModes != 0,
                Promote = () =>
                {
                    pending = pending with { IsPromoted = true };
                    position?.Promote();
                    return Task.CompletedTask;
                },
            };
            await _session.Waits.RunAsync(wait, async cancellation =>
            {
                await (position?.WaitAsync(Shared, cancellation) ?? Task.CompletedTask).ConfigureAwait(false);
                int claims = 0;
                while (!await TellAsync(pending with { Step = StrongLockStep.Wait }, cancellation).ConfigureAwait(false)
                    || !await ClaimAsync(pending, refusals: claims++, cancellation).ConfigureAwait(false))
                {
                    Shared.Transaction?.CheckInTime();
                }
            }, cancellationToken).ConfigureAwait(false);
            return isHeld = true;
        }
        finally
        {
            if (isHeld)
            {
                lock (Shared.Gate)
                    Shared.Held.Add((wanted, 0));

                // The nodes already treat the reservation like a held lock, so they can learn of the grant with the next message.
                _strong = _strong.Add(wanted);
                _told = NewState(pending: null);
            }
            else if (position is not { IsParked: true })
            {
                Announce();
            }
        }
    }

    private async Task<bool> ClaimAsync(StrongLockRequest claim, int refusals, CancellationToken cancellationToken)
    {
        if (refusals > 0)
            await Task.Delay(s_claimBackoff.After(refusals) * _context.NextRandom(), cancellationToken).ConfigureAwait(false);
        return await TellAsync(claim, cancellationToken).ConfigureAwait(false);
    }

    private async ValueTask<StrongLockRequest> NewRequestAsync(TableLock wanted, StrongLockStep step, CancellationToken cancellationToken)
    {
        await UseLeaseAsync(cancellationToken).ConfigureAwait(false);
        Timestamp ticket = await _session.Engine.Client.TakeTimestampAsync(cancellationToken).ConfigureAwait(false);
        return new(wanted, ticket.Value, ModesOn(wanted), step);
    }

    // Without a transaction, a lock is held only during a call of a sequence, and protects no commit.
    private ValueTask UseLeaseAsync(CancellationToken cancellationToken) =>
        Shared.Transaction?.Lease is { } lease && !lease.TryUse() ? lease.UseAsync(cancellationToken) : default;

    // A session passes the waiters that wait for a mode which it holds. With NOWAIT it fails behind them, as in PostgreSQL 16.
    private int ModesToPassWaiters(TableLock wanted, bool waits) => waits ? ModesOn(wanted) : 0;

    private State NewState(StrongLockRequest? pending) => new(++_version, _series, _strong, pending, Shared.Transaction?.Lease.Number ?? 0);

    private Task<StrongLockAnswer> BroadcastAsync(State state, int omitted = 0, bool isClaim = false) => _cluster.BroadcastAsync(
        new StrongLockMessage(Shared.Id.High, Shared.Id.Low, Shared.ProcessId, state.Version,
            [.. state.Held.GetRange(omitted, state.Held.Count - omitted)], state.Pending)
        {
            OmittedCount = omitted,
            Series = state.Series,
            Lease = state.Lease,
        },
        isClaim);

    private async Task<bool> TellAsync(StrongLockRequest pending, CancellationToken cancellationToken)
    {
        // A contended claim is decided by the next round, unless the other session's node cannot be reached.
        for (long begun = Stopwatch.GetTimestamp(); ;)
        {
            int omitted = _sentCount >= ManyLocks ? _sentCount : 0;

            // A waiter that only asks again keeps its version, so that the nodes need not look at their queues again.
            State state = _told = pending.Step == StrongLockStep.Wait && _told is { } last && last.Pending == pending ? last
                : NewState(pending);
            Task<StrongLockAnswer> telling = BroadcastAsync(state, omitted, isClaim: pending.Step == StrongLockStep.Claim);
            if (Interlocked.Exchange(ref _isRenewing, 1) == 0)
                _context.Background.Track(RenewAsync());
            StrongLockAnswer answer = await telling.WaitAsync(cancellationToken).ConfigureAwait(false);
            if (answer == StrongLockAnswer.Unavailable)
            {
                _context.ThrowIfDisposed();
                throw new ShardUnavailableException(
                    $"A table lock needs the metadata group, which did not answer in time.{_context.Router.Problems} Nothing was written.");
            }

            _sentCount = answer == StrongLockAnswer.Incomplete ? 0 : _strong.Count;
            if (answer == StrongLockAnswer.Incomplete)
                continue;
            TimeSpan waited = Stopwatch.GetElapsedTime(begun);
            if (answer != StrongLockAnswer.Contended || waited > NodeTableLocks.Life)
                return answer == StrongLockAnswer.Free;
            await Task.Delay(s_contendedPause + (waited / 4), cancellationToken).ConfigureAwait(false);
        }
    }

    private void Announce()
    {
        _strong = [.. Shared.Held.Select(static each => each.Lock).Where(static held => !held.Mode.IsWeak())];
        (_series, _sentCount) = (_series + 1, 0);
        Task telling = BroadcastAsync(_told = NewState(pending: null));
        _context.Background.Track(Released = Released.IsCompleted ? telling : Task.WhenAll(Released, telling));
    }

    // A waiter's own requests renew its locks, but an unresponsive node can delay those requests, so this loop runs for waiters too.
    // Under a lease they need no renewal, because a node asks before it drops them.
    private async Task RenewAsync()
    {
        do
        {
            while (_told is { Held.Count: > 0 } or { Pending: not null } && !_context.Stopping.IsCancellationRequested)
            {
                await Task.Delay(NodeTableLocks.Poll, _context.Stopping).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
                if (_told is ({ Held.Count: > 0 } or { Pending: not null, Lease: 0 }) and var told
                    && Shared.Transaction?.IsAbandoned != true)
                {
                    _context.Background.Track(BroadcastAsync(told));
                }
            }

            Volatile.Write(ref _isRenewing, 0);
        }
        while (_told is { Held.Count: > 0 } or { Pending: not null } && !_context.Stopping.IsCancellationRequested
            && Interlocked.Exchange(ref _isRenewing, 1) == 0);
    }

    /// <summary>Releases the locks that were taken after the mark, except those that <paramref name="isKept"/> names.</summary>
    public void ReleaseSince(int mark, Predicate<TableLock>? isKept = null)
    {
        bool hadStrong = false;
        for (int at = Shared.Held.Count - 1; at >= mark; at--)
        {
            TableLock held = Shared.Held[at].Lock;
            if (isKept?.Invoke(held) == true)
                continue;
            lock (Shared.Gate)
                Shared.Held.RemoveAt(at);
            (_modes, _indexedCount) = (null, 0);
            hadStrong |= !held.Mode.IsWeak();
            _cluster.Local.NoteReleased(held);
        }

        if (hadStrong)
            Announce();
    }

    /// <summary>Downgrades a strong lock to a mode that admits writers, and still blocks the same DDL.</summary>
    public void LetWritersIn(TableLock held)
    {
        int at = Shared.Held.FindIndex(each => each.Lock == held);
        TableLockMode lower = held.Mode == TableLockMode.Share ? TableLockMode.IndexBuild : TableLockMode.ShareUpdateExclusive;
        lock (Shared.Gate)
            Shared.Held[at] = (held with { Mode = lower }, 0);
        (_modes, _indexedCount) = (null, 0);
        Announce();
    }

    /// <summary>Keeps the locks until a commit is settled (R104), and then disposes of this object. The session must not use it again.
    /// </summary>
    public void Detach(Task settled)
    {
        Shared.IsDetached = true;
        _context.Background.Track(DisposeAfterAsync(settled));
    }

    private async Task DisposeAfterAsync(Task settled)
    {
        await settled.ConfigureAwait(false);
        Dispose();
    }

    public void Dispose()
    {
        ReleaseSince(mark: 0);
        _cluster.Local.Remove(Shared);
    }
}
