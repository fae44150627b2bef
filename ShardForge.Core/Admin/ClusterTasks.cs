namespace ShardForge.Admin;

/// <summary>Lists and cancels the background tasks of all nodes.</summary>
internal sealed class ClusterTasks(IAdminHost host)
{
    private static readonly TimeSpan s_askLimit = TimeSpan.FromSeconds(3);

    public async Task<IReadOnlyList<BackgroundTaskStatus>> ListAsync(CancellationToken cancellationToken)
    {
        List<NodeStatus> nodes = ListNodes();
        if (nodes.Count == 0)
            return host.GetTasks();
        IReadOnlyList<BackgroundTaskStatus>[] lists =
            await Task.WhenAll(nodes.Select(node => ListAsync(node, cancellationToken))).ConfigureAwait(false);
        return [.. lists.SelectMany(static tasks => tasks)];
    }

    public async Task<AdminAction> CancelAsync(string nodeId, long id, bool dryRun, CancellationToken cancellationToken)
    {
        ArgumentException.ThrowIfNullOrEmpty(nodeId);
        NodeStatus? node = ListNodes().Find(node => node.NodeId == nodeId);
        IReadOnlyList<BackgroundTaskStatus> tasks = node is null ? [] : await ListAsync(node, cancellationToken).ConfigureAwait(false);
        if (node is null || tasks.FirstOrDefault(task => task.Id == id && task.CanCancel) is not { } job)
        {
            string why = tasks is [{ State: BackgroundTaskState.Unknown, LastError: { } silence }] ? silence
                : $"Node {nodeId} runs no task {id} that can be cancelled.";
            return dryRun ? new AdminAction { IsPossible = false, Text = why }
                : throw new InvalidOperationException($"{why} Nothing was changed.");
        }

        string subject = $"The {job.Name}{(job.Detail is null ? "" : $" ({job.Detail})")} on node {nodeId}";
        if (dryRun)
            return new AdminAction { Text = $"{subject} would be cancelled." };
        bool isCancelled = node.IsLocal ? host.TryCancelTask(id)
            : await host.AskAsync(nodeId, AdminPeers.EncodeCancel(id), s_askLimit, cancellationToken).ConfigureAwait(false) is { } answer
                ? answer.AsSpan().SequenceEqual("true"u8)
                : throw new OutcomeUnknownException($"Node {nodeId} did not answer. Its task {id} may or may not be cancelled.");
        return new AdminAction { IsDone = true, Text = isCancelled ? $"{subject} is being cancelled." : $"{subject} has ended already." };
    }

    private List<NodeStatus> ListNodes()
    {
        ClusterStatus status = host.GetStatus();
        return [.. status.Nodes, .. status.ClientNodes];
    }

    private async Task<IReadOnlyList<BackgroundTaskStatus>> ListAsync(NodeStatus node, CancellationToken cancellationToken)
    {
        if (node.IsLocal)
            return host.GetTasks();
        byte[]? answer = !node.IsConnected ? null
            : await host.AskAsync(node.NodeId, AdminPeers.Encode(AdminQuestion.Tasks), s_askLimit, cancellationToken).ConfigureAwait(false);
        string why = node.IsConnected ? "did not answer, or runs an older version" : "is not connected";
        BackgroundTaskStatus unknown =
            new() { Name = "all tasks", Node = node.NodeId, State = BackgroundTaskState.Unknown, LastError = $"Node {node.NodeId} {why}." };
        return AdminPeers.TryRead(answer, AdminJson.Default.IReadOnlyListBackgroundTaskStatus) ?? [unknown];
    }
}
