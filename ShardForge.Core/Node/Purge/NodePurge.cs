using ShardForge.Admin;
using ShardForge.Common;
using ShardForge.Consensus;
using ShardForge.Consensus.NodeLog;
using ShardForge.Metadata;
using ShardForge.Node.Cold;
using ShardForge.Storage;
using ShardForge.Transactions;
using ShardForge.Transactions.History;

namespace ShardForge.Node.Purge;

/// <summary>A storage node's part in a purge: it replaces all files that have data from before (R263).</summary>
/// <remarks><code>
/// step                                              after a restart
/// 1. begin a new data key                           the progress names it
/// 2. each replica: <see cref="ReplicaPurge"/>                     the progress names those that are done
/// 3. the log and all other files: <see cref="LeftoverPurge"/>     this step begins again
/// </code>
/// A replica that arrives meanwhile, or gets a snapshot, may have old data from another node. It takes the node back to step 2.
/// </remarks>
internal sealed class NodePurge(NodeCore core, OpenReplicas replicas, StoreClient client, ColdUpkeep? cold)
{
    public const string TaskName = "purge";

    private static readonly TimeSpan s_round = TimeSpan.FromMilliseconds(200), s_pauseAfterFailure = TimeSpan.FromSeconds(2);

    private readonly KeySurvey _survey = new(core);
    private volatile PurgeProgress _progress = PurgeProgress.None;
    private volatile PurgeProgress? _finished;
    private volatile string? _obstacle;
    private long _rewrittenBytes;

    private IEnumerable<IReplicaLog> ShardLogs => core.Directory.Log.Replicas.Where(log => log.Replica != core.Metadata.Replica?.Replica);

    /// <summary>Takes part in every purge until the node stops.</summary>
    public Task RunAsync() => core.Tasks.RepeatAsync(TaskName, s_round, TakePartAsync, core.Stopping);

    /// <inheritdoc cref="IPurgeHost.Report"/>
    public PurgeReport Report(bool countsKeys)
    {
        PurgeOrder? order = PurgeOrder.Of(core.Metadata.Current);
        List<string> obstacles = [.. FindSnapshots(order)];
        if (core.IsClient || !core.BroughtUp.IsCompletedSuccessfully)
            return new(order?.StartedAt.Value ?? 0, new() { Node = core.NodeId }, obstacles);

        // A snapshot that is arriving is either still in a stray directory here, or a new generation below.
        string? obstacle = order is { Phase: PurgePhase.Rewriting } ? _obstacle ?? LeftoverPurge.FindStray(core) : null;
        IReplicaLog[] logs = [.. ShardLogs];
        PurgeProgress progress = _progress;
        bool isCurrent = progress.StartedAt == order?.StartedAt;
        int done = order is { Phase: PurgePhase.Done } ? logs.Length
            : logs.Count(log => isCurrent && progress.Done.Contains((log.Replica, log.Generation)));
        if (obstacle is not null)
            obstacles.Add($"Node {core.NodeId}: {obstacle}");
        return new(order?.StartedAt.Value ?? 0, new()
        {
            Node = core.NodeId,
            IsDone = isCurrent && obstacle is null && done == logs.Length && ReferenceEquals(_finished, progress),
            Replicas = logs.Length,
            ReplicasDone = done,
            RewrittenBytes = isCurrent ? Interlocked.Read(ref _rewrittenBytes) : 0,
            BytesByKey = countsKeys ? _survey.CountBytes() : new Dictionary<string, long>(StringComparer.Ordinal),
        }, obstacles);
    }

    private IEnumerable<string> FindSnapshots(PurgeOrder? order)
    {
        OpenSnapshots snapshots = client.Context.Snapshots;
        if (order is not { IsRunning: true } || snapshots.Oldest() is not { } oldest || oldest >= order.HistoryLimit)
            yield break;
        string holder = snapshots.Review().OldestOwner is { } session ? $"A snapshot of {session.Describe()}" : "A transaction or scan";
        yield return $"{holder} on node {core.NodeId} keeps every value since {ClusterPurge.Show(oldest.Time)}. Let it finish, or end it.";
    }

