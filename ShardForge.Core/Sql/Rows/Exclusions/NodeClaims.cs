using ShardForge.Sql.Rows.Inverted;

namespace ShardForge.Sql.Rows.Exclusions;

/// <summary>The values of a row under an exclusion constraint, in the form in which nodes ask each other for conflicts.</summary>
/// <param name="Group">The constraint and the columns that it compares with <c>=</c>. Rows that conflict have the same group.</param>
/// <param name="Low">The start of an interval that meets those of all rows that conflict.</param>
/// <param name="High">The end of that interval.</param>
/// <param name="Values">The stored form of each value.</param>
internal sealed record ExclusionProbe(byte[] Group, ulong Low, ulong High, byte[][] Values);

/// <summary>A row that an open transaction has written. The transaction holds the row lock on <see cref="LockKey"/>.</summary>
internal sealed record Claim(byte[] Group, int Level, ulong Low, long Number)
{
    public Guid Owner { get; init; }

    public byte[] LockKey { get; init; } = [];

    public Func<ExclusionProbe, bool>? Conflicts { get; init; }
}

/// <summary>The uncommitted rows of this node's transactions, by exclusion constraint (R110). Thread-safe.</summary>
/// <remarks>They are ordered like the entries of an index on ranges: by the order of magnitude of their length, and their start.</remarks>
internal sealed class NodeClaims
{
    private readonly Lock _gate = new();
    private readonly SortedSet<Claim> _claims = new(Comparer<Claim>.Create(static (x, y) =>
        x.Group.AsSpan().SequenceCompareTo(y.Group) is not 0 and var order ? order
            : (x.Level, x.Low, x.Number).CompareTo((y.Level, y.Low, y.Number))));

    private long _count;

    public bool IsEmpty
    {
        get
        {
            lock (_gate)
                return _claims.Count == 0;
        }
    }

    public Claim Add(Guid owner, byte[] lockKey, ExclusionRule rule, ExclusionProbe probe)
    {
        Claim claim = new(probe.Group, IntervalTokenizer.LevelOf(probe.Low, probe.High), probe.Low,
            Interlocked.Increment(ref _count))
        {
            Owner = owner,
            LockKey = lockKey,
            Conflicts = other => rule.Conflict(probe, other),
        };
        lock (_gate)
            _claims.Add(claim);
        return claim;
    }

    public void Remove(Claim claim)
    {
        lock (_gate)
            _claims.Remove(claim);
    }

    /// <summary>Returns, for each probe, the lock keys of the other transactions that have a row which conflicts with it.</summary>
    public byte[][][] FindConflicts(Guid asker, ExclusionProbe[] probes) => Array.ConvertAll(probes, probe =>
    {
        List<byte[]> keys = [];
        foreach (Claim claim in FindCandidates(asker, probe))
        {
            if (!keys.Contains(claim.LockKey) && claim.Conflicts!(probe))
                keys.Add(claim.LockKey);
        }

        return keys.ToArray();
    });

    private List<Claim> FindCandidates(Guid asker, ExclusionProbe probe)
    {
        List<Claim> found = [];
        lock (_gate)
        {
            for (int level = 0; level <= IntervalTokenizer.LevelMax; level++)
            {
                Claim first = new(probe.Group, level, IntervalTokenizer.LowestStartOf(level, probe.Low), Number: 0);
                found.AddRange(_claims.GetViewBetween(first, first with { Low = probe.High, Number = long.MaxValue })
                    .Where(claim => claim.Owner != asker));
            }
        }

        return found;
    }
}
