namespace ShardForge.Metadata.History;

/// <summary>What a hold protects from garbage collection.</summary>
internal enum HoldKind : byte
{
    None = 0,

    /// <summary>Every version that is visible at the hold's timestamp or later.</summary>
    History = 1,

    /// <summary>
    /// Only the tombstones written since the hold's timestamp. This is cheap, and is all that an incremental backup needs.
    /// </summary>
    Deletes = 2,

    /// <summary>No data. The hold's reason is listed among every node's problems until the hold is dropped.</summary>
    Notice = 3,
}

/// <summary>
/// A durable request to keep old versions from a timestamp on, for a long-running or intermittent reader such as a backup (R54). The
/// metadata group stores it, so it outlives the node that created it.
/// </summary>
/// <param name="Name">The hold's unique name.</param>
/// <param name="Kind">What is kept.</param>
/// <param name="At">The timestamp from which history is kept.</param>
/// <param name="Owner">The node that created the hold.</param>
/// <param name="Reason">A description of the hold's purpose.</param>
/// <param name="Created">The creation time, on the cluster's clock.</param>
/// <param name="Expires">The cluster time from which the hold keeps nothing and cannot be renewed (R56).</param>
internal sealed record HistoryHold(
    string Name, HoldKind Kind, Timestamp At, string Owner, string Reason, Timestamp Created, Timestamp Expires);
