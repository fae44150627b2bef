using System.Diagnostics;
using ShardForge.Metadata;
using ShardForge.Metadata.Group;
using ShardForge.Metadata.Rebalancing;
using ShardForge.Node.Monitoring;
using ShardForge.Replication;
using ShardForge.Replication.Splits;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows;
using ShardForge.Sql.Session;
using ShardForge.Storage;
using ShardForge.Storage.Lsm;

namespace ShardForge.Node;

/// <summary>
/// The loops that split oversized shards led by this node, and delete keys left over from splits, one replica at a time.
/// </summary>
/// <remarks>
/// A split only links the parent's SSTables, and the cleanup is what rewrites them. So the halves of a shard that is far too large are
/// split again before any is cleaned up, and eight shards come out of one with one rewrite instead of three.
/// </remarks>
internal sealed class AutoSplitter(NodeCore core, OpenReplicas replicas)
{
    public const string TaskName = "automatic splitting", CleanupTaskName = "cleanup after splits";

    /// <summary>The most automatic splits in progress in the whole cluster. Each pauses half of a shard.</summary>
    private const int AutomaticSplitsMax = 2;

    /// <summary>A survey of a shard holds until one part in this many has been written or removed.</summary>
    private const int ChangedShare = 10;

    /// <summary>The parts of a split are split again until one part in this many of the limit is free.</summary>
    private const int HeadroomShare = 10;

    /// <summary>Up to this size, a replica that is within the limit is cleaned up at once, because a second rewrite costs little.</summary>
    private const long PromptCleanupBytesMax = 16 * 1024 * 1024;

    private static readonly TimeSpan s_round = TimeSpan.FromSeconds(2);

    // A cleanup waits until the cluster has not split a shard for a few rounds, but not for ever.
    private static readonly TimeSpan s_quiet = TimeSpan.FromSeconds(5), s_cleanupDelayMax = TimeSpan.FromMinutes(5);

    private Dictionary<ReplicaId, Surveyed> _surveys = [];
    private Dictionary<(ReplicaId, Epoch), long> _uncleanSince = [];
    private volatile HealthProblem[] _problems = [];
    private volatile ShardReplica? _cleaning;
    private SqlEngine _sql = null!;
    private HomeNarrowing _narrowing = null!;
    private long _splitSeenAt;
    private int _shardCount;

    /// <summary>Runs the loops. They never throw: errors are logged and the step is retried.</summary>
    public Task RunAsync(SqlEngine sql)
    {
        (_sql, _narrowing) = (sql, new HomeNarrowing(core, sql));
        return Task.WhenAll(Repeat(TaskName, SplitAllAsync), Repeat(CleanupTaskName, CleanAllAsync));

        Task Repeat(string name, Func<Task> round) =>
            core.Tasks.RepeatAsync(new(name, s_round, round) { StartsAtOnce = true, NotesSuccess = true }, core.Stopping);
    }

    /// <summary>Names the oversized shards that this node leads and cannot split.</summary>
    public IEnumerable<HealthProblem> FindProblems() => _problems;

    private async Task ForEachAsync(string task, Func<ShardReplica, ShardInfo, Task> step)
    {
        bool hasFailed = false;
        foreach (ShardReplica replica in replicas.Shards)
        {
            try
            {
                // Skip a shard during a split, because the child is being copied from its data.
                if (core.Metadata.State.FindShard(replica.Shard) is { Split: null } shard)
                    await step(replica, shard).ConfigureAwait(false);
            }
            catch (ObjectDisposedException)
            {
                // The replica was closed.
            }
            catch (Exception error) when (!core.Stopping.IsCancellationRequested)
            {
                core.Logger.LogNotTended(core.NodeId, replica.Shard, error);
                core.Tasks.NoteFailure(task, error);
                hasFailed = true;
            }
        }

        if (!hasFailed)
            core.Tasks.NoteSuccess(task);
    }

