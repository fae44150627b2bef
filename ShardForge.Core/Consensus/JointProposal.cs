using System.Runtime.CompilerServices;
using ShardForge.Consensus.NodeLog;

namespace ShardForge.Consensus;

/// <summary>An entry of a <see cref="JointProposal"/>, as <see cref="IRaftGroup.TryPropose"/> takes one.</summary>
internal record struct JointEntry(IRaftGroup Group, Term Term, ReadOnlyMemory<byte> Payload)
{
    /// <summary>Its place, once it is appended.</summary>
    public LogIndex Index { get; set; }
}

/// <summary>Proposes one entry each to several groups of this node that have no other member. All are committed, or none (R57).</summary>
/// <remarks>Such a group commits what is durable here, so one flush decides for all. A member that is added behind the entry, and gets it
/// before that flush, cannot commit it: no majority of the two is without this replica, which begins a new term if it has lost the
/// entry.</remarks>
internal static class JointProposal
{
    /// <param name="entries">Each group once, in the order of their slots.</param>
    /// <returns>False: none was appended, and none ever will be.</returns>
    public static bool TryPropose(Span<JointEntry> entries)
    {
        InlineArray4<ReplicaLog> few = default;
        Span<ReplicaLog> logs = entries.Length <= 4 ? few[..entries.Length] : new ReplicaLog[entries.Length];
        for (int i = 0; i < logs.Length; i++)
        {
            if ((entries[i].Group as RaftGroup)?.FindLoneLog(entries[i].Term) is not { } log)
                return false;
            logs[i] = log;
        }

        if (!JointAppend.TryAppend(logs, entries))
            return false;
        foreach (JointEntry entry in entries)
        {
            // A member that was added in this moment.
            RaftGroup group = (RaftGroup)entry.Group;
            if (!group.Members.View.IsAlone)
                group.Node.Shipping.Add(group.Sender);
        }

        return true;
    }
}
