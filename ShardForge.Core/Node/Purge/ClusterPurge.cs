using System.Globalization;
using ShardForge.Admin;
using ShardForge.Backup;
using ShardForge.Common;
using ShardForge.Metadata;
using ShardForge.Metadata.Group;
using ShardForge.Metadata.History;
using ShardForge.Metadata.Settings;
using ShardForge.Sql.Rows.Locks;
using ShardForge.Sql.Session;
using ShardForge.Sql.Session.Upkeep;
using ShardForge.Transactions;

namespace ShardForge.Node.Purge;

/// <summary>Starts and reports a purge on any node, and takes it through its phases on the leader of the metadata group (R264).</summary>
/// <remarks>All state is in the <see cref="PurgeOrder"/>, and each change depends on its revision. So any later leader can go on.</remarks>
internal sealed class ClusterPurge(NodeCore core, StoreClient client, SqlEngine sql, NodePurge own) : IPurgeHost
{
    private const long DefaultBytesPerSecond = 64 * 1024 * 1024;

    private static readonly TimeSpan s_round = TimeSpan.FromMilliseconds(200), s_askLimit = TimeSpan.FromSeconds(5);

    private volatile string? _failure;
    private volatile RowCopyErasure? _copies;

    public Task RunAsync() => core.Tasks.RepeatAsync(
        new("purge coordination", s_round, RunRoundAsync) { IsExpected = RecurringTask.IsOutage }, core.Stopping);

    public async Task<AdminAction> StartAsync(long? bytesPerSecond, CancellationToken cancellationToken)
    {
        ArgumentOutOfRangeException.ThrowIfNegativeOrZero(bytesPerSecond ?? 1, nameof(bytesPerSecond));
        Timestamp now = await client.TakeTimestampAsync(cancellationToken).ConfigureAwait(false);
        PurgeOrder order = new(PurgePhase.Sweeping, now, now, now, bytesPerSecond ?? DefaultBytesPerSecond);
        await TryStoreAsync(order, ifRevision: null, cancellationToken).ConfigureAwait(false);
        return await TellAsync($"A purge has started at {Show(now.Time)}.").ConfigureAwait(false);
    }

    public async Task<AdminAction> CancelAsync(CancellationToken cancellationToken)
    {
        while (PurgeOrder.Of(core.Metadata.Current) is { IsRunning: true } order)
        {
            if (await TryStoreAsync(order with { Phase = PurgePhase.Cancelled }, order.Revision, cancellationToken).ConfigureAwait(false))
                return await TellAsync($"The purge of {Show(order.StartedAt.Time)} was cancelled.").ConfigureAwait(false);
        }

        return new() { Text = "No purge is running." };
    }

    public async Task<PurgeStatus> GetAsync(CancellationToken cancellationToken)
    {
        core.ThrowIfDisposed();
        ClusterState state = core.Metadata.Current
            ?? throw new InvalidOperationException($"Node {core.NodeId} is not a member of its cluster yet.");
        PurgeOrder? order = PurgeOrder.Of(state);
        string[] nodes = [.. StorageNodesOf(state).Order(StringComparer.Ordinal)];
        IEnumerable<string> clients = core.Metadata.ClientNodes.Nodes.Select(static node => node.NodeId);
        string[] asked = [.. nodes.Union(order is { IsRunning: true } ? clients : [], StringComparer.Ordinal)];
        PurgeReport?[] reports = await AskAsync(asked, AdminQuestion.PurgeAndKeys, cancellationToken).ConfigureAwait(false);
        PurgeStatus status = new()
        {
            State = order?.Phase switch
            {
                null => PurgeState.None,
                PurgePhase.Done => PurgeState.Done,
                PurgePhase.Cancelled => PurgeState.Cancelled,
                _ => PurgeState.Running,
            },
            StartedAt = order?.StartedAt.Time,
            Obstacles = order is not { IsRunning: true } ? [] :
            [
                .. FindHolds(state, order),
                .. nodes.Where((_, i) => reports[i] is null).Select(static node => $"Node {node} does not answer. Start it, or remove it."),
                .. reports.SelectMany(static report => report?.Obstacles ?? []),
            ],
            Nodes =
            [
                .. nodes.Select((node, i) => (reports[i]?.Status ?? new() { Node = node }) with
                {
                    IsDone = order is { Phase: PurgePhase.Done } || IsDone(reports[i], order),
                }),
            ],
        };
        return status.State == PurgeState.Done ? await WithViewsAsync(status, cancellationToken).ConfigureAwait(false) : status;
    }

