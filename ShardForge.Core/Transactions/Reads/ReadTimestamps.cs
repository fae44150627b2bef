using ShardForge.Common;
using ShardForge.Routing;

namespace ShardForge.Transactions.Reads;

/// <summary>
/// Chooses the timestamp of a read: the present, a point in time that the caller names, or a slightly stale timestamp that this node's
/// replicas can serve locally.
/// </summary>
/// <remarks>Times refer to the cluster's clock, which is the timestamp oracle's and may differ from this node's. Thread-safe.</remarks>
/// <param name="context">The node's transaction context.</param>
/// <param name="nearest">Tracks the staleness of the local replicas.</param>
/// <param name="nodeId">This node, for error messages.</param>
internal sealed class ReadTimestamps(TransactionContext context, BoundedStalenessReads nearest, string nodeId)
{
    private const int WaitsMax = 10;

    private static readonly TimeSpan s_wait = TimeSpan.FromMilliseconds(100);

    /// <summary>
    /// Takes a new timestamp from the oracle. A read at that timestamp sees every write that was acknowledged before this call.
    /// </summary>
    /// <exception cref="ShardUnavailableException">The oracle did not answer in time.</exception>
    public ValueTask<Timestamp> TakeAsync(Deadline deadline) => TakeAsync(deadline, intent: null);

    /// <summary>Takes a new timestamp, and prepares the local replicas for reads at it if that costs no other request (R125).</summary>
    public async ValueTask<Timestamp> TakeAsync(Deadline deadline, ReadIntent? intent)
    {
        try
        {
            return intent is { } reads && context.Router.Barriers is { } barriers
                && await barriers.TryTakeSnapshotAsync(reads, deadline.Token).ConfigureAwait(false) is { IsZero: false } snapshot
                ? snapshot : await context.Timestamps.NextAsync(deadline.Token).ConfigureAwait(false);
        }
        catch (OperationCanceledException error)
        {
            deadline.ThrowUnlessOutOfTime(error);
            throw new ShardUnavailableException(
                $"No timestamp within {deadline.Limit.TotalSeconds:0.###} s: node {nodeId} reaches no leader of the metadata group."
                + $"{context.Router.Problems} Nothing was written.",
                error)
            {
                Waited = deadline.Limit,
            };
        }
    }

    /// <summary>Returns the timestamp for a historical read, or null if the caller names no point in time.</summary>
    /// <param name="at">The point in time. It maps to the last timestamp of that millisecond, or to the present if the millisecond has not
    /// ended. From the next millisecond on, reads at this time are therefore repeatable.</param>
    /// <param name="atTimestamp">The point in time as a timestamp.</param>
    /// <param name="deadline">The deadline of the read.</param>
    /// <exception cref="ArgumentException">Both a time and a timestamp are given.</exception>
    /// <exception cref="ArgumentOutOfRangeException">The point is in the future by the cluster's clock.</exception>
    /// <exception cref="ClockOffsetException">The cluster's clock is so far ahead that the read would show an earlier state than
    /// intended.</exception>
    public ValueTask<Timestamp?> FindAsync(DateTimeOffset? at, Timestamp? atTimestamp, Deadline deadline) =>
        at is null && atTimestamp is null ? default : FindGivenAsync(at, atTimestamp, deadline);

    private async ValueTask<Timestamp?> FindGivenAsync(DateTimeOffset? at, Timestamp? atTimestamp, Deadline deadline)
    {
        if (at is not null && atTimestamp is not null)
            throw new ArgumentException("At and AtTimestamp are both given.", nameof(at));
        long milliseconds = at?.ToUnixTimeMilliseconds() ?? atTimestamp!.Value.Milliseconds;
        ArgumentOutOfRangeException.ThrowIfNegative(milliseconds, nameof(at));
        Timestamp now = await TakeAsync(deadline).ConfigureAwait(false);
        for (int waits = 0; at is { } soon && waits < WaitsMax && IsAboutToCome(soon, now); waits++)
        {
            // Wait in real time, since a test's clock may stand still. If the deadline passes, the next timestamp request reports it.
            await Task.Delay(s_wait, deadline.Token).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            now = await TakeAsync(deadline).ConfigureAwait(false);
        }

        DateTimeOffset here = context.TimeProvider.GetUtcNow();
        TimeSpan offset = now.Time - here;
        if (atTimestamp is { } timestamp ? timestamp > now : milliseconds > now.Milliseconds)
        {
            string why = ClockOffsetException.IsExcessive(offset) ? " " + ClockOffsetException.Describe(offset, nodeId) : "";
            throw new ArgumentOutOfRangeException(
                nameof(at), at ?? (object)atTimestamp!, $"The moment is later than now by the cluster's clock ({now.Time:O}, {now}).{why}");
        }

        // If the cluster's clock is an hour ahead, the caller's "a minute ago" is 61 minutes ago for the cluster, so the read is refused. A
        // time that this node's clock has not reached yet must have come from the cluster's clock (ChangeSet.CommittedAt), and is accepted.
        if (at is { } moment && offset > TimeSpan.Zero && ClockOffsetException.IsExcessive(offset) && moment <= here
            && moment > here - offset)
        {
            throw new ClockOffsetException(
                $"A read as of {moment:O} would show an earlier state than that. "
                + $"{ClockOffsetException.Describe(offset, nodeId)} Nothing was read.",
                offset);
        }

        return atTimestamp ?? Timestamp.Earlier(now, new(((ulong)(milliseconds + 1) << Timestamp.CounterBits) - 1));
    }

    // The clocks of healthy nodes differ by milliseconds, so wait briefly for a time that this node's clock has already reached.
    private bool IsAboutToCome(DateTimeOffset at, Timestamp now) =>
        at.ToUnixTimeMilliseconds() > now.Milliseconds && at - now.Time <= s_wait * WaitsMax && at <= context.TimeProvider.GetUtcNow();

    /// <summary>Validates the staleness bound of a read.</summary>
    /// <param name="maxStaleness">The bound that the caller gave.</param>
    /// <param name="hasMoment">Whether the caller also named a point in time, which cannot be combined with a bound.</param>
    public static void CheckStaleness(TimeSpan maxStaleness, bool hasMoment)
    {
        if (maxStaleness <= TimeSpan.Zero || maxStaleness > BoundedStalenessReads.StalenessMax)
        {
            throw new ArgumentOutOfRangeException(
                nameof(maxStaleness), maxStaleness, $"MaxStaleness must be above zero and at most {BoundedStalenessReads.StalenessMax}.");
        }

        if (hasMoment)
            throw new ArgumentException("MaxStaleness is given together with a moment to read at.", nameof(maxStaleness));
    }

    /// <summary>Returns a timestamp at which local replicas can serve all the keys, or null if the read must go to the leaders.</summary>
    public Timestamp? ChooseNearest(IReadOnlyList<ReadOnlyMemory<byte>> keys, TimeSpan maxStaleness)
    {
        if (context.Router.Maps.Current is not { } map)
            return null;
        HashSet<ShardRoute> shards = [];
        for (int i = 0; i < keys.Count; i++)
            shards.Add(map.Find(keys[i].Span));
        return nearest.TryChoose([.. shards], maxStaleness);
    }

    /// <summary>
    /// Returns a timestamp at which local replicas can serve the whole range, or null if the read must go to the leaders.
    /// </summary>
    public Timestamp? ChooseNearest(PlacedRange range, TimeSpan maxStaleness)
    {
        if (context.Router.Maps.Current is not { } map)
            return null;
        return nearest.TryChoose([.. map.FindAll(range.SlotsBy(map.PartitionRule))], maxStaleness);
    }
}
