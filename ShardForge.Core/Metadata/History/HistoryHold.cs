namespace ShardForge.Metadata.History;

/// <summary>What a hold keeps.</summary>
internal enum HoldKind : byte
{
    None = 0,

    /// <summary>Every version that can be seen at its moment or later.</summary>
    History = 1,

    /// <summary>
    /// Only what says that a key was deleted since. Costs next to nothing, and is all that an increment of a backup needs.
    /// </summary>
    Deletes = 2,

    /// <summary>Nothing: its reason stands among the problems of every node, until it is dropped.</summary>
    Notice = 3,
}

/// <summary>
/// Keeps history from a moment on, for somebody who reads it over hours or comes back tomorrow (R54). It lies in the metadata group, and
/// outlives the node that took it.
/// </summary>
/// <param name="Name">One hold has it.</param>
/// <param name="Kind">What is kept.</param>
/// <param name="At">From when on.</param>
/// <param name="Owner">The node that took it.</param>
/// <param name="Reason">For whom it is, in words.</param>
/// <param name="Created">When, by the cluster's clock.</param>
/// <param name="Expires">From then on it keeps nothing, by the cluster's clock, and cannot be renewed (R56).</param>
internal sealed record HistoryHold(
    string Name, HoldKind Kind, Timestamp At, string Owner, string Reason, Timestamp Created, Timestamp Expires);
