using System.Reflection;
using System.Runtime.CompilerServices;
using ShardForge.Consensus.Elections;
using ShardForge.Metadata;
using ShardForge.Metadata.Members;
using ShardForge.Metadata.Messages;
using ShardForge.Node.Membership;
using ShardForge.Replication;
using ShardForge.Replication.Leaders;
using ShardForge.Replication.Protocol;
using ShardForge.Replication.RowLocks;
using ShardForge.Replication.Writes;
using ShardForge.Routing;
using ShardForge.Sql.Rows.Locks;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Transactions;
using ShardForge.Transactions.Commits;
using ShardForge.Transactions.Locks;

namespace ShardForge.Tests.Simulation;

/// <summary>Bugs that can be put back into the private copy of the library, to see whether the simulation finds them.</summary>
/// <remarks>A bug is one or more hooks of this class, or one switch of the protocol's rules. No workload knows of any.</remarks>
internal static class KnownBugs
{
    private static readonly Dictionary<string, string[]> s_hooks = new()
    {
        ["LostLocks"] = [nameof(IgnoreEndedLease), nameof(MissEndOfLease)],
        ["R04EndlessLease"] = [nameof(IgnoreClock)],
        ["R47NoEpoch"] = [nameof(WriteNoEpoch)],
        ["R47FenceOutsideHome"] = [nameof(FenceInAnyShard), nameof(ValidateOneCopy)],
        ["R47FenceInOneRound"] = [nameof(FenceInAnyShard)],
        ["R101LeaseAtCommit"] = [nameof(IgnoreEndedLease)],
        ["R115LateWrites"] = [nameof(ForgetAbandonedWrite)],
        ["R292KeptAfterRecall"] = [nameof(KeepStandingLocks)],
        ["R292UsersForgotten"] = [nameof(ForgetUsersOfStandingLocks)],
        ["UnconfirmedLeader"] = [nameof(TrustAnyRound)],
        ["DeadlockInOldQueue"] = [nameof(KeepEveryEdge), nameof(KeepOldEdges)],
        ["DeadlockWhileSettling"] = [nameof(HideSettling), nameof(KeepEdgesToSettling)],
        ["MutualPolling"] = [nameof(PollSameMember)],
        ["ForgottenLogEnds"] = [nameof(ForgetLogEnd)],
        ["ForgottenRefusal"] = [nameof(ForgetRefusal)],
        ["EarlyUnlock"] = [nameof(UnlockAtAnyAnswer)],
    };

    private static readonly (string Name, object Rules, PropertyInfo Switch)[] s_switches =
    [
#if RULE_SWITCHES
        .. from each in new (string Prefix, object Rules)[] { ("Leader", ReplicationRules.All), ("Coordinator", TransactionRules.All) }
           from property in each.Rules.GetType().GetProperties(BindingFlags.Public | BindingFlags.Instance)
           select ($"{each.Prefix}.{property.Name}", each.Rules, property),
#endif
    ];

    private static readonly ConditionalWeakTable<StateFollower, string> s_polled = [];

    public static IEnumerable<string> Names => s_hooks.Keys.Concat(s_switches.Select(static each => each.Name));

    /// <summary>Returns the name of the bug that a property of the library switches, or null.</summary>
    public static string? SwitchOf(string type, string property) =>
        Array.Find(s_switches, each => each.Switch.Name == property && each.Rules.GetType().FullName == type).Name;

    /// <summary>Whether a run without a bug has reached code that the bug changes. If not, it would be the same with the bug.</summary>
    public static bool IsReached(string bug, RunResult without) => (s_hooks.GetValueOrDefault(bug) ?? [bug])
        .Any(name => !Probes.BugSites.TryGetValue(name, out int site) || without.ReachedSites.Contains(site));

    /// <summary>Puts a bug back until the result is disposed.</summary>
    public static IDisposable PutBack(string bug)
    {
        string[] names = bug.Split(',');
        Set(isBack: true);
        return new Undo(() => Set(isBack: false));

        void Set(bool isBack)
        {
            Probes.Mutant = isBack && Mutants.IsName(bug) ? Probes.BugSites[bug] : null;
            foreach (string hook in names.SelectMany(static name => s_hooks.GetValueOrDefault(name, [])))
                Switch(hook, isBack);
            foreach ((_, object rules, PropertyInfo property) in s_switches.Where(each => names.Contains(each.Name)))
                property.SetValue(rules, !isBack);
        }
    }

    /// <summary>DDL writes no epoch key.</summary>
    [Hook(typeof(TableEpoch), nameof(TableEpoch.PartsIn))]
    public static IEnumerable<int> WriteNoEpoch(SlotRange slots) => [];

    /// <summary>A writer takes the epoch key of any shard for a copy of its fence, as 0.6.0 did.</summary>
    [Hook(typeof(TableEpoch), nameof(TableEpoch.FenceOf))]
    public static ShardFence FenceInAnyShard(List<TableStorage> tables) => slots =>
        [.. tables.Select(table => (ReadOnlyMemory<byte>)table.EpochKeyOf(TableEpoch.PartsIn(slots).FirstOrDefault()))];

    /// <summary>A writer validates only the copy in the shard of its first key. With the hook above, that may be any.</summary>
    [Hook(typeof(ClientTransaction), "HasCopyBesideEach")]
    public static bool ValidateOneCopy(ShardFence fence, WriteRun writes, ShardMap map) => false;

