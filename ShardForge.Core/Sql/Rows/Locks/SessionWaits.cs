using ShardForge.Common;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types.Times;

namespace ShardForge.Sql.Rows.Locks;

/// <summary>The kind of lock that a session waits for. The numbers are sent between nodes.</summary>
internal enum WaitKind
{
    Row = 0,
    Table = 1,
    Advisory = 2,
}

/// <summary>One wait of a session for a lock.</summary>
internal sealed class SessionWait(WaitKind kind)
{
    /// <summary>The requested table lock, or the table of the requested row.</summary>
    public TableLock Table { get; init; }

    public byte[]? RowKey { get; init; }

    /// <summary>The session's place among the waiters of its node for the same lock, or null if it does not queue there.</summary>
    public LocalLockQueues.Position? Position { get; init; }

    /// <summary>Whether the session already holds another lock mode on the same table.</summary>
    public bool IsUpgrade { get; init; }

    /// <summary>Moves the request to the head of its queue.</summary>
    public Func<Task>? Promote { get; init; }

    /// <summary>The start of the wait in microseconds since 2000-01-01 UTC, the same unit as <see cref="CheckAt"/>.</summary>
    public long Since { get; set; }

    public long CheckAt { get; set; }

    /// <summary>Whether a deadlock of this wait may be ended before <see cref="CheckAt"/> (<see cref="EarlyDeadlockChecks"/>).</summary>
    public bool MayEndEarly { get; set; }

    public bool HasPassedCheck
    {
        get => Volatile.Read(ref field);
        set => Volatile.Write(ref field, value);
    }

    public WaitReport Report() => new(kind, Table, Since, CheckAt, HasPassedCheck, MayEndEarly);
}

/// <summary>Runs a session's lock waits: publishes each wait, applies <c>lock_timeout</c>, and detects deadlocks (R64).</summary>
internal sealed class SessionWaits(IRowsSession session)
{
    private static readonly TimeSpan s_recheckMin = TimeSpan.FromMilliseconds(20), s_recheckMax = TimeSpan.FromSeconds(1);

    private long _lastSince;

    /// <summary>The running statement's place at the node's gate. A statement that waits for something else steps aside.</summary>
    public AdmissionTicket Ticket { get; } = new(session.Engine.Client.Context.Gate, AdmissionPolicy.StatementWeight);

    /// <summary>Gives up the place of the large message that the statement came in, or is null.</summary>
    public Action? LeaveMessageRoom { get; set; }

    /// <summary>Gives up all that others queue for, because the statement begins to wait for something other than the node.</summary>
    public void StepAside()
    {
        Ticket.StepAside();
        LeaveMessageRoom?.Invoke();
        session.TableLocks.Shared.Transaction?.StepAside();
    }

    /// <summary>Runs <paramref name="wait"/>, which ends when the lock is held or its token is cancelled.</summary>
    /// <exception cref="SqlException">55P03 after <c>lock_timeout</c>, or 40P01 if this session is the deadlock victim.</exception>
    public async ValueTask RunAsync(SessionWait what, Func<CancellationToken, Task> wait, CancellationToken cancellationToken)
    {
        StepAside();
        SettingsView settings = session.Settings.View;
        TimeProvider clock = session.Engine.Client.Context.TimeProvider;
        what.Since = _lastSince = Math.Max(_lastSince + 1, Timestamps.ToMicroseconds(clock.GetUtcNow()));
        what.CheckAt = what.Since + (long)settings.DeadlockTimeout.TotalMicroseconds;
        what.MayEndEarly = what.RowKey is not null && EarlyDeadlockChecks.AreAllowedBy(settings);
        LockingSession shared = session.TableLocks.Shared;
        using CancellationTokenSource stop = CancellationTokenSource.CreateLinkedTokenSource(cancellationToken);
        using Deadline deadline = settings.LockTimeout > TimeSpan.Zero
            ? new Deadline(settings.LockTimeout, clock, stop.Token) : Deadline.WithoutLimit(stop.Token, CancellationToken.None);
        shared.Wait = what;
        Task waiting = wait(deadline.Token);
        string? deadlock = null;
        session.Engine.Locks.Checks.CountWait(1);
        try
        {
            deadlock = await WatchAsync(what, waiting, settings.DeadlockTimeout, deadline.Token).ConfigureAwait(false);
        }
        finally
        {
            session.Engine.Locks.Checks.CountWait(-1);
            if (!waiting.IsCompleted)
                await stop.CancelAsync().ConfigureAwait(false);
            await waiting.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            shared.Wait = null;
        }

        try
        {
            await waiting.ConfigureAwait(false);
        }
        catch (OperationCanceledException error) when (!cancellationToken.IsCancellationRequested)
        {
            throw deadlock is not null
                ? new SqlException(SqlState.Deadlock, "deadlock detected", innerException: error) { Detail = deadlock }
                : new SqlException(SqlState.LockNotAvailable, "canceling statement due to lock timeout", innerException: error);
        }
    }

