namespace ShardForge.Replication.Locks;

/// <summary>The right of one process to hold locks (R100). It has no expiry, and lasts until some node ends it.</summary>
/// <param name="Number">The version of the list at which the lease began. It is never used again.</param>
/// <param name="NodeId">The node.</param>
/// <param name="Run">The random number that tells this process from the node's earlier and later ones.</param>
internal readonly record struct LockLease(ulong Number, string NodeId, ulong Run);

/// <summary>The cluster's lock leases, which the metadata group stores and the oracle sends with its timestamps.</summary>
/// <param name="Version">A counter of the changes, which is zero until the first lease begins.</param>
/// <param name="LastEnd">The version at which a lease last ended, or zero.</param>
/// <param name="Live">The leases that have not ended, at most one for each node, in the order of their numbers.</param>
internal sealed record LockLeases(ulong Version, ulong LastEnd, IReadOnlyList<LockLease> Live)
{
    /// <summary>
    /// How far the oracle skips ahead when a lease ends (R101). A list that came with timestamp t therefore holds up to t plus this.
    /// </summary>
    public const ulong Reach = 250UL << Timestamp.CounterBits;

    public static LockLeases None { get; } = new(0, 0, []);

    /// <summary>Whether a lease is known to have ended. A lease that began after this version of the list has not.</summary>
    public bool HasEnded(ulong number)
    {
        // Each transaction asks several times, so this must not take longer with each node.
        for (int low = 0, high = Live.Count - 1; low <= high;)
        {
            int middle = (low + high) / 2;
            ulong found = Live[middle].Number;
            if (found == number)
                return false;
            (low, high) = found < number ? (middle + 1, high) : (low, middle - 1);
        }

        return number != 0 && number <= Version;
    }

    /// <summary>Returns the list with a new lease for a node, which ends the node's earlier one.</summary>
    public LockLeases Begin(string nodeId, ulong run)
    {
        LockLease[] others = [.. Live.Where(lease => !string.Equals(lease.NodeId, nodeId, StringComparison.Ordinal))];
        return new(Version + 1, others.Length < Live.Count ? Version + 1 : LastEnd, [.. others, new LockLease(Version + 1, nodeId, run)]);
    }

    public LockLeases End(ulong number) => Live.Any(lease => lease.Number == number)
        ? new(Version + 1, Version + 1, [.. Live.Where(lease => lease.Number != number)]) : this;
}
