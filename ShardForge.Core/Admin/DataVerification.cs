using ShardForge.Storage;

namespace ShardForge.Admin;

/// <summary>The result of verifying the checksums of a node's files.</summary>
public sealed record DataVerification
{
    /// <summary>Whether no corruption was found.</summary>
    public bool IsIntact => Damage.Count == 0;

    /// <summary>The corruption that was found.</summary>
    public IReadOnlyList<StorageDamage> Damage { get; init; } = [];

    /// <summary>The number of replicas checked.</summary>
    public int Replicas { get; init; }

    /// <summary>The number of files checked.</summary>
    public int Files { get; init; }

    /// <summary>The number of bytes checked.</summary>
    public long Bytes { get; init; }

    /// <summary>The data that was not checked, with the reason, one sentence each.</summary>
    public IReadOnlyList<string> Skipped { get; init; } = [];
}
