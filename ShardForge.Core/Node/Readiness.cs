using System.Diagnostics;
using System.Diagnostics.CodeAnalysis;
using System.Net;
using ShardForge.Common;
using ShardForge.Metadata;
using ShardForge.Metadata.Members;
using ShardForge.Network;
using ShardForge.Replication.Protocol;
using ShardForge.Routing;

namespace ShardForge.Node;

/// <summary>
/// Waits until the cluster can be used from this node: its replicas are open, and the leaders of the shards and the timestamp oracle
/// answer.
/// </summary>
[SuppressMessage("Design", "CA1001", Justification = "A semaphore without a wait handle holds nothing.")]
internal sealed class Readiness(NodeCore core, ShardMaps maps, ReplicaFaults faults, Router router)
{
    /// <summary>The timeout of one probe of a leader, after which fatal causes are checked and the probe is retried.</summary>
    public static readonly TimeSpan ProbeLimit = TimeSpan.FromSeconds(1);

    // Limits concurrent probes: with hundreds of leaderless shards, the probes themselves would delay the elections.
    // A probe that has failed keeps its place, and only a few of those try again at a time.
    private readonly SemaphoreSlim _probes = new(16), _retries = new(4);
    private long _oracleMissedAt;       // zero unless the oracle has failed to answer the last probe

    /// <summary>Whether a probe of the timestamp oracle has timed out recently. A waiting caller probes every second.</summary>
    public bool IsOracleMissed => _oracleMissedAt is not 0 and var missedAt && Stopwatch.GetElapsedTime(missedAt) < 3 * ProbeLimit;

    /// <summary>
    /// Completes when the leaders of the selected shards answer, and the timestamp oracle too if the metadata group is selected.
    /// </summary>
    /// <param name="isWanted">Selects a group, and is asked again after each probe that has failed.</param>
    /// <param name="cancellationToken">Cancels the wait.</param>
    public Task WaitForLeadersAsync(Func<ShardRoute, bool> isWanted, CancellationToken cancellationToken)
    {
        ClusterState state = core.Metadata.State;
        ShardRoute oracle = new(ShardId.Metadata, SlotRange.All, state.MetadataGroup.Epoch,
            [.. state.MetadataGroup.Replicas.Select(static replica => replica.NodeId)]);
        return Task.WhenAll(maps.Of(state).Shards.Where(isWanted)
            .Select(shard => WaitForLeaderAsync(shard.Shard, () => isWanted(shard), cancellationToken))
            .Append(WaitForOracleAsync(() => isWanted(oracle), cancellationToken)));
    }

    /// <summary>Completes when the timestamp oracle and the leader of the catalog's shard answer, which every statement needs.</summary>
    public Task WaitForOracleAndCatalogAsync(CancellationToken cancellationToken) =>
        WaitForLeadersAsync(static group => group.Slots.Contains(Slot.OfCatalog), cancellationToken);

    /// <summary>Completes when the leaders of all shards have answered, or no further one has for an operation timeout.</summary>
    public async Task WaitForOtherShardsAsync(CancellationToken cancellationToken)
    {
        // A probe must have time to fail, because only then does it look for a fatal cause.
        TimeSpan patience = core.Live.OperationTimeout > 2 * ProbeLimit ? core.Live.OperationTimeout : 2 * ProbeLimit;
        using CancellationTokenSource waiting = CancellationTokenSource.CreateLinkedTokenSource(cancellationToken);
        waiting.CancelAfter(patience);
        try
        {
            await Task.WhenAll(maps.Of(core.Metadata.State).Shards.Select(async shard =>
            {
                await WaitForLeaderAsync(shard.Shard, static () => true, waiting.Token).ConfigureAwait(false);
                waiting.CancelAfter(patience);
            })).ConfigureAwait(false);
        }
        catch (OperationCanceledException) when (!cancellationToken.IsCancellationRequested)
        {
            // The node serves the other shards, and its status names those without a leader.
        }
    }

    /// <summary>Completes when this node is a member and its replicas are open.</summary>
    public async Task WaitUntilBroughtUpAsync(CancellationToken cancellationToken)
    {
        using Deadline either = Deadline.WithoutLimit(cancellationToken, core.Stopping);
        try
        {
            while (await Task.WhenAny(core.BroughtUp, Task.Delay(ProbeLimit, either.Token))
                .ConfigureAwait(false) != core.BroughtUp)
            {
                either.Token.ThrowIfCancellationRequested();
                ThrowIfNotTrusted();
                ThrowIfBesideUnsupported();
                if (faults.FinalFaultOf(ShardId.Metadata) is not null)
                    ThrowIfFaulted(ShardId.Metadata, new ShardUnavailableException("the node has not started."));
            }

            await core.BroughtUp.ConfigureAwait(false);
        }
        catch (OperationCanceledException error)
        {
            either.ThrowUnlessOutOfTime(error, "Nothing was written.");
            throw;
        }

        core.ThrowIfRejected();
    }

