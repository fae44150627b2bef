using ShardForge.Transactions.Reads;

namespace ShardForge.Tests.Simulation;

/// <summary>Checks that no read under a lease misses a version that some replica had applied before (R81, R96).</summary>
/// <remarks>A client hardly ever reads just after a write, so the last read under each lease is repeated at that moment.</remarks>
internal static class LeaseInvariants
{
    private static readonly List<LeasedRead> s_reads = [];

    public static void Reset() => s_reads.Clear();

    /// <summary>Repeats the reads that a new version of a key makes stale.</summary>
    public static void NoteVersion(byte[] key)
    {
        for (int i = 0; i < s_reads.Count; i++)
        {
            if (!s_reads[i].Covers(key))
                continue;
            Scheduler.Post(s_reads[i].Process, new(1), s_reads[i].Repeat);
            s_reads.RemoveAt(i--);
        }
    }

    [Hook(typeof(KeyLease), nameof(KeyLease.TryGet), Kind = HookKind.Wraps)]
    public static bool TryGetLeased(KeyLease lease, Timestamp readAt, out byte[]? value)
    {
        Timestamp newest = Invariants.Store[lease.Key].VersionAt(Timestamp.Max).Commit;
        bool isRead = HookAttribute.Original(lease).TryGet(readAt, out value);
        if (!isRead || !Invariants.Apply)
            return isRead;
        Remember(lease, key => key.AsSpan().SequenceEqual(lease.Key), () => lease.TryGet(Timestamp.Max, out _));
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
        if (!snapshot.IsZero && Invariants.Apply)
            Remember(leases, Covers, () => leases.FindSnapshot(tables, slots));
        foreach ((KeyModel key, KeyModel.Version version) in snapshot.IsZero ? [] : Invariants.Store.Feeds.Above(snapshot))
        {
            if (version.AppliedAt < begun && Covers(key.Bytes))
                Invariants.Fail($"has a lease on a table as of {snapshot}, although {key} has the version {version.Commit}");
        }

        return snapshot;

        bool Covers(byte[] key) => Array.Exists(tables, rows => new PlacedRange(rows, slots).Contains(key));
    }

    private static void Remember(object lease, Func<byte[], bool> covers, Action repeat)
    {
        s_reads.RemoveAll(each => each.Lease == lease || each.Process.IsDead);
        s_reads.Add(new(lease, Scheduler.Current.Process, covers, repeat));
    }

    private sealed record LeasedRead(object Lease, SimulatedProcess Process, Func<byte[], bool> Covers, Action Repeat);
}
