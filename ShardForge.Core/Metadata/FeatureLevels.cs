namespace ShardForge.Metadata;

/// <summary>
/// The feature levels that make rolling upgrades safe (R42). A log entry, message or behaviour that older builds do not understand is used
/// only after the whole cluster has reached its level.
/// </summary>
internal static class FeatureLevels
{
    /// <summary>The level of a newly formed cluster, which every build supports.</summary>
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

    /// <summary>PostgreSQL's lock model: table locks, four row lock modes, the wait-for graph and ordered sequences.</summary>
    public const int Locks = 4;

    /// <summary>The highest level that this build supports.</summary>
    public const int Supported = Locks;
}
