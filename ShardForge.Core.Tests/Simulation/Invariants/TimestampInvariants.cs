using System.Runtime.CompilerServices;
using ShardForge.Metadata.Timestamps;
using ShardForge.Replication.Leaders;
using ShardForge.Replication.Locks;

namespace ShardForge.Tests.Simulation;

/// <summary>Checks that timestamps never go back (R01, R02), and that none is made up (R06).</summary>
internal static class TimestampInvariants
{
    // Each list of lock leases, with the first timestamp that an oracle has issued while it knew that list.
    private static readonly List<(LockLeases Leases, Timestamp From)> s_leases = [];

    /// <summary>The highest timestamp that any oracle has issued so far.</summary>
    public static Timestamp Issued { get; private set; }

    public static void Reset()
    {
        Issued = default;
        s_leases.Clear();
    }

    public static bool HasLeaseEnded(ulong lease, Timestamp at) => s_leases.Exists(each => each.From <= at && each.Leases.HasEnded(lease));

    [Hook(typeof(TimestampOracle), nameof(TimestampOracle.TryNext), Kind = HookKind.Wraps)]
    public static bool TryIssue(TimestampOracle oracle, int count, out Timestamp first)
    {
        (Timestamp before, LockLeases leases) = (Issued, GroupOf(oracle).Leases);
        bool isIssued = HookAttribute.Original(oracle).TryNext(count, out first);
        if (isIssued && Invariants.Apply)
            Issue(first, count, before, leases);
        return isIssued;
    }

    [Hook(typeof(TimestampOracle), nameof(TimestampOracle.NextAsync), Kind = HookKind.Wraps)]
    public static ValueTask<Timestamp?> IssueAsync(TimestampOracle oracle, int count, CancellationToken cancellationToken)
    {
        (Timestamp before, LockLeases leases) = (Issued, GroupOf(oracle).Leases);
        return Invariants.ThenAsync(HookAttribute.Original(oracle).NextAsync(count, cancellationToken), issued =>
        {
            if (issued is { } first)
                Issue(first, count, before, leases);
        });
    }

    [Hook(typeof(TimestampClient), nameof(TimestampClient.NextAsync), Kind = HookKind.Wraps)]
    public static ValueTask<Timestamp> TakeTimestampAsync(TimestampClient client, CancellationToken cancellationToken)
    {
        Timestamp before = Issued;
        return Invariants.ThenAsync(HookAttribute.Original(client).NextAsync(cancellationToken), taken => CheckFresh(taken, before));
    }

    [Hook(typeof(LeaderState), nameof(LeaderState.FixLocked), Kind = HookKind.Observes)]
    public static void FixCommit(object leader, object write, Timestamp commit)
    {
        if (commit > Issued.Next.Spaced)
            Invariants.Fail($"gives a write the timestamp {commit}, although the oracle is only at {Issued}");
    }

    private static void Issue(Timestamp first, int count, Timestamp before, LockLeases leases)
    {
        CheckFresh(first, before);
        Issued = Timestamp.Later(Issued, new(first.Value + (ulong)count - 1));
        if (s_leases.Count == 0 || leases.Version > s_leases[^1].Leases.Version)
            s_leases.Add((leases, first));
    }

    private static void CheckFresh(Timestamp timestamp, Timestamp before)
    {
        if (timestamp <= before)
            Invariants.Fail($"gets the timestamp {timestamp} in a call that began after {before} was issued");
    }

    [UnsafeAccessor(UnsafeAccessorKind.Field, Name = "_group")]
    private static extern ref IOracleGroup GroupOf(TimestampOracle oracle);
}
