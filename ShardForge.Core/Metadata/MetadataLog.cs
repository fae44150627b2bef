using Microsoft.Extensions.Logging;
using ShardForge.Metadata.Group;

namespace ShardForge.Metadata;

/// <summary>The metadata layer's log messages, with event ids 6000 to 6099.</summary>
internal static partial class MetadataLog
{
    [LoggerMessage(6000, LogLevel.Information, "{Node}: formed cluster {Cluster} ({ClusterId}) of {Nodes} nodes with {Shards} shards")]
    public static partial void Formed(ILogger logger, string node, string cluster, Guid clusterId, int nodes, int shards);

    [LoggerMessage(6001, LogLevel.Information, "{Node}: joined cluster {Cluster} ({ClusterId}) through {Peer}")]
    public static partial void Joined(ILogger logger, string node, string cluster, Guid clusterId, string peer);

    [LoggerMessage(6002, LogLevel.Error, "{Node}: cannot become a member: {Reason}")]
    public static partial void Refused(ILogger logger, string node, string reason);

    [LoggerMessage(6003, LogLevel.Debug, "{Node}: cluster state is now version {Version}, feature level {FeatureLevel}")]
    public static partial void StateChanged(ILogger logger, string node, ulong version, int featureLevel);

    [LoggerMessage(6004, LogLevel.Warning, "{Node}: registration refused: {Outcome}")]
    public static partial void RegistrationRefused(ILogger logger, string node, MetadataOutcome outcome);

    [LoggerMessage(6005, LogLevel.Warning, "{Node}: the image of the metadata group at entry {Index} was not written; its log is kept")]
    public static partial void ImageNotWritten(ILogger logger, string node, long index, Exception error);

    [LoggerMessage(6006, LogLevel.Warning,
        "{Node}: the cluster state cache could not be written; the next start will use an older one")]
    public static partial void TopologyNotWritten(ILogger logger, string node, Exception error);

    [LoggerMessage(6007, LogLevel.Information, "{Node}: serves as the metadata group's leader")]
    public static partial void Serving(ILogger logger, string node);

    [LoggerMessage(6008, LogLevel.Warning, "{Node}: the response from {Peer} could not be parsed")]
    public static partial void AnswerNotUnderstood(ILogger logger, string node, string peer, Exception error);

    [LoggerMessage(6009, LogLevel.Warning,
        "{Node}: the cluster state cache could not be read; using the peer addresses of the formation record")]
    public static partial void TopologyNotRead(ILogger logger, string node, Exception error);

    [LoggerMessage(6010, LogLevel.Error, "{Node}: a background task of the metadata service was stopped by an error")]
    public static partial void UpkeepFailed(ILogger logger, string node, Exception error);

    [LoggerMessage(6011, LogLevel.Information, "{Node}: placement: {Step} ({Outcome})")]
    public static partial void Placed(ILogger logger, string node, string step, MetadataOutcome outcome);

    [LoggerMessage(6012, LogLevel.Debug, "{Node}: leadership of shard {Shard} was transferred to its preferred replica {Replica}")]
    public static partial void HandedOver(ILogger logger, string node, ShardId shard, ReplicaId replica);

    [LoggerMessage(6013, LogLevel.Information,
        "{Node}: the cluster knows this node with another data directory, {Reason}; it joins in its place")]
    public static partial void Replaces(ILogger logger, string node, string reason);

    [LoggerMessage(6014, LogLevel.Warning,
        "{Node}: the data directory of {Replaced} is replaced by an empty one ({Instance}); its replicas are lost")]
    public static partial void Replaced(ILogger logger, string node, string replaced, Guid instance);

    [LoggerMessage(6015, LogLevel.Warning, "{Node}: placement waits: {Reasons}")]
    public static partial void PlacementWaits(ILogger logger, string node, string reasons);

    [LoggerMessage(6020, LogLevel.Warning, "{Node}: {Problem}")]
    public static partial void ClockIsOff(ILogger logger, string node, string problem);

    [LoggerMessage(6021, LogLevel.Information, "{Node}: the cluster's time agrees with this node's clock again")]
    public static partial void ClockIsRight(ILogger logger, string node);
}
