using System.Diagnostics;
using ShardForge.Consensus.Elections;
using ShardForge.Consensus.Members;
using ShardForge.Consensus.Messages;
using ShardForge.Consensus.NodeLog;

namespace ShardForge.Consensus.Entries;

/// <summary>
/// Pipelines a leader's entries to up-to-date followers. Many messages are in flight to each follower, and all groups share the messages to
/// a node.
/// </summary>
/// <remarks><code>
/// leader    TryPropose ─► log ─┬─► (fsync) ──────────────────────────────────────────────────────► LeaderRole.Commit
///                              └─► RaftShipping ─► Ship ═╗                              ╔═► ack ─────┘
/// follower                       EntryReceiver ◄═════════╝ ─► log ─► (fsync) ─► answer ═╝
/// </code>
/// <para>New leaders, lagging followers and membership changes use DotNext's replication rounds (<see cref="ReplicationRounds"/>), which
/// carry no entries for a follower in state <see cref="FollowerState.Replicating"/>. Only heartbeats and rounds renew the lease; a
/// pipelined append promises nothing.</para>
/// <para>Pipelining is safe for four reasons. (1) A follower accepts entries only in the sender's term, checked in the same critical
/// section as the append. A vote raises the term before it reads the end of the log, so the candidate is compared with every accepted
/// entry. (2) A follower accepts only entries that extend its log or are already in it, and never truncates. (3) A follower acknowledges a
/// durable index only if the term was unchanged after it read that index; a newer leader truncates nothing before the term is raised. (4)
/// The leader commits only entries of its own term that are durable on a majority including itself, and checks that it still leads after
/// reading its own durable index. Nothing else commits.</para>
/// </remarks>
internal sealed class EntrySender(RaftGroup group)
{
    /// <summary>The payload limit of one part of a shipment. A larger entry gets a part to itself.</summary>
    private const int ShipmentBytesMax = 32 * 1024;

    private readonly IReplicaLog _log = group.Log.Stored;
    private long _toldCommit;               // the highest commit index sent to any follower
    private int _isDue;                     // 1 while queued for the next send pass of RaftShipping

    /// <summary>The highest commit index that was sent to a follower.</summary>
    public LogIndex SentCommit => new(Volatile.Read(ref _toldCommit));

    /// <summary>Marks the group as queued for the next send pass. Returns false if it was already queued.</summary>
    public bool TryMarkQueued() => Interlocked.Exchange(ref _isDue, 1) == 0;

    public bool IsQueued => Volatile.Read(ref _isDue) != 0;

    /// <summary>
    /// Sends new entries to the pipelined followers, and starts a replication round for the others. Called in a send pass of
    /// <see cref="RaftShipping"/>.
    /// </summary>
    public void Ship(RaftShipping shipping)
    {
        // Clear the flag before reading the log, so that an entry appended later queues the group again.
        Interlocked.Exchange(ref _isDue, 0);
        if (group.Leader.Current is not { } leadership || group.IsStopped)
            return;
        try
        {
            bool needsRound = false;
            foreach (RaftPeer peer in group.Members.View.Remote)
            {
                Follower follower = leadership.Of(peer.Ordinal);
                while (follower.IsReplicating && ShipNext(shipping, leadership, peer, follower))
                {
                }

                needsRound |= follower.State == FollowerState.Probing && !group.Link.IsDown(peer.Member.NodeId);
            }

            if (needsRound)
                group.Election.RequestRound();
        }
        catch (OutOfMemoryException)
        {
            // Treat the message as lost: the stall is detected, and a round resends the entries.
            group.Node.Shipping.Add(this);
        }
        catch (Exception error)
        {
            group.OnLogFailed(error);
        }
    }

