using System.Runtime.ExceptionServices;
using ShardForge.Replication;

namespace ShardForge.Node;

/// <summary>Gives the space of dropped tables back to the file system, once their shards have erased them.</summary>
internal sealed class ErasedRangePurge(NodeCore core, OpenReplicas replicas, LogRelease release)
{
    public const string TaskName = "dropped table purge";

    private static readonly TimeSpan s_round = TimeSpan.FromSeconds(1);

    private bool NeedsSpace => !core.Directory.HasRoom || core.Disks.Present.Any(static disk => !disk.HasRoom);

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
                hasPurged |= await replica.PurgeErasedAsync(NeedsSpace, core.Stopping).ConfigureAwait(false);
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
        if (hasPurged && NeedsSpace)
            release.WantAll();
        if (failure is not null)
            ExceptionDispatchInfo.Throw(failure);
    }
}
