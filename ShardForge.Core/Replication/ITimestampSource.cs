using ShardForge.Replication.Locks;

namespace ShardForge.Replication;

/// <summary>A node's client of the timestamp oracle, from which its replicas and transactions get timestamps.</summary>
internal interface ITimestampSource
{
    /// <summary>The highest timestamp that this node knows the oracle has issued, to any node.</summary>
    Timestamp LastKnown { get; }

    /// <summary>Returns a fresh timestamp. Calls are batched, but a call joins only a request that has not been sent yet (R02).</summary>
    ValueTask<Timestamp> NextAsync(CancellationToken cancellationToken);

    /// <summary>
    /// Returns a fresh timestamp if one is available without waiting, and otherwise zero; then use <see cref="NextAsync"/>.
    /// </summary>
    Timestamp NextAtOnce() => default;

    /// <summary>The newest list of lock leases that has come with a timestamp (R101).</summary>
    LockLeases Leases => LockLeases.None;

    /// <summary>
    /// The timestamp up to which <see cref="Leases"/> shows every lease that has ended. Read this first, and the list afterwards.
    /// </summary>
    Timestamp LeasesKnownUpTo => Timestamp.Max;
}