    public PurgeReport Report(bool countsKeys)
    {
        PurgeReport report = own.Report(countsKeys);
        string? obstacle = _failure ?? (_copies is { } copies && IsSweeping(copies.StartedAt) ? copies.Obstacle : null);
        return obstacle is null ? report : report with { Obstacles = [.. report.Obstacles, $"Node {core.NodeId}: {obstacle}"] };
    }

    internal static string Show(DateTimeOffset time) => time.UtcDateTime.ToString("u", CultureInfo.InvariantCulture);

    private static IEnumerable<string> StorageNodesOf(ClusterState state) =>
        state.Nodes.Where(static node => !node.IsRemoved).Select(static node => node.NodeId);

    private static bool IsDone(PurgeReport? report, PurgeOrder? order) =>
        report is { Status.IsDone: true } && report.StartedAt == order?.StartedAt.Value;

    private bool IsSweeping(Timestamp startedAt) => !core.Metadata.OldestSnapshotInCluster().IsZero
        && PurgeOrder.Of(core.Metadata.Current) is { Phase: PurgePhase.Sweeping } order && order.StartedAt == startedAt;

    private async Task<PurgeStatus> WithViewsAsync(PurgeStatus status, CancellationToken cancellationToken)
    {
        try
        {
            return status with { MaterializedViews = await RowCopyErasure.ListViewsAsync(sql, cancellationToken).ConfigureAwait(false) };
        }
        catch (ShardForgeException error)
        {
            return status with { Obstacles = [$"The materialized views, which keep their own rows, cannot be listed: {error.Message}"] };
        }
    }

    private IEnumerable<string> FindHolds(ClusterState state, PurgeOrder order)
    {
        DateTimeOffset now = core.Metadata.ClusterTime, outlived = order.HistoryLimit.Time + state.HistoryWindow;
        if (outlived > now)
            yield return $"The history window keeps deleted data until {Show(outlived)}.";
        foreach (HistoryHold hold in state.Holds.Where(hold => hold.Expires.Time > now))
        {
            string since = $"since {Show(hold.At.Time)} for {hold.Reason}", drop = $"`shardforge holds drop {hold.Name}`";
            if (hold.Kind == HoldKind.History && hold.At < order.HistoryLimit)
                yield return $"The hold {hold.Name} keeps every value {since}. Let that work go on, or give it up with {drop}.";
            else if (hold.Kind == HoldKind.Deletes && hold.At < order.DeletedBefore)
                yield return $"The hold {hold.Name} keeps the deleted keys {since}. Take the chain's next backup, or end it with {drop}.";
        }
    }

    private async Task RunRoundAsync()
    {
        CancellationToken stopping = core.Stopping;
        PurgeOrder order = PurgeOrder.Of(
            await core.Metadata.WaitForAsync(static state => PurgeOrder.Of(state) is { IsRunning: true }, stopping).ConfigureAwait(false))!;
        await ThreadPoolYield.OffLoop();
        PurgeOrder? next;
        try
        {
            next = core.Metadata.OldestSnapshotInCluster().IsZero ? null : await AdvanceAsync(order, stopping).ConfigureAwait(false);
            _failure = null;
        }
        catch (Exception error)
        {
            _failure = error.Message;
            throw;
        }

        if (next is not null && await TryStoreAsync(next, order.Revision, stopping).ConfigureAwait(false) && next.Phase == PurgePhase.Done)
            await TellAsync($"The purge of {Show(order.StartedAt.Time)} is done.").ConfigureAwait(false);
    }

