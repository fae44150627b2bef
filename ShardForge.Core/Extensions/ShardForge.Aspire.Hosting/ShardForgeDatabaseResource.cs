namespace Aspire.Hosting.ApplicationModel;

/// <summary>A database of a ShardForge cluster. The first project that uses it creates it.</summary>
public sealed class ShardForgeDatabaseResource : Resource, IResourceWithParent<ShardForgeClusterResource>
{
    internal ShardForgeDatabaseResource(string name, string databaseName, ShardForgeClusterResource parent) : base(name) =>
        (DatabaseName, Parent) = (databaseName, parent);

    /// <summary>Gets the name of the database in SQL.</summary>
    public string DatabaseName { get; }

    /// <summary>Gets the cluster.</summary>
    public ShardForgeClusterResource Parent { get; }
}
