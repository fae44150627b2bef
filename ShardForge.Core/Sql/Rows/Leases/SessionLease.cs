using ShardForge.Sql.Syntax;
using ShardForge.Transactions;

namespace ShardForge.Sql.Rows.Leases;

/// <summary>Ties a session to the lease of its node while it has advisory locks or a temporary schema, and terminates it if that lease
/// ends (R72). Used by the session's thread only.</summary>
internal sealed class SessionLease(IRowsSession session)
{
    private NodeLease? _lease;
    private CancellationTokenRegistration _disconnect;
    private Task _cleanUps = Task.CompletedTask;
    private int _useCount;

    /// <summary>Whether the session was terminated because its lease ended. It runs no more statements.</summary>
    public bool IsTerminated { get; private set; }

    /// <summary>Whether a statement may start without <see cref="ConfirmAsync"/>.</summary>
    public bool IsCertain => !IsTerminated && (_lease is null || _lease.IsCertain);

    /// <summary>Returns the lease for one more lock or schema. The caller must call <see cref="Release"/> later.</summary>
    public async ValueTask<NodeLease> UseAsync(CancellationToken cancellationToken)
    {
        if (_lease is null)
        {
            _lease = await session.Engine.Leases.UseAsync(cancellationToken).ConfigureAwait(false);

            // A client that uses a lock for leader election may send no statements while it leads, but it notices a disconnect.
            if (session.Disconnect is { } disconnect)
                _disconnect = _lease.Ended.UnsafeRegister(_ => Disconnect(disconnect), state: null);
        }

        _useCount++;
        return _lease;
    }

    /// <summary>Ends one use of the lease. The node keeps renewing the lease until <paramref name="cleanUp"/> has completed.</summary>
    public void Release(Task cleanUp)
    {
        _cleanUps = _cleanUps.IsCompleted || _cleanUps == cleanUp ? cleanUp : Task.WhenAll(_cleanUps, cleanUp);
        if (--_useCount > 0)
            return;
        _disconnect.Unregister();
        IsTerminated |= _lease!.Ended.IsCancellationRequested;
        session.Engine.Client.Context.Background.Track(ReleaseAfterAsync(_lease, _cleanUps));
        _lease = null;
    }

    /// <summary>Waits while the lease is in doubt.</summary>
    /// <exception cref="SqlException">57P01: the lease has ended.</exception>
    public async ValueTask ConfirmAsync(CancellationToken cancellationToken)
    {
        if (!IsCertain && (IsTerminated || !await _lease!.ConfirmAsync(cancellationToken).ConfigureAwait(false)))
            throw Terminate();
    }

    /// <summary>
    /// Called just before a commit. It ensures that a transaction which writes under advisory locks commits only if the lease is alive at
    /// the commit timestamp, regardless of clocks (R73).
    /// </summary>
    /// <remarks>The lease is read after the snapshot was taken, and its guard key is validated from the snapshot to the commit.</remarks>
    /// <returns>Whether the commit depends on advisory locks.</returns>
    /// <exception cref="SqlException">57P01: the lease has ended.</exception>
    public ValueTask<bool> PrepareCommitAsync(ClientTransaction transaction, CancellationToken cancellationToken) =>
        _lease is null && !IsTerminated ? default : ValidateAsync(transaction, cancellationToken);

    private async ValueTask<bool> ValidateAsync(ClientTransaction transaction, CancellationToken cancellationToken)
    {
        await ConfirmAsync(cancellationToken).ConfigureAwait(false);
        if (!session.Locks.HoldsAny || transaction.Writes.Count == 0)
            return false;
        transaction.KeepUnchanged(LeaseRows.GuardOf(_lease!.Id));
        if (await LeaseRows.ExistsAsync(session.Engine.Client, _lease.Id, cancellationToken).ConfigureAwait(false))
            return true;
        _lease.End();
        throw Terminate();
    }

    /// <summary>Marks the session as ended, and returns the error that tells its client.</summary>
    public SqlException Terminate()
    {
        IsTerminated = true;
        session.Engine.Client.Context.ThrowIfDisposed();
        return new SqlException(
            SqlState.AdminShutdown, "terminating connection because the session has lost its advisory locks and temporary objects")
        {
            Detail = "The cluster has not heard from the session's node, and has ended its lease.",
        };
    }

    /// <inheritdoc cref="Terminate()"/>
    public SqlException Terminate(string message)
    {
        IsTerminated = true;
        return new SqlException(SqlState.AdminShutdown, message);
    }

    private void Disconnect(Action disconnect)
    {
        if (!session.Engine.Client.Context.Stopping.IsCancellationRequested)
            disconnect();
    }

    private async Task ReleaseAfterAsync(NodeLease lease, Task cleanUp)
    {
        await cleanUp.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        session.Engine.Leases.Release(lease);
    }
}
