using System.Diagnostics;
using System.Security.Cryptography;
using ShardForge.Metadata;
using ShardForge.Metadata.Rebalancing;
using ShardForge.Transactions;

namespace ShardForge.Admin;

/// <summary>Carries out the commands about the cluster's nodes, shards and settings. It has no state of its own. Thread-safe.</summary>
internal sealed class ClusterAdmin(IAdminHost host)
{
    public const int LocksMax = 10_000;

    private const int KeyTriesMax = 500_000, MoveTriesMax = 5;

    private static readonly TimeSpan s_askLimit = TimeSpan.FromSeconds(1), s_look = TimeSpan.FromMilliseconds(50),
        s_moveLimit = TimeSpan.FromMinutes(1);

    public async Task<ClusterOverview> GetStatusAsync(CancellationToken cancellationToken)
    {
        // The reports come first, because they bring the status up to date.
        Dictionary<string, NodeReport> reports = await host.CollectReportsAsync(cancellationToken).ConfigureAwait(false);
        NodeReport own = host.GetReport();
        ClusterStatus status = host.GetStatus();
        reports[status.NodeId] = own;
        return new OverviewBuilder(status, host.State, reports).Build();
    }

    public async Task<IReadOnlyList<LockOverview>> GetLocksAsync(CancellationToken cancellationToken)
    {
        Task<IEnumerable<LockOverview>> ofSql = GetSqlLocksAsync(cancellationToken);
        List<LockOverview> locks = [.. host.GetLocks(LocksMax)];
        foreach ((_, byte[] answer) in await AskAllAsync(AdminQuestion.Locks, host.GetStatus(), cancellationToken).ConfigureAwait(false))
            locks.AddRange(AdminPeers.TryRead(answer, AdminJson.Default.IReadOnlyListLockOverview) ?? []);
        return [.. locks.Concat(await ofSql.ConfigureAwait(false)).OrderBy(static held => held.Since)];
    }

    private async Task<IEnumerable<LockOverview>> GetSqlLocksAsync(CancellationToken cancellationToken)
    {
        if (host.State is not { } state)
            return [];
        SqlLocks described = await SqlLocks.ReadAsync(host.Sql, cancellationToken).ConfigureAwait(false);
        ClusterStatus status = host.GetStatus();
        List<SessionLockList> sessions = [.. SessionLockList.Of(host.Sql, status.NodeId, LocksMax)];
        foreach ((_, byte[] answer) in await AskAllAsync(AdminQuestion.SessionLocks, status, cancellationToken).ConfigureAwait(false))
            sessions.AddRange(AdminPeers.TryRead(answer, AdminJson.Default.IReadOnlyListSessionLockList) ?? []);
        return described.Describe(sessions, key => state.ShardOf(NamespaceKey.SlotOf(key)).Shard.Value);
    }

    public async Task<IReadOnlyList<NodeMetrics>> GetMetricsAsync(CancellationToken cancellationToken)
    {
        List<NodeMetrics> all = [host.Metrics.Read()];
        foreach ((_, byte[] answer) in await AskAllAsync(AdminQuestion.Metrics, host.GetStatus(), cancellationToken).ConfigureAwait(false))
        {
            if (AdminPeers.TryRead(answer, AdminJson.Default.NodeMetrics) is { } metrics)
                all.Add(metrics);
        }

        return [.. all.OrderBy(static metrics => metrics.Node, StringComparer.Ordinal)];
    }

    public async Task<IReadOnlyList<ShardPing>> PingAsync(bool commits, CancellationToken cancellationToken)
    {
        ClusterState state = StateOrThrow();
        List<Task<ShardPing>> pings = [];
        foreach (ShardInfo shard in state.Shards)
        {
            // Pings run one at a time so that they do not delay each other, but a slow shard holds up the next only briefly.
            Task<ShardPing> ping = PingAsync(shard, state.Settings.PartitionRule, commits, cancellationToken);
            pings.Add(ping);
            await Task.WhenAny(ping, Task.Delay(s_look, cancellationToken)).ConfigureAwait(false);
        }

        return await Task.WhenAll(pings).ConfigureAwait(false);
    }