    /// <summary>Whether a replica can be measured and split while it holds the leftovers of a split.</summary>
    /// <remarks>A volume without hard links copies the whole engine for each split, so there has to be room for that.</remarks>
    private bool MaySplitUnclean(ShardReplica replica, long bytes) => replica is { Options.Directory: not null, Engine: LsmEngine }
        && core.Disks.Find(replica.Replica) is { } disk && core.Disks.HasRoomFor(disk, 2 * bytes);

    private async Task CleanAllAsync()
    {
        Dictionary<(ReplicaId, Epoch), long> waiting = [];
        await ForEachAsync(CleanupTaskName, async (replica, _) =>
        {
            if (!replica.NeedsCleaning)
                return;
            (ReplicaId, Epoch) key = (replica.Replica, replica.AppliedShape.Epoch);
            long since = waiting[key] = _uncleanSince.GetValueOrDefault(key, Stopwatch.GetTimestamp());
            if (Stopwatch.GetElapsedTime(since) < s_cleanupDelayMax && MayBeSplitAgain(replica))
                return;
            _cleaning = replica;
            try
            {
                await core.Tasks.RunAsync("split cleanup", detail: null, replica.Shard.Value, async _ =>
                {
                    await replica.CleanAsync(core.Stopping).ConfigureAwait(false);
                    return true;
                }).ConfigureAwait(false);
            }
            finally
            {
                _cleaning = null;
            }

            core.Logger.LogCleaned(core.NodeId, replica.Shard);
        }).ConfigureAwait(false);
        _uncleanSince = waiting;
    }

    // A follower does not know what the leader will decide, so every replica goes by whether splits are still happening.
    private bool MayBeSplitAgain(ShardReplica replica)
    {
        ClusterState state = core.Metadata.State;
        if (state.Shards.Count != _shardCount || state.Shards.Any(static shard => shard.Split is not null))
            (_shardCount, _splitSeenAt) = (state.Shards.Count, Stopwatch.GetTimestamp());
        return Stopwatch.GetElapsedTime(_splitSeenAt) < s_quiet && replica.SizeEstimate is var bytes
            && (bytes > PromptCleanupBytesMax || bytes > core.Live.MaxShardBytes) && MaySplitUnclean(replica, bytes);
    }

    private async Task SplitAllAsync()
    {
        Dictionary<ReplicaId, Surveyed> surveys = [];
        List<HealthProblem> problems = [];
        await ForEachAsync(TaskName, async (replica, shard) =>
        {
            if (_surveys.TryGetValue(replica.Replica, out Surveyed? known))
                surveys[replica.Replica] = known;
            if (core.Live.MaxShardBytes is not { } bytesMax || !replica.IsServing || replica == _cleaning
                || replica.AppliedShape.Epoch != shard.Epoch || replica.EngineStatistics is not { } engine)
                return;
            long bytes = replica.EstimateSize(engine);
            if (bytes <= bytesMax || replica.HasStagedWrites || (replica.NeedsCleaning && !MaySplitUnclean(replica, bytes)))
                return;

            // A split flushes the memtables. Until they fit, the shard applies nothing, and so no drop that would make room (R34).
            if (replica.Options.Disk is { } disk && (disk.NeedsSpace || !disk.HasRoomFor(engine.MemtableBytes)))
                return;
            if (known is null || !known.Holds(shard.Epoch, bytes, engine))
            {
                SplitSurvey survey = await replica.SurveyForSplitAsync(core.Stopping).ConfigureAwait(false);
                surveys[replica.Replica] = known = new Surveyed(survey, shard.Epoch, bytes, engine.UserBytesWritten);
            }

            long ownBytes = replica.NeedsCleaning ? known.Survey.OwnBytes : bytes;

            // A half that is close to the limit would be rewritten now, and again after the split that it will soon need.
            if (ownBytes <= (replica.NeedsCleaning ? bytesMax - (bytesMax / HeadroomShare) : bytesMax))
                return;
            if (known.Survey.Middle is not null && core.Metadata.State.Shards.Count < MetadataImage.ShardsMax)
                await SplitLargeAsync(shard, known.Survey, ownBytes, bytesMax).ConfigureAwait(false);
            else if (ownBytes > bytesMax)
                problems.Add(Describe(shard.Shard, ownBytes, bytesMax, hasSplitPoint: known.Survey.Middle is not null));
        }).ConfigureAwait(false);
        (_surveys, _problems) = (surveys, [.. problems]);
    }