    /// <summary>
    /// Handles a follower's acknowledgement. <paramref name="last"/> is its durable index, or 0 if it rejected the entries.
    /// </summary>
    public void OnAck(in RaftHeader header, LogIndex last, bool hasRoom)
    {
        if (group.Leader.Current is not { } leadership || leadership.Term != header.Term
            || group.Members.View.FindRemote(header.Sender) is not { } peer)
            return;
        Follower follower = leadership.Of(peer.Ordinal);
        follower.SetRoom(hasRoom);
        if (last.Value <= 0 || last > _log.LastIndex)
        {
            if (!follower.IsReplicating)
                return;
            follower.Probe();
            group.Election.RequestRound();
            return;
        }

        follower.OnAcknowledged(last, Stopwatch.GetTimestamp());
        group.Leader.Commit(leadership);
        if (follower.TryNext(_log.LastIndex, group.Log.Committed, out LogIndex next) && next <= _log.LastIndex)
            group.Node.Shipping.Add(this);
    }

    /// <summary>The commit index to put into a message with entries up to <paramref name="last"/>.</summary>
    public LogIndex CommitToSend(LogIndex last)
    {
        LogIndex commit = group.Log.Committed;
        if (commit > last)
            commit = last;
        NoteToldCommit(commit);
        return commit;
    }

    /// <summary>Sends one part to a follower. Returns false if nothing more can be sent now.</summary>
    private bool ShipNext(RaftShipping shipping, RaftLeadership leadership, RaftPeer peer, Follower follower)
    {
        LogIndex last = _log.LastIndex, commit = group.Log.Committed;
        if (!follower.TryNext(last, commit, out LogIndex next))
            return false;
        LogIndex previous = new(next.Value - 1);
        if (previous > last || _log.TermAt(previous) is not { } previousTerm)
            return LeaveToRound(follower);
        ReadOnlyMemory<ReplicaLogEntry> entries = default;
        if (next <= last)
        {
            try
            {
                using ReplicaLogLease lease = _log.Read(next, last, ShipmentBytesMax);
                entries = UpToConfiguration(lease.Entries);
            }
            catch (ArgumentOutOfRangeException)
            {
                return LeaveToRound(follower);       // just truncated or compacted
            }

            if (entries.IsEmpty)
                return LeaveToRound(follower);       // configuration entries travel only in rounds
        }

        // A leadership ends before any entry of another leader is appended, so if it is not over, the entries just read are ours.
        if (leadership.IsOver)
            return false;
        int bytes = RaftShipment.BytesOf(entries.Span);
        LogIndex upTo = new(previous.Value + entries.Length);
        if (!follower.TrySend(next, upTo, bytes, bytes > RaftShipping.PartBytesMax, commit, Stopwatch.GetTimestamp()))
            return false;
        NoteToldCommit(commit);
        follower.AddSentBytes(bytes);
        RaftAppendHead head = new()
        {
            Previous = previous,
            PreviousTerm = previousTerm,
            Commit = commit < upTo ? commit : upTo,
            KeptFrom = group.Retention.KnownHeldByAll,
        };
        shipping.Write(peer.Member.NodeId, peer.Header(RaftMessageKind.Shipment, leadership.Term), head, entries.Span);
        return true;
    }

    private void NoteToldCommit(LogIndex commit)
    {
        long before = Volatile.Read(ref _toldCommit);
        if (commit.Value > before)
            Interlocked.CompareExchange(ref _toldCommit, commit.Value, before);       // losing the race to another update is harmless
    }

    /// <summary>Returns the entries before the first configuration entry.</summary>
    public static ReadOnlyMemory<ReplicaLogEntry> UpToConfiguration(ReadOnlyMemory<ReplicaLogEntry> entries)
    {
        for (int i = 0; i < entries.Length; i++)
        {
            if (entries.Span[i].Kind == RaftEntryKind.Configuration)
                return entries[..i];
        }

        return entries;
    }

    // Stops pipelining to the follower until a replication round has brought it up to date.
    private static bool LeaveToRound(Follower follower)
    {
        follower.Probe();
        return false;
    }
}
