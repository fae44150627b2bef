using System.CommandLine;
using ShardForge.Admin;

namespace ShardForge.Cli.Sql;

/// <summary>The option <c>--database</c>, and the calls that take it. A null name stands for the default database.</summary>
internal static class DatabaseChoice
{
    public static Option<string?> CreateOption() =>
        new("--database")
        {
            Description = "The SQL database. If omitted, the default one, which has the cluster's name.",
            HelpName = "name"
        };

    public static Task<IAdminSqlSession> OpenAsync(IClusterAdmin admin, string? database, CancellationToken cancellationToken) =>
        string.IsNullOrEmpty(database) ? admin.OpenSqlAsync(cancellationToken) : admin.OpenSqlInDatabaseAsync(database, cancellationToken);

    public static Task<IReadOnlyList<TableOverview>> GetTablesAsync(IClusterAdmin admin, string? database,
        CancellationToken cancellationToken) =>
        string.IsNullOrEmpty(database) ? admin.GetTablesAsync(cancellationToken)
            : admin.GetTablesInDatabaseAsync(database, cancellationToken);
}