    public KeyLocation Locate(byte[] key)
    {
        ClusterState state = StateOrThrow();
        Slot slot = state.Settings.PartitionRule.SlotOf(key);
        ShardInfo shard = state.ShardOf(slot);
        return new KeyLocation(
            shard.Shard.Value, slot.Value, LeaderOf(shard.Shard.Value), [.. shard.Group.Replicas.Select(static replica => replica.NodeId)]);
    }

    public async Task<AdminAction> CompactAsync(CancellationToken cancellationToken)
    {
        long before = host.GetReport().Statistics.DataBytes;
        await host.CompactAsync(cancellationToken).ConfigureAwait(false);
        NodeReport after = host.GetReport();
        return new AdminAction
        {
            IsDone = true,
            Text = $"{after.Replicas.Count:N0} replicas were compacted: {before:N0} bytes before, {after.Statistics.DataBytes:N0} now.",
        };
    }

    public async Task<AdminAction> AdoptAsync(CancellationToken cancellationToken)
    {
        StateOrThrow();
        bool isAdopted = host.TryAdopt();
        isAdopted |= (await AskAllAsync(AdminQuestion.Adopt, host.GetStatus(), cancellationToken).ConfigureAwait(false)).Count > 0;
        return isAdopted
            ? new AdminAction { IsDone = true, Text = "This cluster now deletes the cold objects and backups of its earlier runs too." }
            : throw new ShardUnavailableException("No storage node of version 0.7 or later has answered. Try again.");
    }

    public async Task<AdminAction> FinishUpgradeAsync(bool dryRun, CancellationToken cancellationToken)
    {
        ClusterOverview status = await GetStatusAsync(cancellationToken).ConfigureAwait(false);
        return await UpgradeFinish.RunAsync(StateOrThrow(), status, host.Sql.Client.Context.Features, dryRun, cancellationToken)
            .ConfigureAwait(false);
    }

    public async Task<AdminAction> SetSettingAsync(
        string name, string? value, bool dryRun, string? by, CancellationToken cancellationToken)
    {
        ClusterSetting setting = ClusterSetting.Find(name);
        SettingValue now = (await host.GetSettingsAsync(cancellationToken).ConfigureAwait(false)).First(known => known.Name == name);
        string wanted = value is null ? now.Default : setting.Normalize(value);
        string warning = setting.WarnAbout(value) is { } reading ? $" Warning: {reading}" : "";
        if (dryRun && wanted == now.Value)
            return new AdminAction { Text = $"{name} is {wanted} already.{warning}" };
        if (dryRun)
        {
            if (await host.WhySettingIsRefusedAsync(setting, value is null ? null : wanted, cancellationToken).ConfigureAwait(false)
                is { } refusal)
                return new AdminAction { IsPossible = false, Text = refusal };
            AdminAction change = new() { Text = $"{name} would be {wanted} instead of {now.Value}, on all nodes.{warning}" };
            return !PlacementForecast.DependsOn(setting) ? change
                : PlacementPreview.Of(change, StateOrThrow(), setting, value is null ? null : wanted, host.IsReachable, cancellationToken);
        }

        now = (await host.SetSettingAsync(setting, value, ifRevision: null, by, cancellationToken).ConfigureAwait(false))!;
        return new AdminAction { IsDone = true, Text = $"{name} is {now.Value}.{warning}" };
    }

    public async Task<AdminAction> MoveLeaderAsync(
        int shardId, string nodeId, bool dryRun, CancellationToken cancellationToken)
    {
        ArgumentException.ThrowIfNullOrEmpty(nodeId);
        ClusterState state = StateOrThrow();
        ShardId shard = new(shardId);
        AdminAction action = ActionCheck.MoveLeader(state, shard, nodeId, LeaderOf(shardId), host.IsReachable, host.MayLead);
        if (dryRun)
            return action;
        ThrowIfImpossible(action);
        for (int i = 0; i < MoveTriesMax; i++)
        {
            if (await TryMoveLeaderAsync(shard, nodeId, cancellationToken).ConfigureAwait(false))
                return new AdminAction { IsDone = true, Text = $"Node {nodeId} leads shard {shardId}." };
        }

        throw new InvalidOperationException(
            $"Shard {shardId} is led by another node again and again: the cluster keeps the number of leaders even, or somebody else "
            + "moves them, too.");
    }

