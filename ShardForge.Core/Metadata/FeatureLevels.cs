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

    /// <summary>
    /// The lowest level at which this build serves. It raises an older cluster to this level first (R195), so no other code asks for it.
    /// </summary>
    public const int MinSupported = Release06;

    /// <summary>
    /// Everything that version 0.7 adds. Code does not name this level, but the constant of its feature below. A new cluster starts here,
    /// and an upgraded one gets here when the user finishes the upgrade or asks for such a feature.
    /// </summary>
    public const int Release07 = 8;

    /// <summary>A node tells its earlier runs in each handshake (R38), also before it has raised the level.</summary>
    public const int LogEnds = Release05;

    /// <summary>Index entries that are computed with the results that 0.7 has corrected, such as those of a numeric power.</summary>
    public const int CorrectedIndexes = Release07;

    /// <summary>Stored calls of <c>float8_accum</c> and its relatives.</summary>
    public const int FloatAccumulators = Release07;

    /// <summary>Stored texts with OLD or NEW in RETURNING, or with the forms of MERGE that PostgreSQL 17 has added.</summary>
    public const int ReturnedVersions = Release07;

    /// <summary>No link between nodes is plain. Below this level, a node falls back to one for a peer of version 0.6.</summary>
    public const int EncryptedLinks = Release07;

    /// <summary>Purges that erase the copies of rows too (R264). It is enough that all nodes support this.</summary>
    public const int PurgedCopies = Release07;

    /// <summary>
    /// Stored notes: the role and the database of each host's string, and that no host of a cluster that was formed at this level has
    /// replaced them.
    /// </summary>
    public const int KeptConnectionStrings = Release07;

    /// <summary>Records and outcome keys of large transactions that name the slots which they have reached (R123).</summary>
    public const int StagedReach = Release07;

    /// <summary>An answer of the oracle that asks for a pause before the next request (R02).</summary>
    public const int PacedTimestamps = Release07;

    /// <summary>An epoch of a table that is written only in the table's home (R47).</summary>
    public const int HomeEpochs = Release07;

    /// <summary>Databases with <c>colocation by_parent</c>: their indexes, pools and standing locks (R290 to R292).</summary>
    public const int ColocationByParent = Release07;

    /// <summary>Notifications that are stored in their database's shard, where no listener of version 0.6 looks (R276).</summary>
    public const int HomeNotifications = Release07;

    /// <summary>The position of an elected consumer in the catalog's slot, where version 0.6 does not look (R156).</summary>
    public const int CentralPositions = Release07;

    /// <summary>Five replicas of the catalog's shard, of which a planner of version 0.6 would remove two (R272).</summary>
    public const int CatalogReplicas = Release07;

    /// <summary>Homes of one cell, and the moves of databases into them that the cluster makes by itself (R280, R281).</summary>
    public const int NarrowHomes = Release07;

    /// <summary>Splits for the number of nodes, moves of replicas for the load, and shards that are stored as released (R127).</summary>
    public const int PlacementByLoad = Release07;

    /// <summary>History limits that a full disk lets pass unpublished writes (R89) and recent deletes (R34).</summary>
    public const int FullDiskHistory = Release07;

    /// <summary>Advisory locks in the memory of the only storage node, which a node of version 0.6 would not ask for (R78).</summary>
    public const int LocalAdvisoryLocks = Release07;

    /// <summary>
    /// Everything that version 0.8 adds. Code does not name this level, but the constant of its feature. A new cluster starts here, and an
    /// upgraded one gets here when the upgrade is finished or the user asks for such a feature.
    /// </summary>
    public const int Release08 = 9;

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
        _ => reported,
    };
}
