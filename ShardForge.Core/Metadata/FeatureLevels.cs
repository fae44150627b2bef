namespace ShardForge.Metadata;

/// <summary>Feature levels of a cluster (R42): what every node of it knows. An entry, frame or behaviour that older builds do not know
/// waits for its level.</summary>
internal static class FeatureLevels
{
    /// <summary>The first release: everything that this build writes.</summary>
    public const int First = 1;

    /// <summary>Values that expire (R27): in versions, locks, requests and pages.</summary>
    public const int Expiry = 2;

    /// <summary>Rows of tables beside the user's keys (<see cref="NamespaceKey"/>): older builds look for them in other slots.</summary>
    public const int Namespaces = 3;

    /// <summary>Holds on history (R54), in the metadata group and in the logs of shards.</summary>
    public const int Holds = Namespaces;

    /// <summary>Settings of the cluster that are changed while it runs.</summary>
    public const int Settings = Namespaces;

    /// <summary>PostgreSQL's lock model: table locks, four row lock modes, the wait-for graph and ordered sequences.</summary>
    public const int Locks = 4;

    /// <summary>The highest one that this build knows.</summary>
    public const int Supported = Locks;
}
