using System.Runtime.CompilerServices;
using ShardForge.Consensus.Entries;
using ShardForge.Replication.Leaders;
using ShardForge.Replication.Protocol;

namespace ShardForge.Replication.Writes;

/// <summary>
/// One-phase commit: commits in several shards at once, without prewrite locks, when this node has the only replica of each (R57).
/// </summary>
/// <remarks>
/// <code>
/// in each shard    register and latch ─ check for locks and conflicts ────────┐
///                                                                   one timestamp from the oracle
/// in each shard    fix the timestamp ─ validate the reads ─ encode the entry ─┤
///                                                                   one batch of the node's log
/// in each shard    apply ─ unregister
/// </code>
/// <para>Each shard sees an ordinary single-shard commit. The whole is atomic because all parts have the same timestamp, are registered
/// before any is applied (R07, R08), and share one fsync.</para>
/// <para>The commit never waits while it holds a latch. If anything blocks it, it gives up without having written. It runs on the caller's
/// thread up to the append.</para>
/// </remarks>
internal static class OnePhaseWrite
{
    // How many timestamps to try. A concurrent read or write with a later timestamp can make one too low for a shard.
    private const int TimestampsMax = 4;

    /// <param name="parts">The parts, in slot order. Their id must never have been sent before.</param>
    /// <param name="timestamps">The node's timestamp source.</param>
    /// <param name="refusal">If a shard refused its part, that shard's response and the part.</param>
    /// <returns>The commit timestamp if every writing part was appended, or zero if the commit gave up.</returns>
    public static Timestamp TryPropose(
        OnePhasePart[] parts, ITimestampSource timestamps, out (ShardResponse Answer, OnePhasePart Part)? refusal)
    {
        InlineArray4<AtomicProposalEntry> few = default;
        Span<AtomicProposalEntry> entries = parts.Length <= 4 ? few : new AtomicProposalEntry[parts.Length];
        bool isAppended = false;
        try
        {
            refusal = null;
            if (!TryHold(parts)
                || (refusal = Look(parts, static part => part.Writes)) is not null
                || Fix(parts, timestamps) is not { IsZero: false } commit
                || (refusal = Look(parts, static part => part.Request.HasReads)) is not null)
            {
                return default;
            }

            isAppended = TryAppend(parts, entries);
            return isAppended ? commit : default;
        }
        finally
        {
            int at = 0;
            foreach (OnePhasePart part in parts)
                part.Shard.EndAppend(part, part.Writes && isAppended ? entries[at++].Index : null);
        }
    }

    private static bool TryHold(OnePhasePart[] parts)
    {
        int writingCount = 0;
        foreach (OnePhasePart part in parts)
            writingCount += part.Writes ? 1 : 0;
        AwaitedCommandOutcome awaited = parts[0].Shard.CreateFate(writingCount);
        foreach (OnePhasePart part in parts)
        {
            if (!part.Shard.TryHold(part, awaited))
                return false;
        }

        return true;
    }

    private static (ShardResponse, OnePhasePart)? Look(OnePhasePart[] parts, Func<OnePhasePart, bool> isConcerned)
    {
        foreach (OnePhasePart part in parts)
        {
            if (isConcerned(part) && part.Shard.Look(part) is { } refusal)
                return (refusal, part);
        }

        return null;
    }

    private static Timestamp Fix(OnePhasePart[] parts, ITimestampSource timestamps)
    {
        for (int round = 0; round < TimestampsMax && timestamps.NextAtOnce() is { IsZero: false } commit; round++)
        {
            int fixedCount = 0;
            while (fixedCount < parts.Length && parts[fixedCount].Shard.TryFixAt(parts[fixedCount], commit))
                fixedCount++;
            if (fixedCount == parts.Length)
                return commit;
        }

        return default;
    }

    private static bool TryAppend(OnePhasePart[] parts, Span<AtomicProposalEntry> entries)
    {
        int count = 0;
        foreach (OnePhasePart part in parts)
        {
            if (part.Writes ? !part.Shard.TryBeginAppend(part, out entries[count++]) : !part.Shard.HasReadRight(part))
                return false;
        }

        try
        {
            return AtomicProposal.TryPropose(entries[..count]);
        }
        catch (Exception error)
        {
            // The entries may be in the log, and no read may miss them, so these replicas stop serving.
            foreach (OnePhasePart part in parts)
                part.Shard.Stop(error);
            throw;
        }
    }
}
