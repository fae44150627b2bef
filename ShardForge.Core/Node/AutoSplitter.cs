using ShardForge.Metadata;
using ShardForge.Metadata.Group;
using ShardForge.Replication;

namespace ShardForge.Node;

/// <summary>
/// The loop that splits oversized shards led by this node, and deletes keys left over from splits, one replica at a time.
/// </summary>
internal sealed class AutoSplitter(NodeCore core, OpenReplicas replicas)
{
    public const string TaskName = "automatic splitting";

    /// <summary>
    /// The most automatic splits in progress in the whole cluster. Each rewrites both halves, which competes with client work.
    /// </summary>
    private const int AutomaticSplitsMax = 2;

    private static readonly TimeSpan s_sizeInterval = TimeSpan.FromSeconds(2);

    /// <summary>Runs the loop. It never throws: errors are logged and the step is retried.</summary>
    public Task RunAsync() =>
        core.Tasks.RepeatAsync(new(TaskName, s_sizeInterval, RunRoundAsync) { StartsAtOnce = true, NotesSuccess = true }, core.Stopping);

    private async Task RunRoundAsync()
    {
        bool hasFailed = false;
        foreach (ShardReplica replica in replicas.Shards)
        {
            try
            {
                await TendAsync(replica).ConfigureAwait(false);
            }
            catch (ObjectDisposedException)
            {
                // The replica was closed.
            }
            catch (Exception error) when (!core.Stopping.IsCancellationRequested)
            {
                core.Logger.LogNotTended(core.NodeId, replica.Shard, error);
                core.Tasks.NoteFailure(TaskName, error);
                hasFailed = true;
            }
        }

        if (!hasFailed)
            core.Tasks.NoteSuccess(TaskName);
    }

    private async Task TendAsync(ShardReplica replica)
    {
        // Skip a shard during a split, because the child is being copied from its data.
        if (core.Metadata.State.FindShard(replica.Shard) is not { Split: null } shard)
            return;
        if (replica.NeedsCleaning)
        {
            await core.Tasks.RunAsync("split cleanup", detail: null, replica.Shard.Value, async _ =>
            {
                await replica.CleanAsync(core.Stopping).ConfigureAwait(false);
                return true;
            }).ConfigureAwait(false);
            core.Logger.LogCleaned(core.NodeId, replica.Shard);
        }
        else if (core.Live.MaxShardBytes is { } bytesMax && replica.IsServing && replica.SizeEstimate is var bytes && bytes > bytesMax
            && !replica.HasStagedWrites)
        {
            await SplitLargeAsync(replica, shard, bytes, bytesMax).ConfigureAwait(false);
        }
    }

    /// <summary>
    /// Records a split in the metadata, which is then carried out like a manual one. If another change got there first, the next check
    /// decides again.
    /// </summary>
    private async Task SplitLargeAsync(ShardReplica replica, ShardInfo shard, long bytes, long bytesMax)
    {
        if (shard.Group.Change is not null
            || core.Metadata.State.Shards.Count(static other => other.Split is not null) >= AutomaticSplitsMax)
            return;
        if (await replica.FindSplitPointAsync(core.Stopping).ConfigureAwait(false) is not { } at)
            return;
        MetadataOutcome outcome = await core.Metadata.ProposeAsync(new SplitShardCommand(shard.Shard, shard.Epoch, at), core.Stopping)
            .ConfigureAwait(false);
        core.Logger.LogLarge(core.NodeId, shard.Shard, bytes, bytesMax, at, outcome);
    }
}
