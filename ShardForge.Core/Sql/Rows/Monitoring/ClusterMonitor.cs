using System.Text.Json;
using ShardForge.Common;
using ShardForge.Metadata;
using ShardForge.Metadata.Settings;
using ShardForge.Network;
using ShardForge.Sql.Syntax;
using ShardForge.Transactions;

namespace ShardForge.Sql.Rows.Monitoring;

/// <summary>The statements of all nodes, how often some were evicted, and the earliest time from which a node has counted.</summary>
internal sealed record ClusterStatements(List<StatementTotals> Totals, long Evictions, DateTimeOffset ResetAt);

/// <summary>Asks the <see cref="SqlMonitor"/> of every node, and combines the answers. Thread-safe.</summary>
internal sealed class ClusterMonitor(SqlMonitor local, StoreClient client, PeerBroadcast peers)
{
    // The events that the nodes have in memory are shown even while the stored ones cannot be read.
    private static readonly TimeSpan s_storedEventsLimit = TimeSpan.FromSeconds(3);
    private static readonly TimeSpan s_sizesPause = TimeSpan.FromMilliseconds(250);

    public Task<Collected<ClusterStatements>> GetStatementsAsync(CancellationToken cancellationToken) =>
        CollectAsync(new MonitorRequest(MonitorQuestion.Statements), static answers => new ClusterStatements(
            [.. answers.SelectMany(static answer => answer.Statements!).GroupBy(static each => (each.UserOid, each.Database, each.QueryId))
                .Select(StatementTotals.Sum).OrderByDescending(static each => each.Time)],
            answers.Sum(static answer => answer.Evictions), answers.Min(static answer => answer.ResetAt)), cancellationToken);

    /// <returns>The number of nodes that were reset.</returns>
    public Task<Collected<int>> ResetStatementsAsync(uint user, uint database, long queryId, CancellationToken cancellationToken) =>
        CollectAsync(new MonitorRequest(MonitorQuestion.ResetStatements, user, queryId, DatabaseOid: database),
            static answers => answers.Count, cancellationToken);

    /// <summary>Returns the slow statements, newest first, and how many there were within <see cref="SlowStatements.Window"/>.</summary>
    public Task<Collected<(List<SlowExecution> Kept, long Count)>> GetSlowAsync(CancellationToken cancellationToken)
    {
        DateTimeOffset from = client.Context.TimeProvider.GetUtcNow() - SlowStatements.Window;
        return CollectAsync(new MonitorRequest(MonitorQuestion.SlowStatements), answers => (
            answers.SelectMany(static answer => answer.Slow!).OrderBy(static each => each.At).Reverse().ToList(),
            answers.Sum(answer => answer.SlowCount ?? answer.Slow!.Count(each => each.At > from))), cancellationToken);
    }

    public Task<Collected<Dictionary<UsageKey, RelationUsage>>> GetUsageAsync(CancellationToken cancellationToken) =>
        CollectAsync(new MonitorRequest(MonitorQuestion.Usage), static answers =>
        {
            Dictionary<UsageKey, RelationUsage> sums = [];
            foreach (RelationUsage usage in answers.SelectMany(static answer => answer.Usage!))
            {
                if (!sums.TryAdd(usage.Key, usage))
                    sums[usage.Key].Add(usage);
            }

            return sums;
        }, cancellationToken);

    /// <summary>Tells the other nodes which tables this one has changed or analyzed, if any.</summary>
    public Task ShareChangesAsync() => local.Changes.Collect() is not [_, ..] news ? Task.CompletedTask : peers.AskAsync(
        PeerService.SqlMonitor,
        JsonSerializer.SerializeToUtf8Bytes(new MonitorRequest(MonitorQuestion.TableNews, News: news), MonitorJson.Default.MonitorRequest));

    /// <summary>Has one replica of each shard measured. All nodes choose the same replicas, so that they share their surveys.</summary>
    /// <remarks>The shards of a node that does not answer go to their next replicas. Such a node is not asked again.</remarks>
    /// <returns>Null if no replica of some shard could be measured.</returns>
    public async Task<RelationSizes?> GetSizesAsync(CancellationToken cancellationToken)
    {
        ClusterState state = peers.State;
        HashSet<string> able = [peers.NodeId, .. state.NodesExcept(peers.NodeId).Where(CanAnswer).Select(static node => node.NodeId)];
        List<IndexSize> sizes = [];
        HashSet<int> measured = [];
        while (measured.Count < state.Shards.Count)
        {
            IGrouping<string?, int>[] parts = [.. state.Shards.Where(shard => !measured.Contains(shard.Shard.Value)).GroupBy(
                shard => shard.Group.Replicas.OrderBy(replica => replica.Replica != shard.PreferredLeader)
                    .Select(static replica => replica.NodeId).FirstOrDefault(able.Contains),
                static shard => shard.Shard.Value, StringComparer.Ordinal)];
            if (Array.Exists(parts, static part => part.Key is null))
                return null;
            MonitorAnswer?[] answers = await Task.WhenAll(parts.Select(
                part => AskAsync(part.Key!, new MonitorRequest(MonitorQuestion.Sizes, Shards: [.. part]), cancellationToken)))
                .ConfigureAwait(false);
            foreach ((IGrouping<string?, int> part, MonitorAnswer? answer) in parts.Zip(answers))
            {
                if (answer is null)
                    able.Remove(part.Key!);
                else
                    measured.UnionWith(part);
                sizes.AddRange(answer?.Sizes ?? []);
            }
        }

        return new RelationSizes(sizes);
    }