    /// <returns>The description of a deadlock whose victim is this session, or null when the wait is over.</returns>
    private async Task<string?> WatchAsync(SessionWait what, Task waiting, TimeSpan timeout, CancellationToken cancellationToken)
    {
        // Two holders of a table lock that both wait to upgrade it always deadlock, so PostgreSQL reports that without waiting.
        int self = session.ProcessId;
        if (what.IsUpgrade && await FindAsync(graph => graph.FindUpgradeCycle(self)).ConfigureAwait(false) is { } pair)
            return pair;

        EarlyDeadlockChecks early = session.Engine.Locks.EarlyChecks;
        if (what.MayEndEarly && early.AreWanted)
        {
            await waiting.WaitAsync(EarlyDeadlockChecks.Delay, CancellationToken.None)
                .ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            timeout -= EarlyDeadlockChecks.Delay;
            if (!waiting.IsCompleted && what.Position is not { IsParked: true } && early.TryStart()
                && await FindAsync(graph => graph.FindCycleToEndEarly(self)).ConfigureAwait(false) is { } young)
            {
                early.NoteDeadlock(wasEarly: true);
                return young;
            }
        }

        // Later checks find cycles that formed without a new wait, for example when a row lock passes to the next waiter.
        for (TimeSpan pause = timeout; ; pause = TimeSpan.FromTicks(Math.Clamp(2 * pause.Ticks, s_recheckMin.Ticks, s_recheckMax.Ticks)))
        {
            await waiting.WaitAsync(pause, CancellationToken.None).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            if (waiting.IsCompleted)
                return null;
            if (await CheckAsync(what, waiting, cancellationToken).ConfigureAwait(false) is { } cycle)
                return cycle;
        }

        async Task<string?> FindAsync(Func<WaitForGraph, List<int>?> find) =>
            await CollectAsync(waiting, isUrgent: true, cancellationToken).ConfigureAwait(false) is { } graph && find(graph) is { } members
                ? await ConfirmAsync(graph, members, waiting, cancellationToken).ConfigureAwait(false) : null;
    }

    private async Task<string?> CheckAsync(SessionWait what, Task waiting, CancellationToken cancellationToken)
    {
        int self = session.ProcessId;
        if (await CollectAsync(waiting, isUrgent: false, cancellationToken).ConfigureAwait(false) is not { } graph)
            return null;
        if (graph.FindCycleToEnd(self) is { } cycle)
        {
            if (what.MayEndEarly)
                session.Engine.Locks.EarlyChecks.NoteDeadlock(wasEarly: false);
            return await ConfirmAsync(graph, cycle, waiting, cancellationToken).ConfigureAwait(false);
        }

        if (what.Promote is { } promote && graph.IsInSoftDeadlock(self))
            await promote().ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        else if (!graph.IsInCycle(self))
            what.HasPassedCheck = true;
        return null;
    }

    // The nodes answered at different times. The cycle is real only if a second graph shows its members in the same waits.
    private async Task<string?> ConfirmAsync(WaitForGraph graph, List<int> cycle, Task waiting, CancellationToken cancellationToken) =>
        (await CollectAsync(waiting, isUrgent: true, cancellationToken).ConfigureAwait(false))?.Confirms(cycle, graph) == true
            ? graph.Describe(cycle) : null;

    /// <returns>Null if the wait has ended first, or the cluster did not answer.</returns>
    private async Task<WaitForGraph?> CollectAsync(Task waiting, bool isUrgent, CancellationToken cancellationToken)
    {
        Task<WaitForGraph?> collecting = session.Engine.Locks.Checks.CollectAsync(isUrgent, cancellationToken);
        await Task.WhenAny(waiting, collecting).ConfigureAwait(false);
        return waiting.IsCompleted ? null : await collecting.ConfigureAwait(false);
    }
}
