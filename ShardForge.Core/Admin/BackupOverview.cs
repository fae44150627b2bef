namespace ShardForge.Admin;

/// <summary>The cluster's scheduled backups: the settings, the backups in the store, and the times that can be restored.</summary>
public sealed record BackupOverview
{
    /// <summary>The name of the store (<c>backup.store</c>), or null if no backups are scheduled.</summary>
    public string? Store { get; init; }

    /// <summary>The backup chain in that store (<c>backup.chain</c>).</summary>
    public required string Chain { get; init; }

    /// <summary>The time between two backups (<c>backup.interval</c>).</summary>
    public TimeSpan Interval { get; init; }

    /// <summary>How far back times stay restorable (<c>backup.retention</c>), or null if no backup is ever removed.</summary>
    public TimeSpan? Retention { get; init; }

    /// <summary>Whether continuous archiving is turned on (<c>backup.archive</c>).</summary>
    public bool IsArchiving { get; init; }

    /// <summary>When the next backup is or was due, or null if none is scheduled or this node could not find out.</summary>
    public DateTimeOffset? NextDue { get; init; }

    /// <summary>The node that is making a backup, or null if none is.</summary>
    public string? RunningOn { get; init; }

    /// <summary>The backups of the chain, newest first. Empty if <see cref="ListingError"/> is set.</summary>
    public IReadOnlyList<BackupSummary> Backups { get; init; } = [];

    /// <summary>
    /// The times that can be restored, newest first, judging by the store's listing. Without an archive, each backup is a range of a
    /// single instant.
    /// </summary>
    public IReadOnlyList<RestorableRange> Restorable { get; init; } = [];

    /// <summary>Why this node could not list the store, or null if it could.</summary>
    public string? ListingError { get; init; }

    /// <summary>What is wrong with the backups or the archive, each followed by what to do. Empty if nothing is.</summary>
    public IReadOnlyList<string> Problems { get; init; } = [];
}

/// <summary>One backup of a <see cref="BackupOverview"/>.</summary>
public sealed record BackupSummary
{
    /// <summary>The backup's name within its chain.</summary>
    public required string Name { get; init; }

    /// <summary>Whether this is a full backup, as opposed to an incremental one.</summary>
    public bool IsFull { get; init; }

    /// <summary>Whether the backup's keys and values are encrypted.</summary>
    public bool IsEncrypted { get; init; }

    /// <summary>The time of the backup's snapshot.</summary>
    public DateTimeOffset At { get; init; }

    /// <summary>The number of keys, rows and index entries in the backup.</summary>
    public long Keys { get; init; }

    /// <summary>Their size in bytes, before compression.</summary>
    public long Bytes { get; init; }

    /// <summary>Why the backup cannot be restored, or null if all its files are there.</summary>
    public string? Problem { get; init; }
}

/// <summary>A range of time in which every instant can be restored.</summary>
public sealed record RestorableRange
{
    /// <summary>The first instant, which is the time of a backup.</summary>
    public DateTimeOffset From { get; init; }

    /// <summary>The last instant.</summary>
    public DateTimeOffset Until { get; init; }
}
