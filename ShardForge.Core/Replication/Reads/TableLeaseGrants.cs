using System.Diagnostics;
using ShardForge.Common;
using ShardForge.Replication.Leaders;
using ShardForge.Replication.Locks;
using ShardForge.Replication.Protocol;

namespace ShardForge.Replication.Reads;

/// <summary>A node's lease on the rows of a table. Without rows, it stands for the leases that earlier leaders may have granted.</summary>
internal sealed record TableLease(string Holder, KeyRange? Rows, long GrantedAt)
{
    /// <summary>The revocation that all waiting writes share, or null if none has begun. A race only sends a second one.</summary>
    public Task<bool>? Revoking { get; set; }
}

/// <summary>Grants read leases on tables at a shard's leader, and revokes them before a row is written (R96).</summary>
/// <remarks><code>
/// grant   no write is registered on the table ─► record the holder ─► no lock, and no version above the snapshot ─► the leader's lease
/// write   register ─► revoke each recorded lease, or wait until it has expired ─► ask the oracle
/// </code>
/// Recording and registering both happen under the gate, so one of the two sees the other. Thread-safe.
/// </remarks>
internal sealed class TableLeaseGrants(ReplicaCore core, ReplicaLocks locks) : ReplicaPart(core)
{
    /// <summary>How long a leader honours a lease. A write waits this long for a holder that does not answer.</summary>
    public static readonly TimeSpan Life = TimeSpan.FromMilliseconds(250);

    /// <summary>Grants leases on those of up to 64 tables that have not changed since a snapshot.</summary>
    /// <returns>A bit for each table that was granted.</returns>
    public ulong Grant(string holder, Timestamp snapshot, KeyRange[] tables, out Epoch epoch)
    {
        ShardShape shape = Core.Shape;
        epoch = shape.Epoch;
        if (Core.Leader is not { IsServing: true } leader || Options.KeyLeaseHolders is null)
            return 0;
        ulong granted = 0;
        for (int i = 0; i < tables.Length; i++)
        {
            // The first look only keeps a lease that would be refused from delaying a write.
            KeyRange rows = tables[i];
            if (IsUnchanged(leader, rows, snapshot) && TryRecord(leader, holder, rows) && IsUnchanged(leader, rows, snapshot))
                granted |= 1UL << i;
        }

        bool hasLease = Core.Group!.HasLease(leader.Term);
        lock (Core.Gate)
            return hasLease && !leader.IsLost && Core.Shape == shape && Core.SplitLocked is null ? granted : 0;
    }

    /// <summary>Whether a registered write changes a table on which a node may hold a lease.</summary>
    public bool MustRevokeFor(RegisteredWrite write) => FindLive(write).Length > 0;

    /// <summary>Completes when no node uses such a lease. The write must be registered, so that none is granted meanwhile.</summary>
    public Task RevokeAsync(RegisteredWrite write, CancellationToken cancellationToken) =>
        Task.WhenAll(FindLive(write).Select(lease => RevokeAsync(write.Leader, lease, cancellationToken)));

    private static TimeSpan TimeLeft(TableLease lease) =>
        Life - Stopwatch.GetElapsedTime(lease.GrantedAt) is { Ticks: > 0 } left ? left : TimeSpan.Zero;

    // A lock that is resolved meanwhile is in the bound by the time it leaves the lock table. Staged writes commit without another write
    // of their keys (R88), which would revoke nothing.
    private bool IsUnchanged(LeaderState leader, KeyRange rows, Timestamp snapshot) =>
        locks.Staged.IsEmpty && !locks.Ordered.HasAny(rows) && leader.Recent.Bound(rows) <= snapshot;

    private bool TryRecord(LeaderState leader, string holder, KeyRange rows)
    {
        lock (Core.Gate)
        {
            if (leader.IsRegisteredLocked(rows))
                return false;
            leader.TableLeases = [
                .. leader.TableLeases.Where(lease => TimeLeft(lease) > TimeSpan.Zero
                    && !(lease.Holder == holder && lease.Rows!.Value.Start.Span.SequenceEqual(rows.Start.Span))),
                new TableLease(holder, rows, Stopwatch.GetTimestamp())];
            return true;
        }
    }

    private TableLease[] FindLive(RegisteredWrite write)
    {
        TableLease[] leases = write.Leader.TableLeases;
        if (leases.Length == 0 || write.Indexes == 0 || write.Request.Step is WriteStep.Decide or WriteStep.Resolve or WriteStep.Mark)
            return [];
        if (Options.KeyLeaseHolders is not { } holders || Array.TrueForAll(leases, static lease => TimeLeft(lease) == TimeSpan.Zero))
        {
            Remove(write.Leader, leases);
            return [];
        }

        return Array.FindAll(leases, lease =>
            (lease.Rows is { } rows ? write.Meets(rows) : !holders.IsAlone) && TimeLeft(lease) > TimeSpan.Zero);
    }

    private async Task RevokeAsync(LeaderState leader, TableLease lease, CancellationToken cancellationToken)
    {
        Task<bool> revoking = lease.Revoking ??= Options.KeyLeaseHolders!.RevokeTableAsync(lease.Holder, lease.Rows);
        ThreadPoolYield back = ThreadPoolYield.After(revoking);
        await ((Task)revoking).WaitAsync(TimeLeft(lease), cancellationToken).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        await back;
        if (!revoking.IsCompleted || !await revoking.ConfigureAwait(false))
            await Task.Delay(TimeLeft(lease), cancellationToken).ConfigureAwait(false);
        Remove(leader, [lease]);
    }

    private void Remove(LeaderState leader, TableLease[] ended)
    {
        lock (Core.Gate)
            leader.TableLeases = [.. leader.TableLeases.Except<TableLease>(ended, ReferenceEqualityComparer.Instance)];
    }
}
