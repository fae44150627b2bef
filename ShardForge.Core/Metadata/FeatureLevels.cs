namespace ShardForge.Metadata;

/// <summary>
/// The feature levels that make rolling upgrades safe (R42). A log entry, message or behaviour that older builds do not understand is used
/// only after the whole cluster has reached its level.
/// </summary>
internal static class FeatureLevels
{
    /// <summary>The level of version 0.1. Version 0.2 added the levels 2 and 3.</summary>
    public const int First = 1;

    /// <summary>Everything that version 0.3 adds, such as its built-in functions and types.</summary>
    public const int Release03 = 4;

    /// <summary>Everything that version 0.4 adds, such as lock leases (R100), client nodes and homes.</summary>
    public const int Release04 = 5;

    /// <summary>Everything that version 0.5 adds, such as vectors, publications and replication slots.</summary>
    public const int Release05 = 6;

    /// <summary>Everything that version 0.6 adds, such as encryption, purges and SSTables of format 3.</summary>
    public const int Release06 = 7;

    /// <summary>Everything that version 0.7 adds, such as encrypted links, narrow homes and <c>colocation by_parent</c>.</summary>
    public const int Release07 = 8;

    /// <summary>
    /// The lowest level at which this build serves. It raises an older cluster to this level first (R195), so no other code asks for it.
    /// </summary>
    public const int MinSupported = Release07;

    /// <summary>A node tells its earlier runs in each handshake (R38), also before it has raised the level.</summary>
    public const int LogEnds = Release05;

    /// <summary>
    /// Stored notes: the role and the database of each host's string, and that no host of a cluster that was formed at this level has
    /// replaced them.
    /// </summary>
    public const int KeptConnectionStrings = Release07;

    /// <summary>
    /// Everything that version 0.8 adds. Code does not name this level, but the constant of its feature. A new cluster starts here, and an
    /// upgraded one gets here when the upgrade is finished or the user asks for such a feature.
    /// </summary>
    public const int Release08 = 9;

    /// <summary>Routines in whose bodies no type or function of a user hides a built-in one, as it does in version 0.7.</summary>
    public const int BuiltInNamesFirst = Release08;

    /// <summary>Routines with SET EXPRESSION, SET STATISTICS DEFAULT or SET ACCESS METHOD DEFAULT, which 0.7 cannot parse.</summary>
    public const int NewerAlterTable = Release08;

    /// <summary>
    /// Indexes that are suspended or portable after a change of ICU. It is enough that all nodes support this: version 0.7 takes them for
    /// indexes of another ICU, and refuses to write to them until a REINDEX.
    /// </summary>
    public const int IcuChanges = Release08;

    /// <summary>The record of the default database's last drop, which outdates its cached values.</summary>
    public const int DefaultDatabaseDrops = Release08;

    /// <summary>The list of the copies that have clients of a SignalR hub, in which those of version 0.7 are missing.</summary>
    public const int HubRosters = Release08;

    /// <summary>The highest level that this build supports.</summary>
    public const int Supported = Release08;

    /// <summary>Returns the version that a node runs, judged by its level if it has reported none.</summary>
    /// <param name="reported">The version that the node reports, or null.</param>
    /// <param name="level">The highest level that the node supports.</param>
    public static string? VersionOf(string? reported, int level) => (reported, level) switch
    {
        (null, First) => "0.1.0",
        (null, < Release03 and > First) => "0.2.0",
        (null, Release03) => "0.3.0",
        (null, Release04) => "0.4.0",
        (null, Release05) => "0.5.0",
        (null, Release06) => "0.6.0",
        (null, Release07) => "0.7.0",
        _ => reported,
    };
}
