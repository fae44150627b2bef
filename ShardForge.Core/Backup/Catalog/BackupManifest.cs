using System.Text.Json;
using System.Text.Json.Serialization;
using ShardForge.Backup.Sealing;

namespace ShardForge.Backup.Catalog;

/// <summary>What a backup consists of; written last, so a backup without one never was.</summary>
/// <remarks>In clear but for <see cref="Details"/>, which has keys in it: lists of backups need no passphrase.</remarks>
internal sealed record BackupManifest
{
    public const int CurrentFormat = 1;

    /// <summary>1: this one. A build refuses what it does not know.</summary>
    public int Format { get; init; } = CurrentFormat;

    public required string Chain { get; init; }

    /// <summary>Within the chain; the order of the names is that in which backups were begun.</summary>
    public required string Name { get; init; }

    /// <summary>The cluster that it was taken of.</summary>
    public required string Cluster { get; init; }

    /// <summary>The other clusters that had backups in the chain, and from which it was taken over. Null in older manifests.</summary>
    public IReadOnlyList<string>? FormerClusters { get; init; }

    /// <summary>Everything that was committed at or below it is in, and nothing above.</summary>
    public required ulong Timestamp { get; init; }

    /// <summary>Of an increment: it has what was committed above this; null: it is a full one.</summary>
    public ulong? After { get; init; }

    /// <summary>Of an increment: the backup that it goes on from.</summary>
    public string? Follows { get; init; }

    /// <summary>Keys with a value at <see cref="Timestamp"/>; of an increment: keys that were written or deleted. In older manifests
    /// of backups that were interrupted, keys that were changed meanwhile count twice.</summary>
    public required long Keys { get; init; }

    /// <summary>Of keys and values together.</summary>
    public required long Bytes { get; init; }

    public required IReadOnlyList<ManifestObject> Objects { get; init; }

    /// <summary>Null: it is not encrypted.</summary>
    public ManifestKey? Key { get; init; }

    /// <summary>A <see cref="BackupDetails"/> as JSON, encrypted where the backup is.</summary>
    public required byte[] Details { get; init; }

    [JsonIgnore]
    public bool IsFull => After is null;

    [JsonIgnore]
    public string Folder => $"{Chain}/{Name}";
}

/// <summary>An object of a backup, as it lies in the store.</summary>
/// <param name="Name">Relative to the backup.</param>
/// <param name="Bytes">Its length.</param>
/// <param name="Sha256">Of its bytes.</param>
internal sealed record ManifestObject(string Name, long Bytes, string Sha256);

/// <summary>The key of an encrypted backup.</summary>
/// <param name="WrappedBy">Which key opens it.</param>
/// <param name="Wrapped">The key.</param>
internal sealed record ManifestKey(string WrappedBy, byte[] Wrapped);

/// <summary>What of a backup is not for everybody.</summary>
internal sealed record BackupDetails
{
    /// <summary>As <see cref="PartitionRule"/> is written in settings.</summary>
    public required string PartitionRule { get; init; }

    public required int ShardCount { get; init; }

    /// <summary>What was asked for.</summary>
    public required byte[] RangeStart { get; init; }

    /// <summary>Null: to the end.</summary>
    public byte[]? RangeEnd { get; init; }

    /// <summary>In the order of <see cref="BackupManifest.Objects"/>.</summary>
    public required IReadOnlyList<TableDetails> Tables { get; init; }

    /// <summary>Over all keys with their values; the order does not matter. See <see cref="ContentHash"/>.</summary>
    public required string ContentHash { get; init; }

    /// <summary>Of a backup that is not finished: which keys it has as of which moment. Null: all.</summary>
    public IReadOnlyList<CoveredPart>? Covered { get; init; }

    [JsonIgnore]
    public KeyRange Range => RangeEnd is null ? KeyRange.From(RangeStart) : KeyRange.Between(RangeStart, RangeEnd);

    /// <param name="details">To be written.</param>
    /// <param name="key">Of the backup; null: in clear.</param>
    /// <param name="folder">Of the backup.</param>
    /// <param name="cancellationToken">Cancels the operation.</param>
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

/// <summary>A part of the keys of a backup.</summary>
/// <param name="Start">Its first key.</param>
/// <param name="End">Behind its last one; null: to the end of the name space.</param>
/// <param name="UpTo">The backup has it as of this moment, with the one that it follows; null: not at all.</param>
internal sealed record CoveredPart(byte[] Start, byte[]? End, ulong? UpTo)
{
    public KeyRange Range => End is null ? KeyRange.From(Start) : KeyRange.Between(Start, End);
}

/// <summary>What a table of versions holds.</summary>
/// <param name="First">Its first key.</param>
/// <param name="Last">Its last key.</param>
/// <param name="Rows">How many.</param>
/// <param name="Lowest">Earliest commit in it.</param>
/// <param name="Highest">Latest commit in it.</param>
/// <param name="Bytes">Of its keys and values together.</param>
/// <param name="ContentHash">Of its rows. See <see cref="Catalog.ContentHash"/>.</param>
internal sealed record TableDetails(
    byte[] First, byte[] Last, long Rows, ulong Lowest, ulong Highest, long Bytes, string ContentHash);

[JsonSourceGenerationOptions(
    PropertyNamingPolicy = JsonKnownNamingPolicy.CamelCase, DefaultIgnoreCondition = JsonIgnoreCondition.WhenWritingNull)]
[JsonSerializable(typeof(BackupManifest))]
[JsonSerializable(typeof(BackupDetails))]
[JsonSerializable(typeof(ArchiveSegment))]
internal sealed partial class CatalogJson : JsonSerializerContext;