    /// <summary>Like <see cref="GetSizesAsync"/>, but asks again while shards move or long surveys are under way.</summary>
    /// <exception cref="SqlException">57P03: some shard was not measured within the operation timeout.</exception>
    public async Task<RelationSizes> RequireSizesAsync(CancellationToken cancellationToken)
    {
        using Deadline deadline = client.Context.StartDeadline(cancellationToken);
        while (true)
        {
            if (await GetSizesAsync(cancellationToken).ConfigureAwait(false) is { } sizes)
                return sizes;
            if (deadline.Remaining <= s_sizesPause)
                throw new SqlException(SqlState.CannotConnectNow, "sizes are unknown, because no replica of a shard has answered");
            await Task.Delay(s_sizesPause, client.Context.TimeProvider, cancellationToken).ConfigureAwait(false);
        }
    }

    /// <summary>Has one replica of each shard draw blocks of a table's rows. A node of an older release gives no answer.</summary>
    /// <returns>Null if all rows have to be read.</returns>
    public Task<BlockSample?> SampleAsync(PlacedRange rows, Random random, CancellationToken cancellationToken)
    {
        (ClusterState state, SlotRange home) = (peers.State, rows.Slots ?? SlotRange.All);
        Dictionary<int, string?> nodes = state.Shards.ToDictionary(static shard => shard.Shard.Value, shard => shard.Group.Replicas
            .OrderBy(replica => (replica.Replica != shard.PreferredLeader, replica.NodeId != peers.NodeId))
            .Select(static replica => replica.NodeId).FirstOrDefault(node => node == peers.NodeId || peers.IsConnected(node)));
        return BlockSample.DrawAsync(rows.Keys.Start.ToArray(),
            [.. state.Shards.Where(shard => shard.Slots.Overlaps(home)).Select(shard => (shard.Shard.Value, shard.Slots.Intersect(home)))],
            async request => nodes[request.Shard] is not { } node ? null
                : (await AskAsync(node, new(MonitorQuestion.Cells) { Cells = request }, cancellationToken).ConfigureAwait(false))?.Cells,
            random);
    }

    /// <summary>Returns the stored events, those that the nodes have noted, and the changes of settings, newest first.</summary>
    public async Task<Collected<List<ClusterEvent>>> GetEventsAsync(CancellationToken cancellationToken)
    {
        Task<Collected<List<NotedEvent>>> noting = CollectAsync(new MonitorRequest(MonitorQuestion.Events),
            static answers => answers.SelectMany(static answer => answer.Events!).ToList(), cancellationToken);
        List<NotedEvent>? stored = await TryReadStoredEventsAsync(cancellationToken).ConfigureAwait(false);
        (List<NotedEvent> noted, List<string> warnings) = await noting.ConfigureAwait(false);
        if (stored is null)
            warnings.Add("The shard that stores the events did not answer, so DDL, backups and actions are missing.");
        IEnumerable<ClusterEvent> events = noted.Concat(stored ?? []).OrderBy(static each => each.Event.At)
            .DistinctBy(static each => each.Key).Select(static each => each.Event);
        return new([.. events.Concat(SettingValues.History(peers.State, name: null).Reverse().Select(ToEvent))
            .OrderBy(static each => each.At).Reverse()], warnings);
    }

    // A change is stored with its node, or with "node: person".
    private static ClusterEvent ToEvent(SettingChange change) => new()
    {
        At = change.At,
        Kind = EventHistory.Setting,
        Text = $"{change.Name} was changed from {change.OldValue ?? "its default"} to {change.NewValue ?? "its default"}.",
        Node = change.By.Split(": ", 2)[0],
        User = change.By.Split(": ", 2).ElementAtOrDefault(1),
    };

    private async Task<List<NotedEvent>?> TryReadStoredEventsAsync(CancellationToken cancellationToken)
    {
        using CancellationTokenSource limit = CancellationTokenSource.CreateLinkedTokenSource(cancellationToken);
        limit.CancelAfter(s_storedEventsLimit);
        try
        {
            return await client.Events.ReadStoredAsync(limit.Token).ConfigureAwait(false);
        }
        catch (Exception error) when (error is ShardForgeException or OperationCanceledException)
        {
            cancellationToken.ThrowIfCancellationRequested();
            return null;
        }
    }

    private async Task<Collected<T>> CollectAsync<T>(
        MonitorRequest request, Func<List<MonitorAnswer>, T> combine, CancellationToken cancellationToken)
    {
        NodeInfo[] others = [.. peers.Others];
        Task<MonitorAnswer?>[] asked = Array.ConvertAll(others,
            node => CanAnswer(node) ? AskAsync(node.NodeId, request, cancellationToken) : Task.FromResult<MonitorAnswer?>(null));
        MonitorAnswer own = (await local.AnswerAsync(request, cancellationToken).ConfigureAwait(false))!;
        MonitorAnswer?[] answers = await Task.WhenAll(asked).ConfigureAwait(false);
        return new(combine([own, .. answers.OfType<MonitorAnswer>()]),
            [.. others.Where((_, i) => answers[i] is null).Select(static node => DescribeSilent(node.NodeId))]);
    }

    public static string DescribeSilent(string node) => $"Node {node} did not answer, so its part is missing.";

    private bool CanAnswer(NodeInfo node) => peers.IsConnected(node.NodeId);

    private async Task<MonitorAnswer?> AskAsync(string node, MonitorRequest request, CancellationToken cancellationToken)
    {
        if (node == peers.NodeId)
            return await local.AnswerAsync(request, cancellationToken).ConfigureAwait(false);
        byte[] question = JsonSerializer.SerializeToUtf8Bytes(request, MonitorJson.Default.MonitorRequest);
        return await peers.AskAsync(node, PeerService.SqlMonitor, question).WaitAsync(cancellationToken).ConfigureAwait(false)
            is [_, ..] answer ? JsonSerializer.Deserialize(answer, MonitorJson.Default.MonitorAnswer) : null;
    }
}
