using Microsoft.Extensions.Logging;

namespace ShardForge.Replication;

/// <summary>A replica's log messages. They report state changes, never single requests.</summary>
internal static partial class ReplicaLogMessages
{
    [LoggerMessage(EventId = 5001, Level = LogLevel.Debug,
        Message = "Shard {Shard} on {Node}: serves in term {Term}, from timestamp {Timestamp}")]
    public static partial void Serving(ILogger logger, ShardId shard, string node, Term term, Timestamp timestamp);

    [LoggerMessage(EventId = 5002, Level = LogLevel.Debug,
        Message = "Shard {Shard} on {Node}: lost leadership of term {Term} to {Leader} in term {NewTerm}")]
    public static partial void Lost(ILogger logger, ShardId shard, string node, Term term, ReplicaId? leader, Term newTerm);

    [LoggerMessage(EventId = 5003, Level = LogLevel.Error, Message = "Shard {Shard} on {Node}: the replica stopped")]
    public static partial void Fault(ILogger logger, ShardId shard, string node, Exception fault);

    [LoggerMessage(EventId = 5004, Level = LogLevel.Warning,
        Message = "Shard {Shard} on {Node}: the storage engine is rejecting writes; applying is stalled at index {Index}")]
    public static partial void Stalled(ILogger logger, ShardId shard, string node, LogIndex index, Exception cause);

    [LoggerMessage(EventId = 5005, Level = LogLevel.Information,
        Message = "Shard {Shard} on {Node}: the storage engine accepts writes again; applying resumed at index {Index}")]
    public static partial void Resumed(ILogger logger, ShardId shard, string node, LogIndex index);

    [LoggerMessage(EventId = 5006, Level = LogLevel.Information,
        Message = "Shard {Shard} on {Node}: snapshot at index {Index} installed as generation {Generation}")]
    public static partial void Installed(ILogger logger, ShardId shard, string node, LogIndex index, long generation);

    [LoggerMessage(EventId = 5007, Level = LogLevel.Information,
        Message = "Shard {Shard} on {Node}: split at index {Index}; {Child} has the slots from {At} on, {Slots} are left")]
    public static partial void Split(ILogger logger, ShardId shard, string node, LogIndex index, ShardId child, Slot at, SlotRange slots);

    [LoggerMessage(EventId = 5030, Level = LogLevel.Warning,
        Message = "Shard {Shard} on {Node}: out of memory while building a log entry; its writes were refused")]
    public static partial void NoMemory(ILogger logger, ShardId shard, string node, Exception error);

    [LoggerMessage(EventId = 5031, Level = LogLevel.Warning,
        Message = "Shard {Shard} on {Node}: leads in term {Term} but failed to start serving; retrying")]
    public static partial void NotServing(ILogger logger, ShardId shard, string node, Term term, Exception error);
}
