using System.IO.Hashing;
using System.Runtime.CompilerServices;
using ShardForge.Consensus;
using ShardForge.Consensus.Elections;
using ShardForge.Consensus.Entries;
using ShardForge.Consensus.Members;
using ShardForge.Consensus.Messages;
using ShardForge.Consensus.NodeLog;
using ShardForge.Metadata.Group;
using ShardForge.Network;
using ShardForge.Replication;

namespace ShardForge.Tests.Simulation;

/// <summary>Checks Raft's safety properties and the leader lease (R04) across all nodes.</summary>
internal static class RaftInvariants
{
    private static readonly List<RaftGroup> s_opened = [];
    private static readonly Dictionary<ShardId, List<(Term Term, ReplicaId Leader)>> s_elections = [];
    private static readonly Dictionary<(ShardId? Shard, LogIndex Index), (Term Term, ulong Hash)> s_applied = [];

    private static readonly Dictionary<ReplicaId, (RaftGroup Group, TimeSpan At)> s_promises = [];
    private static readonly Dictionary<(SimulatedDisk? Disk, ReplicaId Replica), RaftGroup> s_lastRuns = [];

    public static void Reset()
    {
        s_promises.Clear();
        s_lastRuns.Clear();
        s_opened.Clear();
        s_elections.Clear();
        s_applied.Clear();
    }

    /// <summary>Returns the highest term in which a group, or one of its replicas, has had a leader.</summary>
    public static Term NewestTerm(ShardId shard, ReplicaId? of = null)
    {
        Term newest = default;
        foreach ((Term term, ReplicaId leader) in s_elections.GetValueOrDefault(shard) ?? [])
            newest = term > newest && (of is null || of == leader) ? term : newest;
        return newest;
    }

    /// <summary>Whether the cluster has committed and applied an entry.</summary>
    public static bool WasApplied(ShardId shard, (Term Term, LogIndex Index) entry) =>
        s_applied.TryGetValue((shard, entry.Index), out (Term Term, ulong) applied) && applied.Term == entry.Term;

    // The objects of a killed process still show what its log had reported as durable.
    [Hook(typeof(RaftGroup), "StartAsync", Kind = HookKind.Observes)]
    public static void OpenGroup(RaftGroup group, CancellationToken cancellationToken)
    {
        if (!Invariants.Apply)
            return;
        s_opened.Add(group);
        (SimulatedDisk?, ReplicaId) place = (Scheduler.Current.Process.Disk, group.LocalReplica);
        (RaftLog before, IReplicaLog log) = (s_lastRuns.GetValueOrDefault(place, group).Log, group.Log.Stored);
        s_lastRuns[place] = group;
        (Term term, ReplicaId vote) = (before.Stored.Term, before.Stored.VotedFor);
        if (log.Term < term || (log.Term == term && !vote.IsNone && log.VotedFor != vote))
            Invariants.Fail($"opens shard {group.Shard} without its vote for {vote} in term {term}");

        // A snapshot raises the durable index before its record is durable. No commit rests on that, because its entries are committed.
        bool wasInstalling = before.Stored is ReplicaLog stored && SnapshotTicket(stored) > DurableTicket(stored);
        if (!wasInstalling && log.LastIndex < (log.Term == term ? before.Stored.DurableIndex : before.Committed))
            Invariants.Fail($"opens shard {group.Shard} with a log that ends at {log.LastIndex}, although more was durable");
    }

    [Hook(typeof(LeaderRole), nameof(LeaderRole.Begin), Kind = HookKind.Observes)]
    public static void BeginLeadership(LeaderRole role)
    {
        if (!Invariants.Apply)
            return;
        RaftGroup group = GroupOf(role);
        Term term = group.Log.Stored.Term;
        if (!s_elections.TryGetValue(group.Shard, out List<(Term Term, ReplicaId Leader)>? elections))
            s_elections[group.Shard] = elections = [];
        if (elections.Exists(each => each.Term == term && each.Leader != group.LocalReplica))
            Invariants.Fail($"is the second leader of shard {group.Shard} in term {term}");
        elections.Add((term, group.LocalReplica));
    }

    // The leader may count by the configuration before, but only in the middle of the switch.
    [Hook(typeof(LeaderRole), nameof(LeaderRole.Commit), Kind = HookKind.Wraps)]
    public static void CommitEntries(LeaderRole role, RaftLeadership leadership)
    {
        RaftGroup group = GroupOf(role);
        (LogIndex before, RaftMembers view) = (group.Log.Committed, group.Members.View);
        bool isSwitching = VotersOf(leadership).Length != view.Remote.Length;
        HookAttribute.Original(role).Commit(leadership);
        LogIndex committed = group.Log.Committed;
        if (committed == before || !Invariants.Apply || leadership.IsOver)
            return;
        if (committed < leadership.Barrier)
            Invariants.Fail($"commits index {committed} of shard {group.Shard} without an entry of its own term");
        ReplicaId[] members = [group.LocalReplica, .. view.Remote.Select(static peer => peer.Member.Replica)];
        int copies = members.Count(member =>
            s_opened.Exists(each => each.LocalReplica == member && each.Log.Stored.DurableIndex >= committed));
        if (copies <= members.Length / 2 && !isSwitching && group.Members.View == view)
            Invariants.Fail($"commits index {committed} of shard {group.Shard}, which is durable on {copies} of {members.Length} replicas");
    }

    // Only then does each majority of the new members overlap each one that can still elect a leader (R39).
    [Hook(typeof(MemberChanges), "TryAppend", Kind = HookKind.Observes)]
    public static void ChangeMembers(MemberChanges changes, Term term, byte[] configuration, ref LogIndex index)
    {
        RaftGroup group = GroupOf(changes);
        if (group.Leader.Current is { } leadership && leadership.Term == term
            && (group.Log.Committed < leadership.Barrier || group.Log.Committed < group.Log.Stored.LastConfiguration.Index))
        {
            Invariants.Fail($"changes the members of shard {group.Shard} before the last change and an entry of its term are committed");
        }
    }

