using System.Diagnostics;
using ShardForge.Metadata;
using ShardForge.Metadata.Group;
using ShardForge.Metadata.Rebalancing;

namespace ShardForge.Node.Membership;

/// <summary>The first step of a graceful stop: has the stop recorded, and waits until no group needs this node any more (R138).</summary>
internal sealed class Departure(NodeCore core)
{
    private static readonly TimeSpan s_look = TimeSpan.FromMilliseconds(50);

    /// <summary>How long a node that no group needs waits for its stop to be recorded.</summary>
    private static readonly TimeSpan s_recordLimit = TimeSpan.FromSeconds(5);

    private volatile IReadOnlyList<ShardId> _awaited = [];
    private Task _early = Task.CompletedTask;
    private long _begun;

    /// <summary>The application's hosted service whose exception has stopped the host, if any.</summary>
    public string? FailedService { get; set; }

    /// <summary>Starts the moves, and their time limit, while the node still serves a host that is finishing its requests.</summary>
    public void Begin()
    {
        if (Interlocked.CompareExchange(ref _begun, Stopwatch.GetTimestamp(), 0) == 0)
            _early = MoveAsync();
    }

    public async ValueTask RunAsync()
    {
        // Other nodes may have stopped since an early start, and late moves may have ended.
        Interlocked.CompareExchange(ref _begun, Stopwatch.GetTimestamp(), 0);
        await _early.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        _awaited = [];
        await MoveAsync().ConfigureAwait(false);
    }

    private async Task MoveAsync()
    {
        if (!core.BroughtUp.IsCompletedSuccessfully || core.Config.StopTimeout == TimeSpan.Zero || !IsNeeded(core.Metadata.State))
            return;
        using CancellationTokenSource ended = new();
        StopNodeCommand stop = new(core.NodeId, core.Directory.Identity.InstanceId, (ulong)core.Directory.Identity.OpenCount,
            RemovedDirectory.MayRejoin(core.Config));
        Task recording = RecordAsync(stop, ended.Token);
        try
        {
            await WaitAsync(stop).ConfigureAwait(false);
        }
        finally
        {
            await ended.CancelAsync().ConfigureAwait(false);
            await recording.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }
    }

    /// <summary>Logs what the stop means for the cluster, if it may cause an outage. This is the node's last line.</summary>
    public void LogOutage()
    {
        if (FailedService is { } service)
            core.Logger.LogStoppedByService(core.NodeId, service);
        if (_awaited.Count > 0)
        {
            core.Logger.LogLeavesShardsDown(core.NodeId,
                string.Join(", ", _awaited.Select(static id => id == ShardId.Metadata ? "the metadata group" : $"shard {id.Value}")));
        }
    }

    private bool IsNeeded(ClusterState state)
    {
        if (state.FindNode(core.NodeId) is not { IsRemoved: false } own)
            return false;
        if (!state.MayHoldReplicas(own) || own.Listing.WasDropped)
            return true;

        // With fewer than three replicas, every stop costs majorities. A node in Members is not scaled in, and would move all its data
        // at each restart.
        if (state.ReplicationFactor < Placement.DefaultReplicationFactor && !RemovedDirectory.MayRejoin(core.Config))
            return false;

        // Three nodes that each have every group can move nothing, now or later.
        return state.NodesExcept(core.NodeId).Skip(2).Any() || FindAwaited(state).Count > 0;
    }

    private async Task RecordAsync(StopNodeCommand stop, CancellationToken cancellationToken)
    {
        // The command is outdated while the start of this run is not registered yet.
        while (await core.Metadata.ProposeAsync(stop, cancellationToken).ConfigureAwait(false) != MetadataOutcome.Ok)
            await Task.Delay(s_look, cancellationToken).ConfigureAwait(false);
    }

    private async Task WaitAsync(StopNodeCommand stop)
    {
        while (core.Metadata is { Rejection: null, State: var state }
            && PlacementPlanner.HasMajority(state, state.MetadataGroup.Replicas, core.IsReachable))
        {
            // A state that has this stop also has all earlier ones, and each later stop counts this node as gone.
            bool isRecorded = state.FindNode(core.NodeId) is { Stop: not null } own && own.OpenCounter == stop.OpenCounter;
            TimeSpan waited = Stopwatch.GetElapsedTime(Volatile.Read(ref _begun));
            _awaited = FindAwaited(state);
            if (waited >= core.Config.StopTimeout || (_awaited.Count == 0 && (isRecorded || waited >= s_recordLimit)))
                return;
            await core.Metadata.WaitForNewerStateAsync(state.Version, s_look).ConfigureAwait(false);
        }

        // Nothing can move without the metadata group, as when all nodes stop.
        _awaited = [];
    }

    private IReadOnlyList<ShardId> FindAwaited(ClusterState state)
    {
        NodeStop assumed = new(state.Version, MayRejoin: false);
        NodeInfo[] nodes = [.. state.Nodes.Select(node => core.IsThisNode(node.NodeId) ? node with { Stop = assumed } : node)];
        return new StopPlanner(state with { Nodes = nodes }, core.IsReachable).FindAwaited(core.NodeId);
    }
}
