using Microsoft.Extensions.Logging;
using ShardForge.Metadata.Group;

namespace ShardForge.Node;

/// <summary>The node's log messages. They have event ids 1000 to 1999, and each includes the node's id.</summary>
internal static partial class NodeEvents
{
    [LoggerMessage(EventId = 1001, Level = LogLevel.Information,
        Message = "Node {Node} of cluster {Cluster}: open, run {Run}, listening on {EndPoint}")]
    public static partial void LogOpened(this ILogger logger, string node, string cluster, long run, object endPoint);

    [LoggerMessage(EventId = 1002, Level = LogLevel.Error,
        Message = "Node {Node}: its replicas could not be opened")]
    public static partial void LogNotBroughtUp(this ILogger logger, string node, Exception error);

    [LoggerMessage(EventId = 1003, Level = LogLevel.Warning,
        Message = "Node {Node}: replica {Replica} could not be flushed or compacted")]
    public static partial void LogNotReleased(this ILogger logger, string node, ReplicaId replica, Exception error);

    [LoggerMessage(EventId = 1004, Level = LogLevel.Warning,
        Message = "Node {Node}: {Setting} is {Given} in the settings and {Stored} "
            + "in the cluster, which was formed with it; the stored value is used")]
    public static partial void LogOtherSetting(this ILogger logger, string node, string setting, string given, string stored);

    [LoggerMessage(EventId = 1005, Level = LogLevel.Information,
        Message = "Node {Node}: stopped")]
    public static partial void LogStopped(this ILogger logger, string node);

    [LoggerMessage(EventId = 1006, Level = LogLevel.Warning,
        Message = "Node {Node}: could not shut down {What} cleanly")]
    public static partial void LogStepFailed(this ILogger logger, string node, string what, Exception error);

    [LoggerMessage(EventId = 1007, Level = LogLevel.Debug,
        Message = "Node {Node}: the leadership of shard {Shard} was not transferred")]
    public static partial void LogNotHandedOver(this ILogger logger, string node, ShardId shard, Exception? error);

    [LoggerMessage(EventId = 1008, Level = LogLevel.Information,
        Message = "Node {Node}: replica {Replica} of shard {Shard} was created; it is to be added to its group")]
    public static partial void LogAdded(this ILogger logger, string node, ReplicaId replica, ShardId shard);

    [LoggerMessage(EventId = 1009, Level = LogLevel.Information,
        Message = "Node {Node}: replica {Replica} of shard {Shard} has left its group; its data was deleted")]
    public static partial void LogRemoved(this ILogger logger, string node, ReplicaId replica, ShardId shard);

    [LoggerMessage(EventId = 1010, Level = LogLevel.Warning,
        Message = "Node {Node}: a replica could not be created or removed; retrying")]
    public static partial void LogNotHosted(this ILogger logger, string node, Exception error);

    [LoggerMessage(EventId = 1011, Level = LogLevel.Warning,
        Message = "Node {Node}: {Folder} could not be deleted; the next open tries again")]
    public static partial void LogNotDeleted(this ILogger logger, string node, string folder, Exception error);

    [LoggerMessage(EventId = 1012, Level = LogLevel.Information,
        Message = "Node {Node}: replica {Replica} of shard {Shard} was made from shard {Parent} as of index {Index}")]
    public static partial void LogChild(
        this ILogger logger, string node, ReplicaId replica, ShardId shard, ShardId parent, LogIndex index);

    [LoggerMessage(EventId = 1013, Level = LogLevel.Information,
        Message = "Node {Node}: shard {Shard} has {Bytes} bytes, near or over {BytesMax}; it is to be split at slot {At} ({Outcome})")]
    public static partial void LogLarge(
        this ILogger logger, string node, ShardId shard, long bytes, long bytesMax, Slot at, MetadataOutcome outcome);

    [LoggerMessage(EventId = 1014, Level = LogLevel.Information,
        Message = "Node {Node}: keys left over from a split were dropped from shard {Shard}")]
    public static partial void LogCleaned(this ILogger logger, string node, ShardId shard);

    [LoggerMessage(EventId = 1015, Level = LogLevel.Warning,
        Message = "Node {Node}: shard {Shard} could not be split or cleaned up; retrying")]
    public static partial void LogNotTended(this ILogger logger, string node, ShardId shard, Exception error);

    [LoggerMessage(EventId = 1016, Level = LogLevel.Information,
        Message = "Node {Node}: {Setting} is {Given} in its settings, and {Name} was changed to {Stored} cluster-wide, which applies")]
    public static partial void LogChangedSetting(
        this ILogger logger, string node, string setting, string given, string name, string stored);

    [LoggerMessage(EventId = 1020, Level = LogLevel.Warning,
        Message = "Node {Node}: callers hold all {Threads} threads of the process' pool; more are started. "
            + "Await the calls instead of blocking, and yield in loops that only read")]
    public static partial void LogPoolStarved(this ILogger logger, string node, int threads);

    [LoggerMessage(EventId = 1017, Level = LogLevel.Critical,
        Message = "Node {Node}: has stopped itself after an error that it cannot recover from. Restart the process")]
    public static partial void LogStoppedItself(this ILogger logger, string node, Exception error);

    [LoggerMessage(EventId = 1021, Level = LogLevel.Warning,
        Message = "Node {Node}: still closing; it waits for its {What} to end")]
    public static partial void LogStillEnding(this ILogger logger, string node, string what);

