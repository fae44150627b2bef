using System.Threading.Channels;
using ShardForge.Consensus.NodeLog;
using ShardForge.Replication;

namespace ShardForge.Node;

/// <summary>Lets the node log go of old entries: the engines that still need them make their data durable first.</summary>
internal sealed class LogRelease(NodeCore core, OpenReplicas replicas)
{
    public const string TaskName = "release of the log";

    private const long StopLogBytesMax = 8 * 1024 * 1024;
    private static readonly TimeSpan s_stopReleaseLimit = TimeSpan.FromSeconds(5);

    private static readonly LogIndex s_all = new(long.MaxValue);

    private readonly Channel<WantedCompaction> _releases =
        Channel.CreateBounded<WantedCompaction>(new BoundedChannelOptions(1_024) { FullMode = BoundedChannelFullMode.DropOldest });

    /// <summary>A replica holds much in memory: its engine is to make that durable soon.</summary>
    public void Want(ReplicaId replica) => Want(new WantedCompaction(replica, s_all));

    /// <summary>A replica holds back the log.</summary>
    public void Want(WantedCompaction wanted) => _releases.Writer.TryWrite(wanted);

    /// <summary>The disk is full: the log lets go of all that it can.</summary>
    public void WantAll()
    {
        foreach (IReplicaLog log in core.Directory.Log.Replicas)
            Want(log.Replica);
    }

    /// <summary>Lets engines make durable what holds back the log, one after the other.</summary>
    public async Task RunAsync()
    {
        try
        {
            await foreach ((ReplicaId wanted, LogIndex upTo) in _releases.Reader.ReadAllAsync(core.Stopping).ConfigureAwait(false))
            {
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
                catch (Exception error) when (error is not OperationCanceledException || !core.Stopping.IsCancellationRequested)
                {
                    // The log asks again; meanwhile it keeps what the replica still needs.
                    core.Logger.LogNotReleased(core.NodeId, wanted, error);
                    core.Tasks.NoteFailure(TaskName, error);
                }
            }
        }
        catch (OperationCanceledException)
        {
            // The node stops.
        }
    }

    /// <summary>
    /// Before a clean stop: what the next start would read from the log again, the engines make durable now. Where that is little, reading
    /// it is quicker; and a disk that is slow must not hold
    /// up the stop for long.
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