    /// <summary>Completes when the shard's leader answers this node, or the shard is no longer wanted.</summary>
    private async Task WaitForLeaderAsync(ShardId shard, Func<bool> isWanted, CancellationToken cancellationToken)
    {
        await _probes.WaitAsync(cancellationToken).ConfigureAwait(false);
        try
        {
            bool isReached = await TryReachLeaderAsync(shard, cancellationToken).ConfigureAwait(false);
            while (!isReached && isWanted())
                isReached = await RetryAsync(shard, cancellationToken).ConfigureAwait(false);
        }
        finally
        {
            _probes.Release();
        }
    }

    private async Task<bool> RetryAsync(ShardId shard, CancellationToken cancellationToken)
    {
        await _retries.WaitAsync(cancellationToken).ConfigureAwait(false);
        try
        {
            return await TryReachLeaderAsync(shard, cancellationToken).ConfigureAwait(false);
        }
        finally
        {
            _retries.Release();
        }
    }

    private async Task<bool> TryReachLeaderAsync(ShardId shard, CancellationToken cancellationToken)
    {
        core.ThrowIfDisposed();
        using Deadline deadline = new(ProbeLimit, TimeProvider.System, cancellationToken, core.Stopping);
        try
        {
            await router.ReadAsync(new PingRequest(), (_, map) => map.Find(shard), deadline)
                .ConfigureAwait(false);
            return true;
        }
        catch (ShardUnavailableException error)
        {
            core.ThrowIfRejected();
            ThrowIfNotTrusted();
            ThrowIfFaulted(shard, error);
            return false;
        }
    }

    // Throws if the local replica has stopped permanently. With no other leader reachable, the wait would never end.
    private void ThrowIfFaulted(ShardId shard, Exception error)
    {
        core.ThrowIfRejected();      // a rejection is the better explanation
        if (faults.FinalFaultOf(shard) is { } fault)
            throw new ShardForgeException(
                $"Shard {shard} has no leader that node {core.NodeId} can reach, and its replica here has stopped: "
                + $"{fault.Message} ({error.Message})",
                isTransient: false, fault);
    }

    // The node goes on waiting, and serves once the older nodes have stopped.
    private void ThrowIfBesideUnsupported()
    {
        if (core.Unsupported.IsAnyStaying && core.Unsupported.Describe(core.NodeId) is { } cause)
            throw new ConfigurationException(nameof(ShardForgeConfig.DataDirectory), $"{cause} {UnsupportedNodes.Remedy}");
    }

    // Throws only if every other node refuses to authenticate, which points to this node's settings. The node keeps dialling, since
    // certificates can be replaced at run time.
    private void ThrowIfNotTrusted()
    {
        PeerRefusedException? refusal = null;
        foreach (EndPoint other in OtherNodes())
        {
            if (core.Network.FailureAt(other) is not PeerRefusedException { Code: RefusalCode.NotTrusted } found)
                return;
            refusal = found;
        }

        if (refusal is null)
            return;
        const string Secret = nameof(ShardForgeConfig.ClusterSecret);
        throw new ConfigurationException(
            refusal.Text.Contains(Secret, StringComparison.Ordinal) ? Secret : nameof(ShardForgeConfig.PeerTls),
            $"Node {core.NodeId} and the other nodes do not trust each other. {refusal.Message}", refusal);
    }

    /// <summary>The addresses of the other nodes, from the cluster metadata or, before this node is a member, from its settings.</summary>
    private IEnumerable<EndPoint> OtherNodes()
    {
        if (core.Metadata.Current is { } state)
            return state.AddressesExcept(core.NodeId);
        if (core.Config.Role.List.Count > 0)
            return core.Config.Role.Others;
        return core.Config.Join.Count > 0 ? core.Config.Join
            : core.Config.Members.Where(member => !core.IsThisNode(member.Key)).Select(static member => member.Value);
    }

    private async Task WaitForOracleAsync(Func<bool> isWanted, CancellationToken cancellationToken)
    {
        while (isWanted())
        {
            using Deadline deadline = new(ProbeLimit, TimeProvider.System, cancellationToken, core.Stopping);
            try
            {
                await core.Metadata.Timestamps.NextAsync(deadline.Token).ConfigureAwait(false);
                Volatile.Write(ref _oracleMissedAt, 0);
                return;
            }
            catch (OperationCanceledException error)
            {
                Volatile.Write(ref _oracleMissedAt, Stopwatch.GetTimestamp());
                deadline.ThrowIfCallerCancelled(error);
                core.ThrowIfDisposed();
                ThrowIfNotTrusted();
                ThrowIfFaulted(ShardId.Metadata, new ShardUnavailableException("the oracle does not answer."));
            }
        }
    }
}
