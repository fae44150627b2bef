using System.Diagnostics;
using ShardForge.Replication.Leaders;
using ShardForge.Replication.Protocol;

namespace ShardForge.Replication.Reads;

/// <summary>The nodes that may hold a lease on one rarely written key, as the key's leader reaches them.</summary>
internal interface IKeyLeaseHolders
{
    byte[] Key { get; }

    /// <summary>Whether the cluster has no other node.</summary>
    bool IsAlone { get; }

    /// <summary>Makes a node give up its lease, or every node for <see cref="LeaderState.UnknownHolders"/>. The task never fails.</summary>
    /// <returns>False if a lease may still be in use.</returns>
    Task<bool> RevokeAsync(string node);

    /// <summary>Makes a node give up its lease on the rows of a table (R96), or without rows all nodes give up all of theirs.</summary>
    Task<bool> RevokeTableAsync(string node, KeyRange? rows);
}

/// <summary>Grants read leases on one key at its leader, and revokes them before the key is written (R81).</summary>
/// <remarks><code>
/// grant   no write is registered on the key ─► record the holder ─► check the leader's lease ─► read the key
/// write   register ─► revoke each recorded lease, or wait until it has expired ─► ask the oracle
/// </code>
/// Recording and registering both happen under the gate, so one of the two sees the other. The writer takes no part in this, and may run
/// an older build or die at any moment. Thread-safe.
/// </remarks>
internal sealed class KeyLeaseGrants(ReplicaCore core, PointReads reads) : ReplicaPart(core)
{
    /// <summary>How long a leader honours a lease. The holder uses it for a shorter time, counted from before its request.</summary>
    public static readonly TimeSpan Life = TimeSpan.FromSeconds(1.25);

    private readonly IKeyLeaseHolders? _holders = core.Options.KeyLeaseHolders;
    private readonly ulong _keyHash = KeyComparer.Hash(core.Options.KeyLeaseHolders?.Key);

    /// <summary>Grants a lease, and answers like a get of the newest value (R08).</summary>
    public async ValueTask<ShardResponse> GrantAsync(KeyLeaseRequest request, Epoch epoch, CancellationToken cancellationToken)
    {
        try
        {
            (LeaderState? leader, ShardResponse? refusal) = await EnterAsync(cancellationToken).ConfigureAwait(false);
            if (leader is null || _holders is null)
                return refusal ?? NotLeader();
            ShardShape shape = Core.Shape;
            if (CheckKey(shape, epoch, _holders.Key) is { } wrong)
                return wrong;
            while (TryRecord(leader, request.Holder) is { } waiter)
            {
                if (!await waiter.Task.WaitAsync(cancellationToken).ConfigureAwait(false))
                    return NotLeader();
            }

            return await MayReadAsync(leader, cancellationToken).ConfigureAwait(false) && !leader.IsLost
                ? reads.ReadChecked(shape, _holders.Key, Timestamp.Max, request.Decided, out _) : NotLeader();
        }
        catch (OperationCanceledException error)
        {
            return Responses.TimedOut("writes of the key", error);
        }
    }

    /// <summary>Whether a registered write changes the leased key while a node may hold a lease on it.</summary>
    public bool MustRevokeFor(RegisteredWrite write) => _holders is not null && write.Request.Step is WriteStep.Commit or WriteStep.Prewrite
        && write.KeyHashes.AsSpan().Contains(_keyHash) && FindLive(write.Leader).Length > 0;

    /// <summary>Completes when no node uses a lease any more. The write must be registered, so that none is granted meanwhile.</summary>
    public Task RevokeAsync(RegisteredWrite write, CancellationToken cancellationToken) =>
        Task.WhenAll(FindLive(write.Leader).Select(lease => RevokeAsync(write.Leader, lease.Key, lease.Value, cancellationToken)));

    private static TimeSpan TimeLeft(long grantedAt) =>
        Life - Stopwatch.GetElapsedTime(grantedAt) is { Ticks: > 0 } left ? left : TimeSpan.Zero;

    /// <returns>Null if the holder was recorded, or else a waiter for the writes that are registered on the key.</returns>
    private ReadWaiter? TryRecord(LeaderState leader, string holder)
    {
        lock (Core.Gate)
        {
            // Client nodes come and go, each with a new id.
            if (!leader.KeyLeases.ContainsKey(holder))
            {
                foreach ((string expired, _) in leader.KeyLeases.Where(static lease => TimeLeft(lease.Value) == TimeSpan.Zero))
                    leader.KeyLeases.Remove(expired);
            }

            ReadWaiter? waiter = leader.IsLost ? null : leader.WaitForKeyLocked(_holders!.Key);
            if (waiter is null)
                leader.KeyLeases[holder] = Stopwatch.GetTimestamp();
            return waiter;
        }
    }

    private KeyValuePair<string, long>[] FindLive(LeaderState leader)
    {
        bool isAlone = _holders!.IsAlone;
        lock (Core.Gate)
        {
            return [.. leader.KeyLeases.Where(lease =>
                TimeLeft(lease.Value) > TimeSpan.Zero && !(isAlone && lease.Key is LeaderState.UnknownHolders))];
        }
    }

    private async Task RevokeAsync(LeaderState leader, string holder, long grantedAt, CancellationToken cancellationToken)
    {
        Task<bool> revoking = _holders!.RevokeAsync(holder);
        await ((Task)revoking).WaitAsync(TimeLeft(grantedAt), cancellationToken).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        if (!revoking.IsCompleted || !await revoking.ConfigureAwait(false))
            await Task.Delay(TimeLeft(grantedAt), cancellationToken).ConfigureAwait(false);
        lock (Core.Gate)
        {
            if (leader.KeyLeases.GetValueOrDefault(holder) == grantedAt)
                leader.KeyLeases.Remove(holder);
        }
    }
}
