using Microsoft.Extensions.Logging;
using ShardForge.Consensus.Members;

namespace ShardForge.Consensus;

/// <summary>The consensus layer's log messages, with event ids 3000 to 3099.</summary>
internal static partial class RaftLogMessages
{
    [LoggerMessage(3000, LogLevel.Debug, "Shard {Shard}, replica {Replica}: {Role} in term {Term}, leader {Leader}")]
    public static partial void StatusChanged(ILogger logger, ShardId shard, ReplicaId replica, RaftRole role, Term term, ReplicaId? leader);

    [LoggerMessage(3001, LogLevel.Error, "Shard {Shard}, replica {Replica}: stopped by an error; it is unavailable until it is reopened")]
    public static partial void Stopped(ILogger logger, ShardId shard, ReplicaId replica, Exception error);

    [LoggerMessage(3002, LogLevel.Warning, "Shard {Shard}, replica {Replica}: error while closing")]
    public static partial void StopFailed(ILogger logger, ShardId shard, ReplicaId replica, Exception error);

    [LoggerMessage(3003, LogLevel.Warning, "Shard {Shard}, replica {Replica}: a message of replica {Sender} was refused: {Reason}")]
    public static partial void NotUnderstood(ILogger logger, ShardId shard, ReplicaId replica, ReplicaId sender, string reason);

    [LoggerMessage(
        3004, LogLevel.Information,
        "Shard {Shard}, replica {Replica}: snapshot of index {Index} for replica {Target} on {Node}: {Bytes} bytes sent")]
    public static partial void SnapshotSent(
        ILogger logger, ShardId shard, ReplicaId replica, LogIndex index, ReplicaId target, string node, long bytes);

    [LoggerMessage(
        3005, LogLevel.Information, "Shard {Shard}, replica {Replica}: snapshot of index {Index} installed as generation {Generation}")]
    public static partial void SnapshotInstalled(ILogger logger, ShardId shard, ReplicaId replica, LogIndex index, long generation);

    [LoggerMessage(3006, LogLevel.Information, "Shard {Shard}, replica {Replica}: {Change} replica {Member} on {Node}, by entry {Index}")]
    public static partial void MembersChanged(
        ILogger logger, ShardId shard, ReplicaId replica, MemberChange change, ReplicaId member, string node, LogIndex index);

    [LoggerMessage(3007, LogLevel.Warning, "The rest of a batch of Raft messages from {Node} was dropped as invalid: {Reason}")]
    public static partial void ShipmentNotUnderstood(ILogger logger, string node, string reason);

    [LoggerMessage(
        3008, LogLevel.Warning,
        "Shard {Shard}, replica {Replica}: the disk has no room for a snapshot of {Bytes} bytes; the replica lags until disk space is "
        + "freed")]
    public static partial void NoRoomForSnapshot(ILogger logger, ShardId shard, ReplicaId replica, long bytes);

    [LoggerMessage(
        3009, LogLevel.Warning,
        "Shard {Shard}, replica {Replica}: a snapshot could not be written to the disk after {Bytes} bytes, and was removed")]
    public static partial void SnapshotFailed(ILogger logger, ShardId shard, ReplicaId replica, long bytes, Exception error);

    [LoggerMessage(
        3010, LogLevel.Warning,
        "Shard {Shard}, replica {Replica}: {Change} replica {Member} on {Node} is postponed: no majority of the new configuration "
        + "answers")]
    public static partial void MembersNotChanged(
        ILogger logger, ShardId shard, ReplicaId replica, MemberChange change, ReplicaId member, string node);

    [LoggerMessage(
        3011, LogLevel.Warning,
        "Shard {Shard}, replica {Replica}: the log retained for absent replicas was dropped after an error; they may need a snapshot")]
    public static partial void RetainedLogDropped(ILogger logger, ShardId shard, ReplicaId replica, Exception error);

    [LoggerMessage(3012, LogLevel.Information, "Shard {Shard}, replica {Replica}: writes are slowed while node {Node} catches up")]
    public static partial void WritesSlowed(ILogger logger, ShardId shard, ReplicaId replica, string node);

    [LoggerMessage(
        3020, LogLevel.Warning,
        "Shard {Shard}, replica {Replica}: the snapshot of generation {Generation} was abandoned and could not be deleted; the next "
        + "snapshot or restart will delete it")]
    public static partial void SnapshotNotDiscarded(ILogger logger, ShardId shard, ReplicaId replica, long generation, Exception error);

    [LoggerMessage(3021, LogLevel.Error, "A Raft timer failed; the work is retried at its next tick")]
    public static partial void TimerFailed(ILogger logger, Exception error);

    [LoggerMessage(3022, LogLevel.Error, "Raft messages to other nodes could not be sent; replication will retry")]
    public static partial void ShippingFailed(ILogger logger, Exception error);
}