    /// <returns>The order in its next phase, or null if the present one has not ended.</returns>
    private async Task<PurgeOrder?> AdvanceAsync(PurgeOrder order, CancellationToken stopping)
    {
        if (order.Phase == PurgePhase.Sweeping)
        {
            RowCopyErasure copies = _copies = _copies?.StartedAt == order.StartedAt ? _copies : new(sql, order.StartedAt);
            if (!await copies.TryRunAsync(() => IsSweeping(order.StartedAt)).ConfigureAwait(false))
                return null;
            await DeleteCachedKeysAsync(stopping).ConfigureAwait(false);
            await sql.SchemaChanges.Dropped.SweepAllAsync(stopping).ConfigureAwait(false);
            Timestamp swept = await client.TakeTimestampAsync(stopping).ConfigureAwait(false);
            return order with { Phase = PurgePhase.Erasing, DeletedBefore = swept, HistoryLimit = swept };
        }

        if (order.Phase == PurgePhase.Erasing)
        {
            if (!await sql.SchemaChanges.Dropped.TryEraseUpToAsync(order.DeletedBefore, stopping).ConfigureAwait(false))
                return null;
            bool hasDeleted = await DeadRowTraces.DeleteAsync(client, stopping).ConfigureAwait(false);
            Timestamp now = await client.TakeTimestampAsync(stopping).ConfigureAwait(false);
            Timestamp deleted = hasDeleted ? now : order.DeletedBefore;

            // No shard has this limit yet. So a replica that has applied it has applied the erasures, which are earlier in its log.
            ulong window = (ulong)core.Metadata.State.HistoryWindow.TotalMilliseconds << Timestamp.CounterBits;
            Timestamp limit = Timestamp.Later(deleted, new(now.Value - Math.Min(window, now.Value)));
            return order with { Phase = PurgePhase.Rewriting, DeletedBefore = deleted, HistoryLimit = limit };
        }

        // A node that has said that it is done may still get a snapshot from one that says so later. The second round finds that.
        for (int round = 0; round < 2; round++)
        {
            PurgeReport?[] reports =
                await AskAsync([.. StorageNodesOf(core.Metadata.State)], AdminQuestion.Purge, stopping).ConfigureAwait(false);
            if (!Array.TrueForAll(reports, report => IsDone(report, order)))
                return null;
        }

        return order with { Phase = PurgePhase.Done };
    }

    // A range delete is a transaction across shards, and the purge would have to wait for its commit record to go (R18).
    private async Task DeleteCachedKeysAsync(CancellationToken stopping)
    {
        const int KeysAtOnce = 256;
        foreach (KeyRange range in CachedKeys.Ranges)
        {
            await foreach (byte[][] keys in client.ScanAsync(range, new ScanOptions { BypassesCache = true }, stopping)
                .Select(static each => each.Key).Chunk(KeysAtOnce).WithCancellation(stopping).ConfigureAwait(false))
            {
                await Task.WhenAll(keys.Select(key => client.DeleteAsync(key, options: null, stopping).AsTask())).ConfigureAwait(false);
            }
        }
    }

    private Task<PurgeReport?[]> AskAsync(string[] nodes, AdminQuestion question, CancellationToken cancellationToken)
    {
        return Task.WhenAll(nodes.Select(AskOneAsync));

        async Task<PurgeReport?> AskOneAsync(string node)
        {
            if (core.IsThisNode(node))
            {
                await ThreadPoolYield.Wait();
                return Report(countsKeys: question == AdminQuestion.PurgeAndKeys);
            }

            byte[]? answer = !core.Network.IsConnected(node) ? null : await AdminPeers
                .AskAsync(core.Network, node, AdminPeers.Encode(question), s_askLimit, cancellationToken).ConfigureAwait(false);
            return AdminPeers.TryRead(answer, AdminJson.Default.PurgeReport);
        }
    }

    /// <summary>Stores an order unless the revision is outdated, and waits until this node knows the outcome.</summary>
    private async Task<bool> TryStoreAsync(PurgeOrder order, ulong? ifRevision, CancellationToken cancellationToken)
    {
        using Deadline deadline = core.StartDeadline(cancellationToken);
        try
        {
            Timestamp at = await core.Metadata.Timestamps.NextAsync(deadline.Token).ConfigureAwait(false);
            SetSettingCommand command = new(SettingTable.PurgeName, order.ToString(), ifRevision, at, core.NodeId);
            bool isStored = await core.Metadata.ProposeAsync(command, deadline.Token).ConfigureAwait(false) != MetadataOutcome.Outdated;
            await core.Metadata.WaitForAsync(
                state => isStored ? state.ChangedSettings.Has(command) : PurgeOrder.Of(state)?.Revision != ifRevision, deadline.Token)
                .ConfigureAwait(false);
            return isStored;
        }
        catch (OperationCanceledException error)
        {
            const string Outcome = "`shardforge purge status` tells whether it took effect.";
            deadline.ThrowUnlessOutOfTime(error, Outcome);
            throw new OutcomeUnknownException(
                $"The metadata group did not record a change of the purge in time: {deadline.WhyEnded}. {Outcome}", error);
        }
    }

    private async Task<AdminAction> TellAsync(string text)
    {
        await client.Events.RecordAsync(EventHistory.Action, text).ConfigureAwait(false);
        return new() { IsDone = true, Text = text };
    }
}
