namespace ShardForge.Tests.Simulation;

/// <summary>Features of a whole cluster, which some seeds turn on.</summary>
[Flags]
internal enum Setup
{
    None = 0,

    /// <summary>SSTables move to an object store as soon as they may.</summary>
    Cold = 1,

    /// <summary>The log and the replicas have directories of their own, which change at each start.</summary>
    Disks = 2,

    /// <summary>A second process can share a data directory, and take it over.</summary>
    Shared = 4,

    /// <summary>The cluster begins at the previous feature level, and an administrator finishes the upgrade.</summary>
    Upgrade = 8,

    /// <summary>The nodes encrypt their files, some only after a restart, and most restarts rotate the host's key.</summary>
    Encrypted = 16,

    /// <summary>Five to nine nodes have databases in several homes, and some shards lose their majority in the end.</summary>
    Tenants = 32,

    /// <summary>The disks of one or three nodes fill in the end, and only deleting data gives them room again.</summary>
    Full = 128,
}
