namespace ShardForge.Backup.Catalog;

/// <summary>The manifest of an archive segment, which holds every change of the cluster between two timestamps.</summary>
internal sealed record ArchiveSegment
{
    public const int CurrentFormat = 1;

    public int Format { get; init; } = CurrentFormat;

    public required string Cluster { get; init; }

    /// <summary>The exclusive lower bound of the segment's commit timestamps.</summary>
    public required ulong After { get; init; }

    /// <summary>The inclusive upper bound of the segment's commit timestamps.</summary>
    public required ulong UpTo { get; init; }

    /// <summary>The SSTables, which hold every version of each changed key. The list is empty if nothing changed.</summary>
    public required IReadOnlyList<ManifestObject> Objects { get; init; }

    /// <summary>Whether the segment has no SQL data, so that a restore need not search it for catalog rows.</summary>
    public bool HasOnlyKeys { get; init; }

    /// <summary>
    /// True if archiving started with this segment, and false if it continues another. Null in archives from older versions.
    /// </summary>
    public bool? IsFirst { get; init; }

    /// <inheritdoc cref="BackupManifest.FeatureLevel"/>
    public int? FeatureLevel { get; init; }

    /// <summary>The wrapped data key, or null if the segment is not encrypted.</summary>
    public ManifestKey? Key { get; init; }
}

/// <summary>The interval that an archive segment covers, as parsed from its name.</summary>
/// <param name="Name">The name of the segment's manifest in the chain's archive folder.</param>
/// <param name="After">The exclusive lower bound, as in <see cref="ArchiveSegment"/>.</param>
/// <param name="UpTo">The inclusive upper bound.</param>
/// <param name="ClusterStart">The first digits of the cluster's id, because timestamps of different clusters are not comparable.</param>
internal sealed record ArchiveSpan(string Name, ulong After, ulong UpTo, string ClusterStart)
{
    private const int ClusterDigits = 8, NameCharacters = 16 + 1 + 16 + 1 + ClusterDigits + 1 + 8 + 5;

    /// <summary>The name of the marker object that records that this segment was written.</summary>
    public string Marker => Name[..^".json".Length];

    public static ArchiveSpan? OfMarker(string marker) => Parse($"{marker}.json");

    /// <summary>Builds a segment's name. Names sort by the segment's start timestamp.</summary>
    public static string NameOf(ArchiveSegment segment, Guid id) =>
        $"{segment.After:x16}-{segment.UpTo:x16}-{segment.Cluster[..ClusterDigits]}-{id.ToString("N")[..8]}.json";

    /// <summary>Parses a segment's name, or returns null if the name has another form.</summary>
    public static ArchiveSpan? Parse(string name) =>
        name.Length == NameCharacters && name.EndsWith(".json", StringComparison.Ordinal)
            && name[16] == '-' && name[33] == '-' && name[34 + ClusterDigits] == '-' && ulong.TryParse(
            name.AsSpan(0, 16), System.Globalization.NumberStyles.HexNumber, null, out ulong after)
            && ulong.TryParse(name.AsSpan(17, 16), System.Globalization.NumberStyles.HexNumber, null, out ulong upTo)
            ? new(name, after, upTo, name.Substring(34, ClusterDigits)) : null;

    public bool IsOf(string cluster) => cluster.StartsWith(ClusterStart, StringComparison.Ordinal);
}