    /// <summary>A leader commits a transaction whose lock lease has ended.</summary>
    [Hook(typeof(WriteEvaluation), "MayFixUnderLease")]
    public static bool IgnoreEndedLease(object evaluation, object request, Timestamp commit) => true;

    /// <summary>A transaction does not notice that its lock lease has ended. With the hook above, this is how 0.3.0 behaved.</summary>
    [Hook(typeof(TransactionLease), "get_" + nameof(TransactionLease.HasEnded))]
    public static bool MissEndOfLease(object lease) => false;

    /// <summary>A leader's lease lasts until it steps down.</summary>
    [Hook(typeof(RaftLeadership), nameof(RaftLeadership.HasLease))]
    public static bool IgnoreClock(RaftLeadership leadership, long now, long leaseTicks) => !leadership.IsOver;

    /// <summary>A write that its caller has given up may land after a later one.</summary>
    [Hook(typeof(AbandonedWrites), nameof(AbandonedWrites.Add))]
    public static void ForgetAbandonedWrite(object writes, object write, CancellationToken stopping)
    {
    }

    /// <summary>Undoes 2acaf27b: the end of a wait for a round of heartbeats counts as a confirmation of the leader.</summary>
    [Hook(typeof(RaftLeadership), nameof(RaftLeadership.WasAnsweredSince))]
    public static bool TrustAnyRound(object leadership, long moment) => true;

    /// <summary>With the next hook, this undoes 47a778b6: a node's outdated queue of table locks closes a cycle.</summary>
    [Hook(typeof(WaitForGraph), "MayEndByItself")]
    public static bool KeepEveryEdge(object graph, WaitEdge edge) => false;

    [Hook(typeof(WaitForGraph), "FindCurrentEdges")]
    public static IEnumerable<WaitEdge> KeepOldEdges(WaitForGraph graph, LockReport report) =>
        report.Edges.Where(edge => graph.Find(edge.Waiter)?.Wait is not null);

    /// <summary>Undoes 3ed456ec: a commit that is being settled seems to wait for whatever its session waits for.</summary>
    [Hook(typeof(LockReport), "get_" + nameof(LockReport.Settling), Kind = HookKind.Wraps)]
    public static int[]? HideSettling(LockReport report) =>
        HookAttribute.Original(report).Settling?.Select(static process => -Math.Abs(process)).ToArray();

    /// <summary>The later 47a778b6 hides that bug too, so it is undone for the locks of such a commit, and for no others.</summary>
    [Hook(typeof(WaitForGraph), "MayEndByItself", Kind = HookKind.Wraps)]
    public static bool KeepEdgesToSettling(WaitForGraph graph, WaitEdge edge) =>
        !graph.Reports.Any(report => report.Settling?.Contains(-edge.Blocker) == true)
        && MayEndByItself(HookAttribute.Original(graph), edge);

    /// <summary>Undoes b7590264: a node polls the same member for as long as that answers, although it has no news.</summary>
    [Hook(typeof(StateFollower), "PollAsync", Kind = HookKind.Wraps)]
    public static async Task<bool> PollSameMember(StateFollower follower, string target, ClusterState state, TimeSpan waitMax)
    {
        if (s_polled.TryGetValue(follower, out string? last) && state.MetadataGroup.ReplicaOn(last) is not null)
            target = last;
        Task<bool> poll = PollAsync(HookAttribute.Original(follower), target, state, waitMax);
        s_polled.Remove(follower);
        if (await poll)
            s_polled.AddOrUpdate(follower, target);
        return await poll;
    }

    /// <summary>A copy forgets that it was refused, and forms a majority with a node that was away (R38).</summary>
    [Hook(typeof(LogEndExchange), nameof(LogEndExchange.RememberRefusal))]
    public static void ForgetRefusal(object exchange, string message)
    {
    }

    /// <summary>A node that restarts forgets how long the logs of its peers were, and accepts a snapshot of one (R38).</summary>
    [Hook(typeof(MembershipPolicy), nameof(MembershipPolicy.Recall))]
    public static void ForgetLogEnd(object policy, object run)
    {
    }

    /// <summary>A node goes on using a standing lock that the leader has recalled (R292).</summary>
    [Hook(typeof(StandingLocks), "GiveUpLocked")]
    public static void KeepStandingLocks(object locks, SlotRange slots)
    {
    }

    /// <summary>A recall does not give the transactions that have used a standing lock their own (R292).</summary>
    [Hook(typeof(RowLockTable), "PassStandingLocked")]
    public static void ForgetUsersOfStandingLocks(object table, IReadOnlyList<ReportedRowLock> locks)
    {
    }

    /// <summary>A commit that the log has refused loses its key locks, and is then repeated.</summary>
    [Hook(typeof(ShardWrites), "AnswerOf", Kind = HookKind.Observes)]
    public static void UnlockAtAnyAnswer(object writes, RegisteredWrite write, ShardShape shape, CommandOutcome fate)
    {
        if (write.Request is { Step: WriteStep.Commit, Start: not null })
            write.Leader.PessimisticLocks.Release(write.Request.Id);
    }

    [UnsafeAccessor(UnsafeAccessorKind.Method)]
    private static extern Task<bool> PollAsync(StateFollower follower, string target, ClusterState state, TimeSpan waitMax);

    [UnsafeAccessor(UnsafeAccessorKind.Method)]
    private static extern bool MayEndByItself(WaitForGraph graph, WaitEdge edge);

    private static void Switch(string name, bool isOn)
    {
        (MethodInfo method, HookAttribute hook) = HookAttribute.All.Single(each => each.Method.Name == name);
        hook.Switch(method, isOn);
    }
}
