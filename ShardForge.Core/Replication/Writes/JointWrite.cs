using System.Runtime.CompilerServices;
using ShardForge.Consensus;

namespace ShardForge.Replication.Writes;

/// <summary>Commits in several shards at once, without locks, where this node has the only replica of each (R57).</summary>
/// <remarks><code>
/// in each shard    register, with the latches ─ look for locks and conflicts ─┐
///                                                                   one timestamp from the oracle
/// in each shard    fix M at it ─ validate what was read ─ make the entry ─────┤
///                                                                   one batch of the node's log
/// in each shard    apply ─ the registration ends
/// </code>
/// For each shard it is a commit in that shard alone. It is atomic since all have one M, are registered before any is applied (R07, R08),
/// and share a flush. It waits for nothing while it holds a latch: where something is in the way, it gives up, and nothing was written.
/// <para>Threads: runs on its caller's, up to the append.</para></remarks>
internal static class JointWrite
{
    // A read or a write with a later timestamp may be quicker in one of the shards.
    private const int TimestampsMax = 4;

    /// <param name="parts">In the order of their slots. The id was never sent anywhere.</param>
    /// <param name="timestamps">The node's.</param>
    /// <param name="refusal">Where it has given up since a shard has found something in the way: what, and of which part.</param>
    /// <returns>M: each part that writes has its entry, and all wait for one fate. Zero: it has given up.</returns>
    public static Timestamp TryPropose(JointPart[] parts, ITimestampSource timestamps, out (ShardResponse Answer, JointPart Part)? refusal)
    {
        InlineArray4<JointEntry> few = default;
        Span<JointEntry> entries = parts.Length <= 4 ? few : new JointEntry[parts.Length];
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
            foreach (JointPart part in parts)
                part.Shard.EndAppend(part, part.Writes && isAppended ? entries[at++].Index : null);
        }
    }

    private static bool TryHold(JointPart[] parts)
    {
        int writingCount = 0;
        foreach (JointPart part in parts)
            writingCount += part.Writes ? 1 : 0;
        AwaitedFate awaited = parts[0].Shard.CreateFate(writingCount);
        foreach (JointPart part in parts)
        {
            if (!part.Shard.TryHold(part, awaited))
                return false;
        }

        return true;
    }

    private static (ShardResponse, JointPart)? Look(JointPart[] parts, Func<JointPart, bool> isConcerned)
    {
        foreach (JointPart part in parts)
        {
            if (isConcerned(part) && part.Shard.Look(part) is { } refusal)
                return (refusal, part);
        }

        return null;
    }

    private static Timestamp Fix(JointPart[] parts, ITimestampSource timestamps)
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

    private static bool TryAppend(JointPart[] parts, Span<JointEntry> entries)
    {
        int count = 0;
        foreach (JointPart part in parts)
        {
            if (part.Writes ? !part.Shard.TryBeginAppend(part, out entries[count++]) : !part.Shard.HasReadRight(part))
                return false;
        }

        try
        {
            return JointProposal.TryPropose(entries[..count]);
        }
        catch (Exception error)
        {
            // No read may pass the writes, so none is served any more.
            foreach (JointPart part in parts)
                part.Shard.Stop(error);
            throw;
        }
    }
}
