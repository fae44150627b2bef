using System.Threading.Channels;
using ShardForge.Common;
using ShardForge.Consensus.NodeLog;
using ShardForge.Replication;

namespace ShardForge.Node;

/// <summary>Lets the node's write-ahead log be truncated, by flushing the storage engines that still depend on its old entries.</summary>
internal sealed class LogRelease(NodeCore core, OpenReplicas replicas)
{
    public const string TaskName = "log truncation";

    private const long StopLogBytesMax = 8 * 1024 * 1024;
    private static readonly TimeSpan s_stopReleaseLimit = TimeSpan.FromSeconds(5);

    private static readonly LogIndex s_all = new(long.MaxValue);

    private readonly Channel<WantedCompaction> _releases =
        Channel.CreateBounded<WantedCompaction>(new BoundedChannelOptions(1_024) { FullMode = BoundedChannelFullMode.DropOldest });

    /// <summary>Requests a flush of everything that a replica holds in memory.</summary>
    public void Want(ReplicaId replica) => Want(new WantedCompaction(replica, s_all));

    /// <summary>Requests a flush of a replica that is holding back log truncation.</summary>
    public void Want(WantedCompaction wanted) => _releases.Writer.TryWrite(wanted);

    /// <summary>Requests a flush of all replicas, to free log space when the disk is full.</summary>
    public void WantAll()
    {
        foreach (IReplicaLog log in core.Directory.Log.Replicas)
            Want(log.Replica);
    }

    /// <summary>The background loop that performs the requested flushes, one at a time.</summary>
    public Task RunAsync()
    {
        // The round itself waits for the next request.
        RecurringTask task = new(TaskName, TimeSpan.Zero, ReleaseNextAsync) { StartsAtOnce = true };
        return core.Tasks.RepeatAsync(task, core.Stopping);
    }

    private async Task ReleaseNextAsync()
    {
        (ReplicaId wanted, LogIndex upTo) = await _releases.Reader.ReadAsync(core.Stopping).ConfigureAwait(false);
        try
        {
            if (core.Metadata.Replica is { } metadata && metadata.Replica == wanted)
                await metadata.FlushAsync().ConfigureAwait(false);
            foreach (ShardReplica shard in replicas.Shards)
            {
                if (shard.Replica == wanted)
                    await shard.ReleaseLogAsync(upTo, core.Stopping).ConfigureAwait(false);
            }
        }
        catch (OverloadedException error) when (error.Reason == OverloadReason.DiskFull)
        {
            // The engine and the node's health report this, and the log asks again every second.
        }
        catch (Exception error) when (error is not OperationCanceledException || !core.Stopping.IsCancellationRequested)
        {
            // The log will ask again, and meanwhile keeps the entries that the replica needs.
            core.Logger.LogNotReleased(core.NodeId, wanted, error);
            throw;
        }
    }

    /// <summary>
    /// Flushes the engines before a clean shutdown, so that the next start replays less. A short log is skipped because replaying it is
    /// quicker, and a time limit keeps a slow disk from delaying the shutdown.
    /// </summary>
    public async ValueTask RunForStopAsync()
    {
        if (core.Directory.Log.RetainedBytes <= StopLogBytesMax || core.Directory.Log.Failure is not null)
            return;
        using CancellationTokenSource limit = new(s_stopReleaseLimit);
        await Task.WhenAll(
            replicas.Shards.Select(shard => core.EndStepAsync($"the log of shard {shard.Shard}", () => shard.ReleaseLogAsync(limit.Token))))
                .ConfigureAwait(false);
    }
}