    [Hook(typeof(Candidacy), nameof(Candidacy.Promise), Kind = HookKind.Observes)]
    public static void PromiseLease(Candidacy candidacy, Term term)
    {
        if (Invariants.Apply)
            s_promises[GroupOf(candidacy).LocalReplica] = (GroupOf(candidacy), Scheduler.Now);
    }

    // A log shows a term and a vote only once they are durable. A lease is measured by the voter's clock.
    [Hook(typeof(Votes), nameof(Votes.OnVoteAsync), Kind = HookKind.Wraps)]
    public static ValueTask<PeerBuffer> VoteAsync(Votes votes, RaftHeader header, ReadOnlyMemory<byte> body, CancellationToken token) =>
        Invariants.ThenAsync(HookAttribute.Original(votes).OnVoteAsync(header, body, token), reply =>
        {
            RaftGroup group = GroupOf(votes);
            if (!RaftMessage.TryReadAnswer(reply.Memory, RaftMessageKind.Vote, out RaftAnswer answer) || answer.Body.Span is not [1, ..])
                return;
            if (group.Log.Stored.Term <= header.Term && (group.Log.Stored.Term, group.Log.Stored.VotedFor) != (header.Term, header.Sender))
                Invariants.Fail($"grants a vote in term {header.Term} of shard {group.Shard} that is not on its disk");
            if (s_promises.TryGetValue(group.LocalReplica, out (RaftGroup Group, TimeSpan At) promise) && promise.Group != group
                && Scheduler.Now - promise.At < Scheduler.Current.Process.Host.ToWorldTime(group.Options.LeaseDuration))
            {
                Invariants.Fail($"votes in shard {group.Shard} within a lease that it has granted before its restart");
            }
        });

    [Hook(typeof(RaftGroup), nameof(RaftGroup.HasLease), Kind = HookKind.Wraps)]
    public static bool CheckLease(RaftGroup group, Term term)
    {
        Term newest = NewestTerm(group.Shard);
        bool hasLease = HookAttribute.Original(group).HasLease(term);
        if (hasLease && term < newest)
            Invariants.Fail($"has a lease on shard {group.Shard} in term {term}, although a leader was elected in term {newest}");
        return hasLease;
    }

    [Hook(typeof(RaftGroup), nameof(RaftGroup.ConfirmLeadershipAsync), Kind = HookKind.Wraps)]
    public static ValueTask<LogIndex?> ConfirmLeaderAsync(RaftGroup group, Term term, CancellationToken cancellationToken)
    {
        Term newest = NewestTerm(group.Shard);
        return Invariants.ThenAsync(HookAttribute.Original(group).ConfirmLeadershipAsync(term, cancellationToken), confirmed =>
        {
            if (confirmed is not null && term < newest)
                Invariants.Fail($"is confirmed as the leader of shard {group.Shard} in term {term}, after the election of term {newest}");
        });
    }

    [Hook(typeof(MetadataReplica), nameof(MetadataReplica.ApplyAsync), Kind = HookKind.Observes)]
    public static void ApplyToMetadata(object replica, ReadOnlyMemory<CommittedEntry> entries, CancellationToken cancellationToken) =>
        Apply(shard: null, entries.Span);

    [Hook(typeof(ShardReplica), nameof(ShardReplica.ApplyAsync), Kind = HookKind.Observes)]
    public static void ApplyToShard(ShardReplica replica, ReadOnlyMemory<CommittedEntry> entries, CancellationToken cancellationToken) =>
        Apply(replica.Shard, entries.Span);

    private static void Apply(ShardId? shard, ReadOnlySpan<CommittedEntry> entries)
    {
        using Outside outside = new();
        foreach (CommittedEntry entry in Invariants.Apply ? entries : [])
        {
            (Term, ulong) content = (entry.Term, XxHash3.HashToUInt64(entry.Payload.Span));
            bool isFirst = s_applied.TryAdd((shard, entry.Index), content);
            if (s_applied[(shard, entry.Index)] != content)
                Invariants.Fail($"applies another entry at index {entry.Index} of {shard?.ToString() ?? "the metadata"} than was applied");
            if (isFirst && shard is { } id && entry.Kind == RaftEntryKind.Command)
                Invariants.Store.Apply(id, entry.Index, entry.Payload.Span);
        }
    }

    [UnsafeAccessor(UnsafeAccessorKind.Field, Name = "<group>P")]
    private static extern ref RaftGroup GroupOf(LeaderRole role);

    [UnsafeAccessor(UnsafeAccessorKind.Field, Name = "<group>P")]
    private static extern ref RaftGroup GroupOf(Votes votes);

    [UnsafeAccessor(UnsafeAccessorKind.Field, Name = "<group>P")]
    private static extern ref RaftGroup GroupOf(Candidacy candidacy);

    [UnsafeAccessor(UnsafeAccessorKind.Field, Name = "<group>P")]
    private static extern ref RaftGroup GroupOf(MemberChanges changes);

    [UnsafeAccessor(UnsafeAccessorKind.Method, Name = "get_Voters")]
    private static extern Follower[] VotersOf(RaftLeadership leadership);

    [UnsafeAccessor(UnsafeAccessorKind.Field, Name = "_snapshotTicket")]
    private static extern ref long SnapshotTicket(ReplicaLog log);

    [UnsafeAccessor(UnsafeAccessorKind.Field, Name = "_durableTicket")]
    private static extern ref long DurableTicket(ReplicaLog log);
}
