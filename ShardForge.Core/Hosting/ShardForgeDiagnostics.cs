using ShardForge.Common;

namespace ShardForge.Hosting;

/// <summary>
/// The names of the meter, the activity source and some instruments, for OpenTelemetry or other listeners. No metric or span contains a
/// key.
/// </summary>
/// <remarks>Every node records telemetry, with or without a host. The monitoring reference lists all instruments.</remarks>
public static class ShardForgeDiagnostics
{
    /// <summary>The name of the meter that publishes the metrics.</summary>
    public const string MeterName = Instruments.MeterName;

    /// <summary>The name of the activity source for tracing: one span per call, and one for each shard that a commit writes to.</summary>
    public const string ActivitySourceName = CallTracing.SourceName;

    /// <summary>The tag that holds the id of the recording node.</summary>
    public const string NodeTag = Instruments.NodeTag;

    /// <summary>Gauge, <c>{shard}</c>: shards that this node leads.</summary>
    public const string ShardsLed = Instruments.ShardsLed;

    /// <summary>
    /// Gauge, <c>{shard}</c>: shards without a leader that this node knows of. If it stays above 0 for longer than an election, writes to
    /// those shards fail.
    /// </summary>
    public const string ShardsLeaderless = Instruments.ShardsLeaderless;

    /// <summary>Gauge, <c>{replica}</c>: replicas on any node that are known here to have stopped with a fault.</summary>
    public const string ReplicasFaulted = Instruments.ReplicasFaulted;

    /// <summary>Gauge, <c>{node}</c>: members to which this node has no link.</summary>
    public const string NodesDisconnected = Instruments.NodesDisconnected;

    /// <summary>Gauge, <c>{leader}</c>: for each leader service, 1 on the node that leads it and 0 on the other candidates.</summary>
    public const string ServiceLeader = Instruments.ServiceLeader;

    /// <summary>Gauge, <c>{failure}</c>: how often a leader service or a consumer has failed in a row on this node.</summary>
    public const string ServiceFailures = Instruments.ServiceFailures;

    /// <summary>The tag that holds the name of the service in those two gauges.</summary>
    public const string ServiceTag = Instruments.ServiceTag;
}
