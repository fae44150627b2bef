using System.Runtime.CompilerServices;
using ShardForge.Common;
using ShardForge.Consensus.NodeLog;

namespace ShardForge.Consensus.Entries;

/// <summary>One group's entry in a <see cref="AtomicProposal"/>, with the arguments of <see cref="IRaftGroup.TryPropose"/>.</summary>
internal record struct AtomicProposalEntry(IRaftGroup Group, Term Term, ReadOnlyMemory<byte> Payload)
{
    /// <summary>The entry's log index, which is set when it is appended.</summary>
    public LogIndex Index { get; set; }
}

/// <summary>Atomically proposes one entry to each of several single-member groups on this node, for a one-phase commit (R57).</summary>
/// <remarks>
/// A single-member group commits whatever is durable locally, so one fsync commits all entries or none. A member added after the entry may
/// receive it before that fsync, but cannot commit it: every majority of two includes this replica, which starts a new term if it lost the
/// entry.
/// </remarks>
internal static class AtomicProposal
{
    /// <param name="entries">One entry for each group, in the order of the groups' slots.</param>
    /// <returns>False if no entry was appended, in which case none ever will be.</returns>
    public static bool TryPropose(Span<AtomicProposalEntry> entries)
    {
        InlineArray4<ReplicaLog> few = default;
        Span<ReplicaLog> logs = entries.Length <= 4 ? few[..entries.Length] : new ReplicaLog[entries.Length];
        for (int i = 0; i < logs.Length; i++)
        {
            if ((entries[i].Group as RaftGroup)?.FindSingleMemberLog(entries[i].Term) is not { } log)
                return false;
            logs[i] = log;
        }

        ((RaftGroup)entries[0].Group).Node.Shipping.Loop = EventLoop.Current;
        if (!AtomicAppend.TryAppend(logs, entries))
            return false;
        foreach (AtomicProposalEntry entry in entries)
        {
            // If a member was added just now, it needs the entry too.
            RaftGroup group = (RaftGroup)entry.Group;
            if (!group.Members.View.IsAlone)
                group.Node.Shipping.Add(group.Sender);
        }

        return true;
    }
}
