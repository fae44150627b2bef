using ShardForge.Transactions.Reads;

namespace ShardForge.Tests.Simulation;

/// <summary>Checks that no read under a lease misses a version that some replica had applied before (R81, R96).</summary>
internal static class LeaseInvariants
{
    [Hook(typeof(KeyLease), nameof(KeyLease.TryGet), Kind = HookKind.Wraps)]
    public static bool TryGetLeased(KeyLease lease, Timestamp readAt, out byte[]? value)
    {
        Timestamp newest = Invariants.Store[lease.Key].VersionAt(Timestamp.Max).Commit;
        bool isRead = HookAttribute.Original(lease).TryGet(readAt, out value);
        if (!isRead || !Invariants.Apply)
            return isRead;
        Invariants.Store.Reads.NoteGet(lease.Key, newest, TimestampInvariants.Issued.Next.Spaced, KeyModel.HashOrNull(value));
        if (readAt != Timestamp.Max)
            Invariants.Store.Reads.NoteGet(lease.Key, readAt, readAt, KeyModel.HashOrNull(value));
        return true;
    }

    [Hook(typeof(TableLeases), nameof(TableLeases.FindSnapshot), Kind = HookKind.Wraps)]
    public static Timestamp FindLeasedSnapshot(TableLeases leases, KeyRange[] tables, SlotRange? slots)
    {
        TimeSpan begun = Scheduler.Now;
        Timestamp snapshot = HookAttribute.Original(leases).FindSnapshot(tables, slots);
        foreach ((KeyModel key, KeyModel.Version version) in snapshot.IsZero ? [] : Invariants.Store.Feeds.Above(snapshot))
        {
            if (version.AppliedAt < begun && Array.Exists(tables, rows => new PlacedRange(rows, slots).Contains(key.Bytes)))
                Invariants.Fail($"has a lease on a table as of {snapshot}, although {key} has the version {version.Commit}");
        }

        return snapshot;
    }
}
