using ShardForge.Sql.Language;

namespace ShardForge.Sql.Session.Advisory;

/// <summary>The advisory locks of one session: those that last as long as it does, and those of its transaction.</summary>
/// <remarks>A session may take a lock several times, and must give it back as often; other nodes see it once.</remarks>
internal sealed class SessionLocks(SqlSession session)
{
    private readonly Dictionary<(AdvisoryKey Key, bool IsShared), HeldLock> _held = [];
    private Task _givingBack = Task.CompletedTask;

    private sealed class HeldLock(NodeLease lease)
    {
        public NodeLease Lease { get; } = lease;

        public int SessionCount { get; set; }

        public bool IsOfTransaction { get; set; }
    }

    private AdvisoryLocks Shared => session.Engine.AdvisoryLocks;

    public bool HoldsAny => _held.Count > 0;

    public static SqlException Lost() =>
        new("57P01", "the session has lost its advisory locks: its node was cut off from the cluster");

    /// <exception cref="SqlException">57P01: somebody else may have the locks. It is said once, and then the session has none.</exception>
    public void ThrowIfLost()
    {
        if (_held.Count == 0 || !_held.Values.Any(static held => held.Lease.IsLost))
            return;
        GiveBack([.. _held.Keys]);
        throw Lost();
    }

    /// <returns>False: others have it, and <paramref name="waits"/> is false.</returns>
    public async ValueTask<bool> TakeAsync(
        AdvisoryKey key, bool isShared, bool isOfTransaction, bool waits, CancellationToken cancellationToken)
    {
        await _givingBack.ConfigureAwait(false);
        if (!_held.TryGetValue((key, isShared), out HeldLock? held))
        {
            NodeLease lease = await Shared.UseLeaseAsync(cancellationToken).ConfigureAwait(false);
            LockHolder holder = new(lease.Id, session.ProcessId, isShared);
            bool isTaken = false;
            try
            {
                isTaken = await Shared.TakeAsync(key, holder, waits, cancellationToken).ConfigureAwait(false);
            }
            catch
            {
                // It may have been taken all the same, with the answer on its way.
                session.Engine.Client.Context.Background.Track(GiveBackAsync([(key, isShared, lease)]));
                throw;
            }

            if (!isTaken)
            {
                await Shared.ForgetAsync(lease).ConfigureAwait(false);
                return false;
            }

            _held.Add((key, isShared), held = new HeldLock(lease));
        }

        if (isOfTransaction)
            held.IsOfTransaction = true;
        else
            held.SessionCount++;
        return true;
    }

    /// <returns>False: the session has no such lock, or only for its transaction.</returns>
    public async ValueTask<bool> ReleaseAsync(AdvisoryKey key, bool isShared)
    {
        if (!_held.TryGetValue((key, isShared), out HeldLock? held) || held.SessionCount == 0)
            return false;
        if (--held.SessionCount == 0 && !held.IsOfTransaction)
        {
            GiveBack([(key, isShared)]);
            await _givingBack.ConfigureAwait(false);
        }

        return true;
    }

    /// <summary>Those of the session; its transaction keeps its own.</summary>
    public async ValueTask ReleaseAllAsync()
    {
        foreach (HeldLock held in _held.Values)
            held.SessionCount = 0;
        GiveBack([.. _held.Where(static pair => !pair.Value.IsOfTransaction).Select(static pair => pair.Key)]);
        await _givingBack.ConfigureAwait(false);
    }

    public void EndTransaction()
    {
        if (_held.Count == 0)
            return;
        foreach (HeldLock held in _held.Values)
            held.IsOfTransaction = false;
        GiveBack([.. _held.Where(static pair => pair.Value.SessionCount == 0).Select(static pair => pair.Key)]);
    }

    public void EndSession() => GiveBack([.. _held.Keys]);

    /// <summary>In the background; whoever takes the next lock waits for it.</summary>
    private void GiveBack(IReadOnlyList<(AdvisoryKey Key, bool IsShared)> keys)
    {
        if (keys.Count == 0)
            return;
        List<(AdvisoryKey Key, bool IsShared, NodeLease Lease)> gone = [];
        foreach ((AdvisoryKey key, bool isShared) in keys)
        {
            _held.Remove((key, isShared), out HeldLock? held);
            gone.Add((key, isShared, held!.Lease));
        }

        _givingBack = Task.WhenAll(_givingBack, GiveBackAsync(gone));
        session.Engine.Client.Context.Background.Track(_givingBack);
    }

    private async Task GiveBackAsync(IReadOnlyList<(AdvisoryKey Key, bool IsShared, NodeLease Lease)> locks)
    {
        foreach ((AdvisoryKey key, bool isShared, NodeLease lease) in locks)
        {
            try
            {
                LockHolder holder = new(lease.Id, session.ProcessId, isShared);
                await Shared.GiveBackAsync(key, holder, CancellationToken.None).ConfigureAwait(false);
            }
            catch (Exception error) when (error is ShardForgeException or OperationCanceledException or ObjectDisposedException)
            {
                // It ends with the lease of the node at the latest: a lock that could not be given back must not be kept alive by it.
                lease.End();
            }

            await Shared.ForgetAsync(lease).ConfigureAwait(false);
        }
    }
}
