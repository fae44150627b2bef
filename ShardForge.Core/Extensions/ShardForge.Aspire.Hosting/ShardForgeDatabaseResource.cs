using System.Data.Common;

namespace Aspire.Hosting.ApplicationModel;

/// <summary>A database of a ShardForge cluster. The first project that uses it creates it.</summary>
public sealed class ShardForgeDatabaseResource : Resource, IResourceWithParent<ShardForgeClusterResource>
{
    private readonly string? _userName;

    internal ShardForgeDatabaseResource(string name, string databaseName, string? userName, ShardForgeClusterResource parent)
        : base(name) => (DatabaseName, _userName, Parent) = (databaseName, userName, parent);

    /// <summary>Gets the name of the database in SQL.</summary>
    public string DatabaseName { get; }

    /// <summary>Gets the cluster.</summary>
    public ShardForgeClusterResource Parent { get; }

    /// <summary>The string that a project's node replaces. It is known once the app host starts.</summary>
    internal string ConnectionString => new DbConnectionStringBuilder
    {
        ["Username"] = _userName ?? (Parent.HasRoles ? DatabaseName : "postgres"),
        ["Database"] = DatabaseName,
    }.ConnectionString;
}
