using System.Text.Json;
using System.Text.Json.Serialization;
using ShardForge.Backup.Sealing;

namespace ShardForge.Backup.Catalog;

/// <summary>The description of a backup and its objects. It is written last, so a backup without a manifest is unfinished.</summary>
/// <remarks>Only <see cref="Details"/>, which contains user keys, is encrypted. Listing backups therefore needs no passphrase.</remarks>
internal sealed record BackupManifest
{
    public const int CurrentFormat = 1;

    /// <summary>The format version. A reader rejects a version that it does not know.</summary>
    public int Format { get; init; } = CurrentFormat;

    public required string Chain { get; init; }

    /// <summary>The backup's name within the chain. Names sort by start time.</summary>
    public required string Name { get; init; }

    /// <summary>The id of the cluster that was backed up.</summary>
    public required string Cluster { get; init; }

    /// <summary>
    /// The other clusters with backups in the chain, from which this cluster took it over. Null in manifests from older versions.
    /// </summary>
    public IReadOnlyList<string>? FormerClusters { get; init; }

    /// <summary>The cluster's feature level, which a restore of its SQL objects needs. Null in manifests from older versions.</summary>
    public int? FeatureLevel { get; init; }

    /// <summary>The snapshot timestamp. The backup reflects exactly the commits at or below it.</summary>
    public required ulong Timestamp { get; init; }

    /// <summary>For an incremental backup, the timestamp above which it has the changes. Null for a full backup.</summary>
    public ulong? After { get; init; }

    /// <summary>For an incremental backup, the name of its base backup.</summary>
    public string? Follows { get; init; }

    /// <summary>
    /// The number of keys that exist at <see cref="Timestamp"/>, or for an incremental backup that were written or deleted. In resumed
    /// backups from older versions, keys that changed during the interruption count twice.
    /// </summary>
    public required long Keys { get; init; }

    /// <summary>The total size of the keys and values.</summary>
    public required long Bytes { get; init; }

    public required IReadOnlyList<ManifestObject> Objects { get; init; }

    /// <summary>The wrapped data key, or null if the backup is not encrypted.</summary>
    public ManifestKey? Key { get; init; }

    /// <summary>A <see cref="BackupDetails"/> as JSON, which is encrypted if the backup is.</summary>
    public required byte[] Details { get; init; }

    [JsonIgnore]
    public bool IsFull => After is null;

    [JsonIgnore]
    public string Folder => $"{Chain}/{Name}";
}

/// <summary>A stored object of a backup.</summary>
/// <param name="Name">The object's name, relative to the backup's folder.</param>
/// <param name="Bytes">The stored length.</param>
/// <param name="Sha256">The hash of the stored bytes.</param>
internal sealed record ManifestObject(string Name, long Bytes, string Sha256);

/// <summary>The data key of an encrypted backup.</summary>
/// <param name="WrappedBy">The name of the key that encrypts it.</param>
/// <param name="Wrapped">The encrypted data key.</param>
internal sealed record ManifestKey(string WrappedBy, byte[] Wrapped);

/// <summary>The confidential part of a manifest.</summary>
internal sealed record BackupDetails
{
    /// <summary>The cluster's <see cref="PartitionRule"/>, in the text form of the settings.</summary>
    public required string PartitionRule { get; init; }

    public required int ShardCount { get; init; }

    /// <summary>The start of the key range that was backed up.</summary>
    public required byte[] RangeStart { get; init; }

    /// <summary>The exclusive end of the key range, or null if it is unbounded.</summary>
    public byte[]? RangeEnd { get; init; }

    /// <summary>The details of each SSTable, in the order of <see cref="BackupManifest.Objects"/>.</summary>
    public required IReadOnlyList<TableDetails> Tables { get; init; }

    /// <summary>An order-independent hash of all keys and values. See <see cref="ContentHash"/>.</summary>
    public required string ContentHash { get; init; }

    /// <summary>For an unfinished backup, the key ranges and the timestamps as of which it has them. Null for a finished one.</summary>
    public IReadOnlyList<CoveredPart>? Covered { get; init; }

    [JsonIgnore]
    public KeyRange Range => RangeEnd is null ? KeyRange.From(RangeStart) : KeyRange.Between(RangeStart, RangeEnd);

    /// <summary>
    /// Serializes the details, and encrypts them unless <paramref name="key"/> is null. <paramref name="folder"/> is the backup's folder.
    /// </summary>
    public static ValueTask<byte[]> SealAsync(
        BackupDetails details, BackupKey? key, string folder, CancellationToken cancellationToken) =>
        SealedBytes.SealAsync(
            JsonSerializer.SerializeToUtf8Bytes(details, CatalogJson.Default.BackupDetails), key, $"{folder}/details", cancellationToken);

    /// <summary>Reads what <see cref="SealAsync"/> has written.</summary>
    public static async ValueTask<BackupDetails> OpenAsync(BackupManifest backup, BackupKey? key, CancellationToken cancellationToken)
    {
        string name = $"{backup.Chain}/{backup.Name}/details";
        byte[] bytes = await SealedBytes.OpenAsync(backup.Details, key, name, cancellationToken).ConfigureAwait(false);
        return JsonSerializer.Deserialize(bytes, CatalogJson.Default.BackupDetails)
            ?? throw new CorruptionException(name, 0, "it is empty.");
    }
}

/// <summary>A key range of a backup, with how far it has been copied.</summary>
/// <param name="Start">The first key.</param>
/// <param name="End">The exclusive end, or null for the end of the namespace.</param>
/// <param name="UpTo">The timestamp as of which the backup and its base have this range, or null if they do not have it.</param>
internal sealed record CoveredPart(byte[] Start, byte[]? End, ulong? UpTo)
{
    public KeyRange Range => End is null ? KeyRange.From(Start) : KeyRange.Between(Start, End);
}

/// <summary>A summary of one SSTable of a backup.</summary>
/// <param name="First">The first key.</param>
/// <param name="Last">The last key.</param>
/// <param name="Rows">The number of versions.</param>
/// <param name="Lowest">The earliest commit timestamp.</param>
/// <param name="Highest">The latest commit timestamp.</param>
/// <param name="Bytes">The total size of the keys and values.</param>
/// <param name="ContentHash">The <see cref="Catalog.ContentHash"/> of the versions.</param>
internal sealed record TableDetails(
    byte[] First, byte[] Last, long Rows, ulong Lowest, ulong Highest, long Bytes, string ContentHash);

[JsonSourceGenerationOptions(
    PropertyNamingPolicy = JsonKnownNamingPolicy.CamelCase, DefaultIgnoreCondition = JsonIgnoreCondition.WhenWritingNull)]
[JsonSerializable(typeof(BackupManifest))]
[JsonSerializable(typeof(BackupDetails))]
[JsonSerializable(typeof(ArchiveSegment))]
internal sealed partial class CatalogJson : JsonSerializerContext;
