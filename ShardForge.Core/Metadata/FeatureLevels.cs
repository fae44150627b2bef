namespace ShardForge.Metadata;

/// <summary>
/// The feature levels that make rolling upgrades safe (R42). A log entry, message or behaviour that older builds do not understand is used
/// only after the whole cluster has reached its level.
/// </summary>
internal static class FeatureLevels
{
    /// <summary>The level of version 0.1, which every build supports.</summary>
    public const int First = 1;

    /// <summary>Expiring values (TTL, R27) in versions, locks, requests and scan pages.</summary>
    public const int Expiry = 2;

    /// <summary>
    /// Key namespaces for table rows (<see cref="NamespaceKey"/>). Older builds would look for such keys in the wrong slots.
    /// </summary>
    public const int Namespaces = 3;

    /// <summary>Holds on history (R54), in the metadata group and in the shards' logs.</summary>
    public const int Holds = Namespaces;

    /// <summary>Cluster settings that can be changed at run time.</summary>
    public const int Settings = Namespaces;

    /// <summary>Everything that version 0.3 adds, such as its built-in functions and types.</summary>
    public const int Release03 = 4;

    /// <summary>PostgreSQL's lock model: table locks, four row lock modes, the wait-for graph and ordered sequences.</summary>
    public const int Locks = Release03;

    /// <summary>Everything that version 0.4 adds. Code does not name this level, but the constant of its feature below.</summary>
    public const int Release04 = 5;

    /// <summary>Locks are held under leases that the metadata group stores, and a commit fails if its lease has ended (R100).</summary>
    public const int LockLeases = Release04;

    /// <summary>Client nodes, which are members through their lock leases alone (R130).</summary>
    public const int ClientNodes = Release04;

    /// <summary>Read barriers that bring their timestamp (R125), and commits that validate each read from its own (R62).</summary>
    public const int CombinedRequests = Release04;

    /// <summary>Prewrites that do not release row locks (R95).</summary>
    public const int KeptRowLocks = Release04;

    /// <summary>The messages in which nodes tell each other how much of a table has changed.</summary>
    public const int AutoAnalyze = Release04;

    /// <summary>Databases, tables and sequences whose keys lie in a part of the slots (R120).</summary>
    public const int Homes = Release04;

    /// <summary>The records of the nodes' lists of storage nodes (R136), and of graceful stops (R138).</summary>
    public const int Deployments = Release04;

    /// <summary>Stored statistics of the key expressions of indexes.</summary>
    public const int ExpressionStatistics = Release04;

    /// <summary>Generated columns that are computed when they are read.</summary>
    public const int VirtualColumns = Release04;

    /// <summary>Stored definitions that call <c>uuidv7</c>.</summary>
    public const int UuidVersion7 = Release04;

    /// <summary>The references of stored definitions, by id.</summary>
    public const int Definitions = Release04;

    /// <summary>Large values of tables are stored apart from their rows (R147).</summary>
    public const int LargeValues = Release04;

    /// <summary>VACUUM FULL rewrites tables. An older node would show such a table as empty to an earlier snapshot (R121).</summary>
    public const int VacuumFull = Release04;

    /// <summary>
    /// Everything that version 0.5 adds. Code does not name this level, but the constant of its feature below. A new cluster starts here,
    /// and an upgraded one gets here when the user finishes the upgrade or asks for such a feature.
    /// </summary>
    public const int Release05 = 6;

    /// <summary>The extension vector, with its types and indexes.</summary>
    public const int Vectors = Release05;

    /// <summary>The highest level that this build supports.</summary>
    public const int Supported = Release05;

    /// <summary>Returns the version that a node runs. Nodes before 0.3 report none, and 0.3.0 reports itself as 0.2.0.</summary>
    /// <param name="reported">The version that the node reports, or null.</param>
    /// <param name="level">The highest level that the node supports.</param>
    public static string? VersionOf(string? reported, int level) => (reported, level) switch
    {
        (null or "0.2.0", First) => "0.1.0",
        (null or "0.2.0", Expiry or Namespaces) => "0.2.0",
        (null or "0.2.0", Locks) => "0.3.0",
        (null, Release04) => "0.4.0",
        _ => reported,
    };
}
