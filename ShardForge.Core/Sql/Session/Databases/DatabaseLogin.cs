using System.Globalization;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Session.Databases;

/// <summary>The database that a role has been admitted to, with the catalog in which it was found.</summary>
internal sealed record DatabaseLogin(SqlEngine Engine, DatabaseEntry Database, Role Role, CatalogImage Catalog)
{
    /// <summary>Finds a database, and checks that the role may connect to it. A null name is the default database.</summary>
    /// <exception cref="SqlException">3D000: there is no such database. 55000: it accepts no connections. 42501: the role lacks
    /// CONNECT.</exception>
    public static async ValueTask<DatabaseLogin> FindAsync(
        SqlEngine node, CatalogImage cluster, string? name, Role role, CancellationToken cancellationToken) =>
        IsClusterName(node, cluster, name) && await DefaultDatabase.IsDroppedAsync(node.Client, cancellationToken).ConfigureAwait(false)
            ? throw DatabaseImage.Missing(name!)
            : Find(node, cluster, name, role);

    private static bool IsClusterName(SqlEngine node, CatalogImage cluster, string? name) =>
        name is not (null or DatabaseImage.Alias) && cluster.Databases.Find(name, node.ClusterName) is { Id.IsDefault: true };

    private static DatabaseLogin Find(SqlEngine node, CatalogImage cluster, string? name, Role role)
    {
        // The node's own process is not subject to the limits of the default database, so that nobody can lock the administrator out.
        if (name is null)
            return new DatabaseLogin(node, cluster.Databases.Find(default(DatabaseId))!, role, cluster);
        DatabaseEntry database = cluster.Databases.Find(name, node.ClusterName) ?? throw DatabaseImage.Missing(name);
        if (!database.AllowsConnections)
            throw new SqlException(SqlState.NotInRequiredState, $"database \"{name}\" is not currently accepting connections");
        CatalogImage catalog = node.Catalogs.Of(cluster, database.Id);
        return catalog.Security.May(role, NamedObject.Database(database.Id, name), Privileges.Connect)
            ? new DatabaseLogin(node.For(database), database, role, catalog)
            : throw AccessErrors.Denied($"permission denied for database \"{name}\"", "User does not have CONNECT privilege.");
    }

    /// <summary>Opens a session of the administrator in this process, or returns null if that needs I/O.</summary>
    public static SqlSession? TryOpenNow(SqlEngine node, string? name)
    {
        node.Client.Context.ThrowIfRejected();
        return node.Catalogs.FindCurrentOfCluster(node.Client.Context) is not { } cluster || IsClusterName(node, cluster, name) ? null
            : name is null && cluster.Databases.Settings.IsEmpty ? new SqlSession(node)
            : Find(node, cluster, name, Role.Administrator).Open();
    }

    /// <summary>Opens a session in this process, for the administrator if <paramref name="user"/> is null.</summary>
    public static async Task<SqlSession> OpenAsync(SqlEngine node, string? name, string? user, CancellationToken cancellationToken)
    {
        if (user is null && TryOpenNow(node, name) is { } session)
            return session;
        CatalogImage cluster;
        bool isCurrent = true;
        try
        {
            cluster = await node.Catalogs.Versions.ReadLatestAsync(node.Client, cancellationToken).ConfigureAwait(false);
        }
        catch (Exception error) when ((name ?? user) is null && error is ShardForgeException or ObjectDisposedException)
        {
            // Opening the default database does not fail. Its statements report the outage.
            (cluster, isCurrent) = (node.Catalogs.Versions.Last?.Item2 ?? CatalogImage.Empty, false);
        }

        Role role = user is null ? Role.Administrator
            : cluster.Security.Find(user) ?? throw new SqlException(SqlState.InvalidAuthorization, $"role \"{user}\" does not exist");
        SqlSession opened = (await FindAsync(node, cluster, name, role, cancellationToken).ConfigureAwait(false)).Open();
        opened.LacksStoredSettings = !isCurrent;
        return opened;
    }

    /// <summary>Gives a session that was opened during an outage the settings of its role and database, before its first command.</summary>
    public static async Task CatchUpAsync(SqlSession session, CancellationToken cancellationToken)
    {
        SqlEngine node = session.Engine;
        StoredSettings.Apply(session, await node.Catalogs.Versions.ReadLatestAsync(node.Client, cancellationToken).ConfigureAwait(false));
        session.Settings.UseAsDefaults();
        session.LacksStoredSettings = false;
    }

    /// <summary>Returns a closed session with the settings that the administrator gets in a version of a database's catalog.</summary>
    public static SqlSession SettingsIn(SqlEngine node, CatalogImage catalog)
    {
        DatabaseEntry database = catalog.Databases.Find(catalog.Database)!;
        using SqlSession session = new DatabaseLogin(node.For(database), database, Role.Administrator, catalog).Open();
        return session;
    }

    private SqlSession Open()
    {
        SqlSession session = new(Engine);
        session.Settings.LogIn(Role, int.Parse(SessionSettings.DefaultOf("max_connections"), CultureInfo.InvariantCulture));
        StoredSettings.Apply(session, Catalog);
        session.Settings.UseAsDefaults();

        // DROP DATABASE has to find the session, also before its first statement.
        if (!Database.Id.IsDefault)
        {
            session.Activity.Begin(Engine.Clients, query: "", Engine.Client.Context.TimeProvider.GetTimestamp(), session.Settings);
            session.Activity.End();
        }

        return session;
    }
}
