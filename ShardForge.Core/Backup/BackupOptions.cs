namespace ShardForge.Backup;

/// <summary>Options for a backup.</summary>
public sealed record BackupOptions
{
    /// <summary>
    /// The name of the backup chain, such as <c>nightly</c>. A chain's first backup is a full backup; later ones are incremental.
    /// </summary>
    public required string Chain { get; init; }

    /// <summary>
    /// Whether to make a full backup even if the chain already has one. Only such a backup may take over another cluster's chain, change
    /// its key or narrow its range. An encrypted chain never accepts a backup without a key. The default is false.
    /// </summary>
    public bool Full { get; init; }

    /// <summary>The keys to back up. The default is all keys and all SQL tables. A whole chain has the same range.</summary>
    public KeyRange Range { get; init; }

    /// <summary>
    /// The rate limit in bytes per second, or 0 for none. Default 64 MiB; the backup slows down further while the CPUs are busy.
    /// </summary>
    public long BytesPerSecond { get; init; } = 64 * 1024 * 1024;

    /// <summary>The encryption of the backup. With null, the default, it is not encrypted, which an encrypted node refuses.</summary>
    public BackupEncryption? Encryption { get; init; }

    /// <summary>Whether an encrypted node may write this backup as plain text. Not with <see cref="Encryption"/>. Default false.</summary>
    public bool Unencrypted { get; init; }

    /// <summary>Receives progress reports about twice a second.</summary>
    public IProgress<BackupProgress>? Progress { get; init; }

    /// <summary>False for a full backup that the schedule asks for, which must not take over another cluster's chain by accident.</summary>
    internal bool MayTakeOver { get; init; } = true;

    /// <summary>The size at which an SSTable is closed. Tests lower it to get many small files.</summary>
    internal long TableBytesMax { get; init; } = Runs.RunWriter.TableBytesMax;
}

/// <summary>Options for a restore.</summary>
public sealed record RestoreOptions
{
    /// <summary>The backup chain.</summary>
    public required string Chain { get; init; }

    /// <summary>The time to restore (point-in-time recovery), or null for the latest restorable state.</summary>
    public DateTimeOffset? At { get; init; }

    /// <summary>
    /// The exact timestamp to restore, such as <see cref="BackupInfo.Timestamp"/> or a commit's timestamp. Not together with
    /// <see cref="At"/>.
    /// </summary>
    public Timestamp? AtTimestamp { get; init; }

    /// <summary>The keys to restore. The default is all keys and all SQL tables.</summary>
    public KeyRange Range { get; init; }

    /// <summary>
    /// The SQL tables to restore, named as in a statement (<c>orders</c>, <c>shop."Order Lines"</c>). Their indexes and the schemas,
    /// sequences, types and functions that they need are restored too. The cluster may be in use, but must not have these tables. The
    /// default, an empty list, restores everything. It cannot be combined with <see cref="Range"/>.
    /// </summary>
    public IReadOnlyList<string> Tables { get; init => field = value ?? []; } = [];

    /// <summary>
    /// The SQL database of the backup to restore, or null. The cluster may be in use, but must not have a database of that name. With
    /// <see cref="Tables"/>, those come from this database and go into the existing one. It cannot be combined with <see cref="Range"/>.
    /// </summary>
    public string? Database { get; init; }

    /// <summary>
    /// The database in the cluster to create, or to restore <see cref="Tables"/> into. The default is <see cref="Database"/>. If only
    /// this is set, the backup's default database is restored.
    /// </summary>
    public string? TargetDatabase { get; init; }

    /// <summary>
    /// Whether to restore although something has to be left out, such as a foreign key to a missing table, or the changes after a gap in
    /// the archive. With false, the default, such a restore fails before it writes, and names each difference.
    /// </summary>
    public bool AcceptDifferences { get; init; }

    /// <summary>The passphrase or key of an encrypted backup.</summary>
    public BackupEncryption? Encryption { get; init; }

    /// <summary>Receives progress reports about twice a second.</summary>
    public IProgress<BackupProgress>? Progress { get; init; }

    /// <summary>Whether only tables or a database are restored, and so no keys and no roles.</summary>
    internal bool IsPartOfSql => Tables.Count > 0 || (Database ?? TargetDatabase) is not null;

    /// <exception cref="InvalidOperationException">There are differences, and the caller has not accepted them.</exception>
    internal void RequireAccepted(IReadOnlyList<string> differences, string outcome)
    {
        if (differences.Count > 0 && !AcceptDifferences)
        {
            throw new InvalidOperationException($"The restore would be incomplete. {string.Join(' ', differences)} To restore all the "
                + $"same, give --accept-differences, or set RestoreOptions.AcceptDifferences. {outcome}");
        }
    }

    internal static void Check(RestoreOptions options)
    {
        if (options is { At: not null, AtTimestamp: not null })
            throw new ArgumentException("RestoreOptions.At and AtTimestamp are both given. Nothing was restored.", nameof(options));
        if (options.Tables.Count > 0 && options.Range != KeyRange.All)
            throw new ArgumentException("RestoreOptions.Tables and Range are both given. Nothing was restored.", nameof(options));
        if (options.IsPartOfSql && options.Range != KeyRange.All)
            throw new ArgumentException("RestoreOptions.Database and Range are both given. Nothing was restored.", nameof(options));
    }
}