    private HealthProblem Describe(ShardId shard, long bytes, long bytesMax, bool hasSplitPoint)
    {
        string what = $"Shard {shard.Value} has {ProblemText.Size(bytes)}, which is more than the limit of {ProblemText.Size(bytesMax)}, "
            + "and cannot be split, because ";
        HealthProblem problem = hasSplitPoint
            ? HealthProblem.Degraded(HealthProblemKinds.ShardTooLarge, core.NodeId,
                $"{what}the cluster has {MetadataImage.ShardsMax:N0} shards.", "Raise the cluster setting shard.max-bytes.")
            : HealthProblem.Degraded(HealthProblemKinds.ShardTooLarge, core.NodeId,
                $"{what}nearly all its data is in one hash slot, as that of one tenant or partition key is.",
                "Place that data by a key with more values, or spread its table. If the size is fine, raise the cluster setting "
                + "shard.max-bytes.");
        return problem with { Shards = [shard.Value] };
    }

    /// <summary>
    /// Records a split in the metadata, which is then carried out like a manual one. If another change got there first, the next check
    /// decides again.
    /// </summary>
    private async Task SplitLargeAsync(ShardInfo shard, SplitSurvey survey, long bytes, long bytesMax)
    {
        if (shard.Group.Change is not null
            || core.Metadata.State.Shards.Count(static other => other.Split is not null) >= AutomaticSplitsMax
            || await ChooseCutAsync(shard.Slots, survey, bytes, bytesMax).ConfigureAwait(false) is not { } at)
            return;
        MetadataOutcome outcome = await core.Metadata.ProposeAsync(new SplitShardCommand(shard.Shard, shard.Epoch, at), core.Stopping)
            .ConfigureAwait(false);
        core.Logger.LogLarge(core.NodeId, shard.Shard, bytes, bytesMax, at, outcome);
    }

    /// <summary>Chooses a cut that leaves small databases whole (R280), or returns null while they are moved out of its way.</summary>
    private async Task<Slot?> ChooseCutAsync(SlotRange shard, SplitSurvey survey, long bytes, long bytesMax)
    {
        CatalogImage catalog;
        try
        {
            catalog = await _sql.Catalogs.ReadLatestAsync(_sql.Client, core.Stopping).ConfigureAwait(false);
        }
        catch (ShardUnavailableException)
        {
            return null;
        }

        SlotRange[] homes = [.. Homes.InUse(catalog, core.Metadata.State.Shards.Count).Select(static each => each.Home)
            .Where(static home => home != SlotRange.All).Distinct()];
        double fittingShare = (double)(bytesMax - (bytesMax / HeadroomShare)) / bytes;
        Slot at = SplitPlanner.ForSize(shard, survey.Middle!.Value, homes, slots => survey.Bytes.ShareOf(slots), fittingShare);
        return Array.FindAll(homes, home => HomeCells.IsCut(home, at.Value)) is [_, ..] cut
            && await _narrowing.MakeWayAsync(cut, bytesMax, isForSize: true).ConfigureAwait(false) ? null : at;
    }

    /// <summary>A survey, with the shard's size and the engine's count of written bytes at that time.</summary>
    private sealed record Surveyed(SplitSurvey Survey, Epoch Epoch, long Bytes, long WrittenBytes)
    {
        public bool Holds(Epoch epoch, long bytes, StorageStatistics engine) => epoch == Epoch
            && Math.Max(Math.Abs(bytes - Bytes), Math.Abs(engine.UserBytesWritten - WrittenBytes)) < Bytes / ChangedShare;
    }
}