    /// <summary>
    /// Makes a replica the preferred leader and waits until it leads. Returns false if another replica has become the preferred leader.
    /// </summary>
    private async Task<bool> TryMoveLeaderAsync(ShardId shard, string nodeId, CancellationToken cancellationToken)
    {
        ClusterState state = StateOrThrow();
        if (state.FindShard(shard)?.Group.ReplicaOn(nodeId) is not { } target)
            return false;
        Task moving = host.PreferLeaderAsync(shard, target.Replica, cancellationToken);

        // Both changes run in parallel. Between them, the planner would see a node with too many leaders and might move the wrong shard
        // back.
        if (LeaderExchange.Find(state, shard, target.Replica, host.IsReachable) is { } exchange)
            moving = Task.WhenAll(moving, host.PreferLeaderAsync(exchange.Shard, exchange.Replica, cancellationToken));
        await moving.ConfigureAwait(false);

        // The current leader sees the preference and transfers leadership within a few seconds; the delay prevents flapping.
        for (long begun = Stopwatch.GetTimestamp(); ; await Task.Delay(s_look, cancellationToken).ConfigureAwait(false))
        {
            bool isWanted = host.State?.FindShard(shard)?.PreferredLeader == target.Replica;
            if (isWanted && string.Equals(LeaderOf(shard.Value), nodeId, StringComparison.Ordinal))
                return true;
            if (!isWanted && Stopwatch.GetElapsedTime(begun) > s_askLimit)
                return false;
            if (Stopwatch.GetElapsedTime(begun) > s_moveLimit)
            {
                throw new ShardUnavailableException(
                    $"Node {nodeId} is now the preferred leader of shard {shard.Value}, but has not taken over within a minute. It will "
                    + "once it has caught up and its links have been sound for a while. `shardforge status` names a link that is down.");
            }
        }
    }

    public async Task<AdminAction> SplitShardAsync(int shardId, bool dryRun, CancellationToken cancellationToken)
    {
        AdminAction action = ActionCheck.SplitShard(StateOrThrow(), new ShardId(shardId));
        if (dryRun)
            return action;
        ThrowIfImpossible(action);
        int child = await host.SplitShardAsync(shardId, cancellationToken).ConfigureAwait(false);
        return new AdminAction { IsDone = true, Text = $"Shard {shardId} was split; the new one is shard {child}.", NewShard = child };
    }

    public async Task<AdminAction> RemoveNodeAsync(string nodeId, bool dryRun, CancellationToken cancellationToken)
    {
        ArgumentException.ThrowIfNullOrEmpty(nodeId);
        AdminAction action = ActionCheck.RemoveNode(StateOrThrow(), nodeId, host.IsReachable);
        if (dryRun)
            return action;
        ThrowIfImpossible(action);
        await host.RemoveNodeAsync(nodeId, cancellationToken).ConfigureAwait(false);
        return new AdminAction { IsDone = true, Text = $"Node {nodeId} is removed." };
    }

    public async Task<AdminAction> DrainNodeAsync(
        string nodeId, bool ends, bool dryRun, CancellationToken cancellationToken)
    {
        ArgumentException.ThrowIfNullOrEmpty(nodeId);
        AdminAction action = ActionCheck.DrainNode(StateOrThrow(), nodeId, ends, GetLeaders().GetValueOrDefault, CanTakeOver);
        if (dryRun)
            return action;
        ThrowIfImpossible(action);
        for (SettingValue? changed = null; changed is null;)
        {
            // Another node may be drained at the same time, so the list is changed only if it is still as it was read.
            SettingValue before = (await host.GetSettingsAsync(cancellationToken).ConfigureAwait(false))
                .First(static setting => setting.Name == ClusterSetting.DrainedNodes.Name);
            string[] drained = SettingText.ParseList(before.Value);
            string wanted = SettingLists.NormalizeIds(
                string.Join(',', ends ? drained.Where(other => other != nodeId) : drained.Append(nodeId)));
            changed = await host.SetSettingAsync(ClusterSetting.DrainedNodes, wanted, before.Revision, by: null, cancellationToken)
                .ConfigureAwait(false);
        }

        if (ends)
            return new AdminAction { IsDone = true, Text = $"Node {nodeId} leads again." };
        while (GetLeaders() is var leaders && StateOrThrow().Shards.Any(shard =>
            leaders.GetValueOrDefault(shard.Shard.Value) == nodeId && ActionCheck.CanBeLedBesides(shard, nodeId, CanTakeOver)))
            await Task.Delay(s_look, cancellationToken).ConfigureAwait(false);
        return new AdminAction { IsDone = true, Text = $"Node {nodeId} leads no shard that another node can lead." };
    }

