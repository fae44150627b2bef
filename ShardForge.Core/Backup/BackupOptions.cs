namespace ShardForge.Backup;

/// <summary>How a backup is made.</summary>
public sealed record BackupOptions
{
    /// <summary>
    /// Backups that belong together, e.g. <c>nightly</c>. The first one of a chain is full; later ones hold what changed since.
    /// </summary>
    public required string Chain { get; init; }

    /// <summary>Makes a full backup, though the chain has one. Only such a backup may take over the chain of another cluster, change its
    /// key or narrow its range. An encrypted chain never takes a backup without a key.</summary>
    public bool Full { get; init; }

    /// <summary>Keys to back up; all, by default, and then tables too. The same for a whole chain.</summary>
    public KeyRange Range { get; init; }

    /// <summary>So that callers notice little. Default 64 MiB, and less while the processors are busy with others; 0: as fast as it
    /// goes.</summary>
    public long BytesPerSecond { get; init; } = 64 * 1024 * 1024;

    /// <summary>Null: in clear.</summary>
    public BackupEncryption? Encryption { get; init; }

    /// <summary>Told about twice a second how far it is.</summary>
    public IProgress<BackupProgress>? Progress { get; init; }

    /// <summary>When a table is full; tests want many small ones.</summary>
    internal long TableBytesMax { get; init; } = Runs.RunWriter.TableBytesMax;
}

/// <summary>How data is restored.</summary>
public sealed record RestoreOptions
{
    /// <summary>The chain.</summary>
    public required string Chain { get; init; }

    /// <summary>The moment; null: the newest that there is.</summary>
    public DateTimeOffset? At { get; init; }

    /// <summary>
    /// The moment, exactly, as <see cref="BackupInfo.Timestamp"/> or a commit's timestamp. Not together with <see cref="At"/>.
    /// </summary>
    public Timestamp? AtTimestamp { get; init; }

    /// <summary>Keys to restore; all, by default, and then tables too.</summary>
    public KeyRange Range { get; init; }

    /// <summary>
    /// Only these SQL tables, named as in a statement (<c>orders</c>, <c>shop."Order Lines"</c>), with their indexes and with the schemas,
    /// sequences, types and functions that they need. The cluster may be in use, and must not have them. Empty, by default: everything.
    /// Not together with <see cref="Range"/>.
    /// </summary>
    public IReadOnlyList<string> Tables { get; init => field = value ?? []; } = [];

    /// <summary>For what is encrypted.</summary>
    public BackupEncryption? Encryption { get; init; }

    /// <summary>Told about twice a second how far it is.</summary>
    public IProgress<BackupProgress>? Progress { get; init; }

    internal static void Check(RestoreOptions options)
    {
        if (options is { At: not null, AtTimestamp: not null })
            throw new ArgumentException("RestoreOptions.At and AtTimestamp are both given. Nothing was restored.", nameof(options));
        if (options.Tables.Count > 0 && options.Range != KeyRange.All)
            throw new ArgumentException("RestoreOptions.Tables and Range are both given. Nothing was restored.", nameof(options));
    }
}

/// <summary>How far a backup or a restore is.</summary>
/// <param name="Keys">Done so far.</param>
/// <param name="Bytes">Of keys and values, done so far.</param>
/// <param name="KeysExpected">All of it; null: not known.</param>
public readonly record struct BackupProgress(long Keys, long Bytes, long? KeysExpected);

/// <summary>A backup of a store.</summary>
public sealed record BackupInfo
{
    internal BackupInfo(Catalog.BackupManifest manifest)
        : this(manifest.Chain, manifest.Name, manifest.IsFull, new Timestamp(manifest.Timestamp), manifest.Keys, manifest.Bytes)
    {
    }

    internal BackupInfo(string chain, string name, bool isFull, Timestamp timestamp, long keys, long bytes) =>
        (Chain, Name, IsFull, Timestamp, Keys, Bytes) = (chain, name, isFull, timestamp, keys, bytes);

    /// <summary>What it belongs to.</summary>
    public string Chain { get; }

    /// <summary>Its name in the chain.</summary>
    public string Name { get; }

    /// <summary>It needs no other one.</summary>
    public bool IsFull { get; }

    /// <summary>Everything that was acknowledged before the call that made it is in, and nothing that began after it.</summary>
    public Timestamp Timestamp { get; }

    /// <summary>Keys in it; of an increment, those that were written or deleted.</summary>
    public long Keys { get; }

    /// <summary>Of keys and values together, before compression.</summary>
    public long Bytes { get; }

    /// <summary>From <see cref="Backups.ListAsync"/>: which file of this backup, or of one that it needs, is missing or has another
    /// length. Null if all are there.</summary>
    public string? Problem { get; internal init; }
}

/// <summary>What was restored.</summary>
public sealed record RestoreInfo
{
    internal RestoreInfo(Timestamp timestamp, long keys, long bytes) => (Timestamp, Keys, Bytes) = (timestamp, keys, bytes);

    /// <summary>The moment of the source that is there now.</summary>
    public Timestamp Timestamp { get; }

    /// <summary>
    /// What the caller should know about the result, one sentence each: a gap in the archive after this moment, another cluster's backups
    /// in the chain, or with <see cref="RestoreOptions.Tables"/> a foreign key to a table that is not there.
    /// </summary>
    public IReadOnlyList<string> Warnings { get; internal init; } = [];

    /// <summary>The keys that this call brought back, with the rows and index entries of SQL tables. A key counts once, and not at all
    /// if it was deleted or has expired.</summary>
    public long Keys { get; }

    /// <summary>The bytes of those keys and their values.</summary>
    public long Bytes { get; }

    /// <summary>The keys that are there now: <see cref="Keys"/>, and those of an interrupted call that this one resumed.</summary>
    public long TotalKeys { get; internal init; }

    /// <summary>The bytes of those keys and their values.</summary>
    public long TotalBytes { get; internal init; }
}

/// <summary>Which backups stay. Without a setting, all do.</summary>
public sealed record BackupRetention
{
    /// <summary>So many full backups that restore, each with what belongs to it.</summary>
    public int? KeepCount { get; init; }

    /// <summary>Every moment that is not older can still be restored. Counts from the newest backup.</summary>
    public TimeSpan? KeepFor { get; init; }

    /// <summary>The last backup that restores may go too, also that of a former cluster, and what goes is deleted at once.</summary>
    public bool Force { get; init; }

    /// <summary>The chain's key, if you have it: a backup that it does not open then does not count as one that restores.</summary>
    public BackupEncryption? Encryption { get; init; }
}

/// <summary>How much is checked.</summary>
public enum BackupCheck
{
    /// <summary>All objects are there, with their lengths. Seconds.</summary>
    Files,

    /// <summary>All of them are read, and their hashes compared.</summary>
    Content,

    /// <summary>The newest moment is restored in memory, and its content compared.</summary>
    Restore,
}

/// <summary>What a check found.</summary>
/// <param name="IsSound">Nothing is wrong.</param>
/// <param name="Problems">What is, in words.</param>
public sealed record BackupVerification(bool IsSound, IReadOnlyList<string> Problems)
{
    /// <summary>What is not wrong but worth knowing, such as older backups that need another passphrase. One sentence each.</summary>
    public IReadOnlyList<string> Warnings { get; internal init; } = [];
}
