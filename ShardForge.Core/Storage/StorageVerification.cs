namespace ShardForge.Storage;

/// <summary>A corruption found in an engine's files.</summary>
/// <param name="Path">The path of the corrupt file.</param>
/// <param name="Offset">The byte offset of the corruption in the file.</param>
/// <param name="Reason">A description of the problem.</param>
public sealed record StorageDamage(string Path, long Offset, string Reason);

/// <summary>The result of <see cref="StorageEngines.VerifyAsync(string, CancellationToken)"/>.</summary>
public sealed record StorageVerification
{
    /// <summary>True if all live files exist and no corruption was found.</summary>
    public bool IsIntact => Damage.Count == 0;

    /// <summary>The corruptions found, in the order of the check: engine marker, manifest, SSTables, write-ahead logs.</summary>
    public IReadOnlyList<StorageDamage> Damage { get; init; } = [];

    /// <summary>The number of files checked.</summary>
    public int Files { get; init; }

    /// <summary>The total size of the files checked, in bytes.</summary>
    public long Bytes { get; init; }

    /// <summary>The number of SSTable blocks and log records with valid checksums.</summary>
    public long Blocks { get; init; }

    /// <summary>The number of SSTable entries (values and tombstones) and log operations read.</summary>
    public long Entries { get; init; }

    /// <summary>The number of cold SSTables of which only the stub was checked, because no store was given.</summary>
    internal int UnreadObjects { get; init; }
}

/// <summary>The result of <see cref="StorageEngines.RepairAsync(string, string, CancellationToken)"/>.</summary>
public sealed record StorageRepair
{
    /// <summary>The corruptions found. All other data was copied.</summary>
    public IReadOnlyList<StorageDamage> Damage { get; init; } = [];

    /// <summary>The number of SSTable entries salvaged, including tombstones.</summary>
    public long EntriesSaved { get; init; }

    /// <summary>The number of write-ahead log operations salvaged.</summary>
    public long OperationsSaved { get; init; }

    /// <summary>
    /// Whether the manifest, which lists the live SSTables, was readable. If not, all SSTables in the directory were merged by sequence
    /// number, so data from obsolete files that were not yet deleted may have reappeared. Only the manifest has the sequence number of
    /// an ingested file that no compaction has rewritten, so its entries then count as older than all other values and deletes.
    /// </summary>
    public bool ManifestWasIntact { get; init; }
}