    private async Task TakePartAsync()
    {
        PurgeOrder order = PurgeOrder.Of(await core.Metadata.WaitForAsync(
            static state => PurgeOrder.Of(state) is { Phase: PurgePhase.Rewriting }, core.Stopping).ConfigureAwait(false))!;
        using CancellationTokenSource end = CancellationTokenSource.CreateLinkedTokenSource(core.Stopping);
        Task working = WorkAsync(order, end.Token);
        try
        {
            Task<ClusterState> changed = core.Metadata.WaitForAsync(state => PurgeOrder.Of(state) != order, end.Token).AsTask();
            await Task.WhenAny(working, changed).ConfigureAwait(false);
        }
        finally
        {
            await end.CancelAsync().ConfigureAwait(false);
            await working.ConfigureAwait(false);
        }
    }

    private async Task WorkAsync(PurgeOrder order, CancellationToken end)
    {
        Dictionary<(ReplicaId, long), ReplicaPurge> begun = [];
        LeftoverPurge? leftovers = null;
        Interlocked.Exchange(ref _rewrittenBytes, 0);
        while (!end.IsCancellationRequested)
        {
            TimeSpan pause = s_round;
            try
            {
                await ThreadPoolYield.Wait();
                await BeginAsync(order, end).ConfigureAwait(false);
                _obstacle = await StepAsync().ConfigureAwait(false);
            }
            catch (Exception error) when (error is not InvariantViolatedException
                && (RecurringTask.IsOutage(error) || error is IOException or UnauthorizedAccessException))
            {
                // A replica was closed, or a disk, a store or the key service has failed. Those are health problems of their own.
                (_obstacle, pause) = (end.IsCancellationRequested ? null : error.Message, s_pauseAfterFailure);
            }

            await Task.Delay(pause, end).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }

        _obstacle = null;

        async Task<string?> StepAsync()
        {
            string? obstacle = null;
            IReplicaLog[] logs = [.. ShardLogs.OrderBy(static log => log.Replica.Value)];
            foreach (IReplicaLog log in logs)
            {
                (ReplicaId, long) key = (log.Replica, log.Generation);
                if (_progress.Done.Contains(key))
                    continue;
                leftovers = null;
                core.Tasks.NoteProgress(TaskName, Math.Min(_progress.Done.Count, logs.Length), logs.Length, "replicas");
                if (!begun.TryGetValue(key, out ReplicaPurge? purge))
                    begun[key] = purge = new(core, client, order, key.Item2, Count, sentence => _obstacle = sentence);
                if (await purge.StepAsync(log, replicas.Shards.FirstOrDefault(each => each.Replica == log.Replica), end)
                    .ConfigureAwait(false) is { } own)
                    obstacle ??= own;
                else
                    await SaveAsync(_progress with { Done = _progress.Done.Add(key) }).ConfigureAwait(false);
            }

            if (obstacle is not null || ReferenceEquals(_finished, _progress))
                return obstacle;
            core.Tasks.NoteProgress(TaskName, logs.Length, logs.Length, "replicas");
            leftovers ??= new(core, cold, _survey, end);
            await BlockAsync(() => obstacle = leftovers.Step()).ConfigureAwait(false);
            _finished = obstacle is null ? _progress : null;
            return obstacle;
        }

        void Count(long bytes) => Interlocked.Add(ref _rewrittenBytes, bytes);
    }

    // A node that has got its first key during the purge begins again, because what it has rewritten so far is plain.
    private async Task BeginAsync(PurgeOrder order, CancellationToken end)
    {
        if (ReferenceEquals(_progress, PurgeProgress.None))
            _progress = PurgeProgress.Read(core.Location.Files, core.Location.Path);
        if (_progress.StartedAt == order.StartedAt && _progress.KeyId == NewestKeyId())
            return;
        await (core.Keys?.AddKeyAsync(end) ?? Task.CompletedTask).ConfigureAwait(false);
        await SaveAsync(new(order.StartedAt, NewestKeyId(), [])).ConfigureAwait(false);

        ulong NewestKeyId() => core.Keys?.Files.Keys.Newest.Id ?? 0;
    }

    private Task SaveAsync(PurgeProgress progress)
    {
        _progress = progress;
        return BlockAsync(() => progress.Write(core.Location.Files, core.Location.Path));
    }

    private async Task BlockAsync(Action work)
    {
        StorageThreads threads = new();
        await using (threads.ConfigureAwait(false))
            await threads.RunAsync($"purge {core.NodeId}", work).ConfigureAwait(false);
    }
}
