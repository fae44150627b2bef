using System.Runtime.ExceptionServices;
using ShardForge.Replication;
using ShardForge.Storage.Lsm;

namespace ShardForge.Node;

/// <summary>Gives the space of dropped tables back to the file system, once their shards have erased them.</summary>
/// <remarks>On a tight disk, it also has memtables flushed while they still fit, and wakes the compactions that wait for room.</remarks>
internal sealed class ErasedRangePurge(NodeCore core, OpenReplicas replicas, LogRelease release)
{
    public const string TaskName = "dropped table purge";

    // A disk is tight if it has less than this many margins free, which is 512 MiB.
    private const int TightMargins = 32;

    private static readonly TimeSpan s_round = TimeSpan.FromSeconds(1);

    /// <summary>Runs a round every second of real time, until the node stops.</summary>
    public Task RunAsync() => core.Tasks.RepeatAsync(TaskName, s_round, RunRoundAsync, core.Stopping);

    private async Task RunRoundAsync()
    {
        bool hasPurged = false;
        Exception? failure = null;
        foreach (ShardReplica replica in replicas.Shards)
        {
            try
            {
                (replica.Engine as LsmEngine)?.ReviewRoom();
                bool isTight = core.Disks.NeedsSpace;
                if ((core.Disks.Find(replica.Replica) ?? core.Disks.Home).Reserve is { Space: { } space, MarginBytes: var margin } reserve)
                {
                    isTight |= space.FreeBytes < TightMargins * margin;

                    // The log keeps what a memtable has, so one that no longer fits on the disk holds on to twice its size.
                    long share = (core.Disks.NeedsSpace ? 0 : space.FreeBytes - margin) / 4;
                    long bytesMax = reserve.IsShort ? margin / 2 / Math.Max(1, replicas.Shards.Count) : Math.Max(margin / 8, share);
                    if ((isTight || reserve.IsShort) && replica.EngineStatistics?.MemtableBytes > bytesMax)
                        release.Want(replica.Replica);
                }

                hasPurged |= await replica.PurgeErasedAsync(isTight, core.Stopping).ConfigureAwait(false);
            }
            catch (Exception error) when (error is ObjectDisposedException or OperationCanceledException)
            {
                // The replica has closed, or a snapshot has replaced its engine.
            }
            catch (Exception error)
            {
                // A replica that has no room to flush may get it from the next one.
                failure = error;
            }
        }

        // The node log may hold the dropped rows too. All replicas share its files, so all of them have to let go.
        if (hasPurged && core.Disks.NeedsSpace)
            release.WantAll();
        if (!core.Directory.HasRoom)
            core.Directory.Log.WantShrink();
        if (failure is not null)
            ExceptionDispatchInfo.Throw(failure);
    }
}
