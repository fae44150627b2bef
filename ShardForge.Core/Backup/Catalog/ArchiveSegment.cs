namespace ShardForge.Backup.Catalog;

/// <summary>A part of an archive: every change of the cluster between two moments.</summary>
internal sealed record ArchiveSegment
{
    public const int CurrentFormat = 1;

    public int Format { get; init; } = CurrentFormat;

    public required string Cluster { get; init; }

    /// <summary>It has what was committed above this.</summary>
    public required ulong After { get; init; }

    /// <summary>It has what was committed at or below this.</summary>
    public required ulong UpTo { get; init; }

    /// <summary>Tables with all versions of each key; none: nothing was changed.</summary>
    public required IReadOnlyList<ManifestObject> Objects { get; init; }

    /// <summary>Nothing of SQL is in it, so a restore need not look here for definitions.</summary>
    public bool HasOnlyKeys { get; init; }

    /// <summary>True if the archive began with this segment, false if another one ends where it begins. Null in older archives.</summary>
    public bool? IsFirst { get; init; }

    /// <summary>Null: it is not encrypted.</summary>
    public ManifestKey? Key { get; init; }
}

/// <summary>Which moments a segment of an archive is of, as its name says.</summary>
/// <param name="Name">Of its manifest, in the chain's folder of the archive.</param>
/// <param name="After">As of <see cref="ArchiveSegment"/>.</param>
/// <param name="UpTo">As of <see cref="ArchiveSegment"/>.</param>
/// <param name="ClusterStart">The first digits of the cluster's id: timestamps of two clusters cannot be compared.</param>
internal sealed record ArchiveSpan(string Name, ulong After, ulong UpTo, string ClusterStart)
{
    private const int ClusterDigits = 8, NameCharacters = 16 + 1 + 16 + 1 + ClusterDigits + 1 + 8 + 5;

    /// <summary>The name of the object that says that this segment was written.</summary>
    public string Marker => Name[..^".json".Length];

    public static ArchiveSpan? OfMarker(string marker) => Parse($"{marker}.json");

    /// <summary>Names are in the order in which segments begin.</summary>
    public static string NameOf(ArchiveSegment segment, Guid id) =>
        $"{segment.After:x16}-{segment.UpTo:x16}-{segment.Cluster[..ClusterDigits]}-{id.ToString("N")[..8]}.json";

    /// <summary>Null: it is no segment's.</summary>
    public static ArchiveSpan? Parse(string name) =>
        name.Length == NameCharacters && name[16] == '-' && name[33] == '-' && name[34 + ClusterDigits] == '-' && ulong.TryParse(
            name.AsSpan(0, 16), System.Globalization.NumberStyles.HexNumber, null, out ulong after)
            && ulong.TryParse(name.AsSpan(17, 16), System.Globalization.NumberStyles.HexNumber, null, out ulong upTo)
            ? new(name, after, upTo, name.Substring(34, ClusterDigits)) : null;

    public bool IsOf(string cluster) => cluster.StartsWith(ClusterStart, StringComparison.Ordinal);
}