    [LoggerMessage(EventId = 1022, Level = LogLevel.Warning,
        Message = "Node {Node} waits for others: {Problems}")]
    public static partial void LogWaits(this ILogger logger, string node, string problems);

    [LoggerMessage(EventId = 1029, Level = LogLevel.Information,
        Message = "Node {Node} is starting, and waits for others: {Problems}")]
    public static partial void LogWaitsAtStart(this ILogger logger, string node, string problems);

    [LoggerMessage(EventId = 1023, Level = LogLevel.Warning,
        Message = "Node {Node}: transferred {Count} leaderships, because of bad links, a full or failing disk, corruption or a drain")]
    public static partial void LogEvacuated(this ILogger logger, string node, int count);

    [LoggerMessage(EventId = 1030, Level = LogLevel.Error,
        Message = "Node {Node}: {What} has stopped: {Why}")]
    public static partial void LogFault(this ILogger logger, string node, string what, string why, Exception fault);

    [LoggerMessage(EventId = 1031, Level = LogLevel.Information,
        Message = "Node {Node}: {What} is open again")]
    public static partial void LogReopened(this ILogger logger, string node, string what);

    [LoggerMessage(EventId = 1047, Level = LogLevel.Warning,
        Message = "Node {Node}: cannot reach its cold storage, so reads of cold data fail: {Why}")]
    public static partial void LogColdStoreDown(this ILogger logger, string node, string why);

    [LoggerMessage(EventId = 1048, Level = LogLevel.Information,
        Message = "Node {Node}: its cold storage answers again")]
    public static partial void LogColdStoreBack(this ILogger logger, string node);

    [LoggerMessage(EventId = 1049, Level = LogLevel.Warning,
        Message = "Node {Node}: could not move or delete cold data, and will try again")]
    public static partial void LogColdRoundFailed(this ILogger logger, string node, Exception error);

    [LoggerMessage(EventId = 1040, Level = LogLevel.Information,
        Message = "Node {Node}: all nodes are upgraded, and the cluster still has feature level {Level}. "
            + "When you no longer need a rollback, run `shardforge upgrade finish` to get level {Supported}")]
    public static partial void LogUpgradeUnfinished(this ILogger logger, string node, int level, int supported);

    [LoggerMessage(EventId = 1041, Level = LogLevel.Information,
        Message = "Node {Node}: all nodes have run {Version} since {Since}, so the upgrade is finished, with feature level {Level}")]
    public static partial void LogUpgradeFinished(this ILogger logger, string node, string version, string since, int level);

    [LoggerMessage(EventId = 1113, Level = LogLevel.Information,
        Message = "Node {Node}: the cluster's feature level has risen from {Before} to {Level}. Versions before 0.7 can no longer open it")]
    public static partial void LogLevelRaised(this ILogger logger, string node, int before, int level);

    [LoggerMessage(EventId = 1150, Level = LogLevel.Warning,
        Message = "Node {Node}: check the setting {Setting}: {Reading}")]
    public static partial void LogDoubtfulSetting(this ILogger logger, string node, string setting, string reading);

    [LoggerMessage(EventId = 1060, Level = LogLevel.Information,
        Message = "Node {Node}: its log was moved from {From} to {To}")]
    public static partial void LogLogMoved(this ILogger logger, string node, string from, string to);

    [LoggerMessage(EventId = 1061, Level = LogLevel.Error,
        Message = "Node {Node}: the directory {Path} is missing or failing: {Why}")]
    public static partial void LogDiskLost(this ILogger logger, string node, string path, string why);

    [LoggerMessage(EventId = 1062, Level = LogLevel.Information,
        Message = "Node {Node}: the directory {Path} is back")]
    public static partial void LogDiskBack(this ILogger logger, string node, string path);

    [LoggerMessage(EventId = 1063, Level = LogLevel.Information,
        Message = "Node {Node}: the directory {Path} is no longer used")]
    public static partial void LogDiskRemoved(this ILogger logger, string node, string path);

    [LoggerMessage(EventId = 1064, Level = LogLevel.Error,
        Message = "Node {Node}: {What} is corrupt")]
    public static partial void LogCorrupt(this ILogger logger, string node, string what, Exception error);

    [LoggerMessage(EventId = 1065, Level = LogLevel.Warning,
        Message = "Node {Node}: {Path} is corrupt, and is written again")]
    public static partial void LogRewritten(this ILogger logger, string node, string path, Exception error);

    [LoggerMessage(EventId = 1066, Level = LogLevel.Information,
        Message = "Node {Node}: its replica of shard {Shard} was copied from node {Source} to {Path}")]
    public static partial void LogCopied(this ILogger logger, string node, ShardId shard, string source, string path);

    [LoggerMessage(EventId = 1067, Level = LogLevel.Warning,
        Message = "Node {Node}: its replica of shard {Shard} could not be copied; retrying: {Why}")]
    public static partial void LogNotCopied(this ILogger logger, string node, ShardId shard, string why);

    [LoggerMessage(EventId = 1068, Level = LogLevel.Error,
        Message = "Node {Node}: the replicas of shard {Shard} are not equal: {Verdict}")]
    public static partial void LogDiffers(this ILogger logger, string node, ShardId shard, string verdict);
}
