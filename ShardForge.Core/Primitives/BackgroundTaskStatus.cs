namespace ShardForge;

/// <summary>The state of a background task.</summary>
public enum BackgroundTaskState
{
    /// <summary>The task is at work, or waits for its next round.</summary>
    Running = 0,

    /// <summary>A recurring task still runs, but its last rounds have all failed. This is a health problem.</summary>
    Failing = 1,

    /// <summary>The task has completed.</summary>
    Ended = 2,

    /// <summary>The task ended with an error. For a recurring task, this is a health problem.</summary>
    Failed = 3,

    /// <summary>The task was cancelled.</summary>
    Cancelled = 4,

    /// <summary>The node did not answer. The entry stands for all of its tasks.</summary>
    Unknown = 5,
}

/// <summary>A background activity of one node: a recurring task such as compaction, or a job with an end such as a backup.</summary>
public sealed record BackgroundTaskStatus
{
    /// <summary>The kind of work, such as <c>backup</c>, <c>index build</c> or <c>compaction</c>.</summary>
    public required string Name { get; init; }

    /// <summary>The node that runs the task.</summary>
    public required string Node { get; init; }

    /// <summary>The state of the task.</summary>
    public BackgroundTaskState State { get; init; }

    /// <summary>Whether the task repeats for as long as the node runs.</summary>
    public bool IsRecurring { get; init; }

    /// <summary>The number of a job on its node, or null for work that the node does not track as a job.</summary>
    public long? Id { get; init; }

    /// <summary>Whether an administrator can cancel the job now.</summary>
    public bool CanCancel { get; init; }

    /// <summary>What the task works on, such as a table or a backup chain, or null.</summary>
    public string? Detail { get; init; }

    /// <summary>The shard that the task works on, or null. Shard 0 is the metadata group.</summary>
    public int? Shard { get; init; }

    /// <summary>When the task started, by its node's clock, or null if that is unknown.</summary>
    public DateTimeOffset? StartedAt { get; init; }

    /// <summary>When the job ended, or null if it has not.</summary>
    public DateTimeOffset? EndedAt { get; init; }

    /// <summary>The amount of work done, in <see cref="Unit"/>, or null if the task does not measure it.</summary>
    public long? Done { get; init; }

    /// <summary>The whole amount of work, in <see cref="Unit"/>, or null if it is not known in advance.</summary>
    public long? Total { get; init; }

    /// <summary>The unit of progress: <c>bytes</c>, <c>keys</c>, <c>rows</c>, <c>tables</c> or <c>replicas</c>. Null without progress.</summary>
    public string? Unit { get; init; }

    /// <summary>The message of the last error, or null. A recurring task keeps it after it has recovered.</summary>
    public string? LastError { get; init; }

    /// <summary>When the last error occurred, or null if that is unknown or there was none.</summary>
    public DateTimeOffset? LastErrorAt { get; init; }

    /// <summary>The number of consecutive failed rounds of a recurring task.</summary>
    public int Failures { get; init; }
}