/// <summary>The progress of a backup or restore.</summary>
/// <param name="Keys">The number of keys processed so far.</param>
/// <param name="Bytes">The bytes of keys and values processed so far.</param>
/// <param name="KeysExpected">The expected total number of keys, or null if it is unknown.</param>
public readonly record struct BackupProgress(long Keys, long Bytes, long? KeysExpected);

/// <summary>A backup of a store.</summary>
public sealed record BackupInfo
{
    internal BackupInfo(Catalog.BackupManifest manifest)
        : this(manifest.Chain, manifest.Name, manifest.IsFull, new Timestamp(manifest.Timestamp), manifest.Keys, manifest.Bytes) =>
        IsEncrypted = manifest.Key is not null;

    internal BackupInfo(string chain, string name, bool isFull, Timestamp timestamp, long keys, long bytes) =>
        (Chain, Name, IsFull, Timestamp, Keys, Bytes) = (chain, name, isFull, timestamp, keys, bytes);

    /// <summary>The chain that the backup belongs to.</summary>
    public string Chain { get; }

    /// <summary>The backup's name within its chain.</summary>
    public string Name { get; }

    /// <summary>Whether this is a full backup, as opposed to an incremental one.</summary>
    public bool IsFull { get; }

    /// <summary>Whether the backup's keys and values are encrypted.</summary>
    public bool IsEncrypted { get; internal init; }

    /// <summary>
    /// The backup's snapshot timestamp. It covers every write acknowledged before the backup call, and none that began after it.
    /// </summary>
    public Timestamp Timestamp { get; }

    /// <summary>The number of keys in the backup. For an incremental backup, these are the keys written or deleted.</summary>
    public long Keys { get; }

    /// <summary>The size of the keys and values in bytes, before compression.</summary>
    public long Bytes { get; }

    /// <summary>
    /// Set by <see cref="Backups.ListAsync"/> if a file of this backup, or of one that it depends on, is missing or has the wrong length.
    /// Otherwise null.
    /// </summary>
    public string? Problem { get; internal init; }
}

/// <summary>The result of a restore.</summary>
public sealed record RestoreInfo
{
    internal RestoreInfo(Timestamp timestamp, long keys, long bytes) => (Timestamp, Keys, Bytes) = (timestamp, keys, bytes);

    /// <summary>The timestamp in the source cluster that was restored.</summary>
    public Timestamp Timestamp { get; }

    /// <summary>
    /// Warnings about the result, one sentence each, such as another cluster's backups in the chain or an index with a new name, and the
    /// differences that <see cref="RestoreOptions.AcceptDifferences"/> has accepted.
    /// </summary>
    public IReadOnlyList<string> Warnings { get; internal init; } = [];

    /// <summary>
    /// The number of keys that this call restored, including the rows and index entries of SQL tables. Each key counts once, and deleted or
    /// expired keys do not count.
    /// </summary>
    public long Keys { get; }

    /// <summary>The size in bytes of the keys that this call restored, with their values.</summary>
    public long Bytes { get; }

    /// <summary>The total number of restored keys: <see cref="Keys"/>, plus those of an interrupted call that this one resumed.</summary>
    public long TotalKeys { get; internal init; }

    /// <summary>The size in bytes of all restored keys with their values, including those of an interrupted call.</summary>
    public long TotalBytes { get; internal init; }
}

/// <summary>The retention policy for pruning. With no limit set, all backups are kept.</summary>
public sealed record BackupRetention
{
    /// <summary>The number of restorable full backups to keep, each with its incremental backups and archive.</summary>
    public int? KeepCount { get; init; }

    /// <summary>The recovery window, counted back from the newest backup. Every time within it stays restorable.</summary>
    public TimeSpan? KeepFor { get; init; }

    /// <summary>
    /// Whether to delete immediately, and to allow deleting the last restorable backup, including that of a former cluster.
    /// </summary>
    public bool Force { get; init; }

    /// <summary>
    /// The chain's passphrase or key, which is optional. If it is given, a backup that it cannot decrypt does not count as restorable.
    /// </summary>
    public BackupEncryption? Encryption { get; init; }
}

/// <summary>How thoroughly a backup is verified.</summary>
public enum BackupCheck
{
    /// <summary>Checks that all objects exist with the right lengths. This takes seconds.</summary>
    Files,

    /// <summary>Reads all objects and compares their hashes.</summary>
    Content,

    /// <summary>Restores the latest state in memory and compares its content.</summary>
    Restore,
}

/// <summary>The result of verifying a backup chain.</summary>
/// <param name="IsSound">Whether no problem was found.</param>
/// <param name="Problems">A description of each problem.</param>
public sealed record BackupVerification(bool IsSound, IReadOnlyList<string> Problems)
{
    /// <summary>Findings that are not errors, such as older backups that need another passphrase. Each is one sentence.</summary>
    public IReadOnlyList<string> Warnings { get; internal init; } = [];
}
