using Microsoft.Extensions.Logging;

namespace ShardForge.Node.Membership;

/// <summary>The log messages about leaving a cluster and returning to it, with event ids 1080 to 1089.</summary>
internal static partial class MembershipEvents
{
    [LoggerMessage(EventId = 1080, Level = LogLevel.Error,
        Message = "Node {Node} stopped before its replicas had moved, so these have no majority and are down: {Shards}. "
            + "Start this node again with its data directory to bring them back")]
    public static partial void LogLeavesShardsDown(this ILogger logger, string node, string shards);

    [LoggerMessage(EventId = 1082, Level = LogLevel.Information,
        Message = "Node {Node} stays while these nodes stop, because they need it for a majority: {Peers}")]
    public static partial void LogStaysForPeers(this ILogger logger, string node, string peers);

    [LoggerMessage(EventId = 1205, Level = LogLevel.Error,
        Message = "Node {Node} has stopped because an exception of the hosted service {Service} stopped its host. If that happens on "
            + "other copies too, the cluster loses its majority and the database is down. To keep the host running, set "
            + "HostOptions.BackgroundServiceExceptionBehavior to Ignore, or host the work as a leader service or a table consumer")]
    public static partial void LogStoppedByService(this ILogger logger, string node, string service);

    [LoggerMessage(EventId = 1081, Level = LogLevel.Information,
        Message = "Node {Node} was removed or replaced; it deletes its obsolete files in {Path} and starts as a new node")]
    public static partial void LogStartsAnew(this ILogger logger, string node, string path);
}