    private async Task<ShardPing> PingAsync(ShardInfo shard, PartitionRule rule, bool commits, CancellationToken cancellationToken)
    {
        byte[]? key = commits ? FindUnusedKey(rule, shard.Slots) : null;
        long begun = Stopwatch.GetTimestamp();
        string? failure = commits && key is null ? "The partition rule maps hardly any key to this shard." : null;
        try
        {
            if (key is not null)
                await host.WriteAsync(new WriteBatch().Delete(key), cancellationToken).ConfigureAwait(false);
            else if (!commits)
                await host.PingAsync(shard.Shard, cancellationToken).ConfigureAwait(false);
        }
        catch (ShardForgeException error)
        {
            failure = error.Message;
        }

        double milliseconds = Stopwatch.GetElapsedTime(begun).TotalMilliseconds;
        return new ShardPing
        {
            Shard = shard.Shard.Value,
            Leader = LeaderOf(shard.Shard.Value),
            Milliseconds = failure is null ? Math.Round(milliseconds, 3) : null,
            Error = failure,
        };
    }

    private static void ThrowIfImpossible(AdminAction action)
    {
        if (!action.IsPossible)
            throw new InvalidOperationException($"{action.Text} Nothing was changed.");
    }

    private string? LeaderOf(int shardId) => host.GetStatus().Shards.FirstOrDefault(shard => shard.ShardId == shardId)?.LeaderNodeId;

    private Dictionary<int, string?> GetLeaders() =>
        host.GetStatus().Shards.ToDictionary(static shard => shard.ShardId, static shard => shard.LeaderNodeId);

    private bool CanTakeOver(string nodeId) =>
        host.IsReachable(nodeId) && host.MayLead(nodeId) && !LeaderRanks.Of(StateOrThrow()).IsDrained(nodeId);

    private ClusterState StateOrThrow() =>
        host.State ?? throw new ShardUnavailableException(
            $"The node is not a member of a formed cluster yet. {string.Join(' ', host.GetStatus().Problems)} Nothing was changed.");

    private async Task<List<(string Node, byte[] Answer)>> AskAllAsync(
        AdminQuestion question, ClusterStatus status, CancellationToken cancellationToken)
    {
        byte[] request = AdminPeers.Encode(question);
        List<(string Node, Task<byte[]?> Answer)> asked = [];
        foreach (NodeStatus node in status.Nodes.Concat(status.ClientNodes))
        {
            if (node is { IsLocal: false, IsConnected: true })
                asked.Add((node.NodeId, host.AskAsync(node.NodeId, request, s_askLimit, cancellationToken)));
        }

        List<(string, byte[])> answers = [];
        foreach ((string node, Task<byte[]?> answer) in asked)
        {
            if (await answer.ConfigureAwait(false) is { } bytes)
                answers.Add((node, bytes));
        }

        return answers;
    }

    /// <summary>
    /// Finds a random, unused key in a shard's slots. With a thousand shards this takes about a thousand hashes. Returns null if the
    /// partition rule has so few partition keys that none falls in the shard.
    /// </summary>
    private static byte[]? FindUnusedKey(PartitionRule rule, SlotRange slots)
    {
        byte[] key = new byte[16];
        for (int i = 0; i < KeyTriesMax; i++)
        {
            RandomNumberGenerator.Fill(key);
            if (slots.Contains(rule.SlotOf(key)))
                return key;
        }

        return null;
    }
}
