using ShardForge.Sql.Catalog;
using ShardForge.Sql.Language;
using ShardForge.Sql.Security;
using ShardForge.Sql.Session;
using ShardForge.Sql.Statistics;

namespace ShardForge.Sql.SystemCatalog;

/// <summary>A statement's view of the server, for system relations and functions: its catalog version and its session.</summary>
/// <remarks><code>
/// CatalogImage ─► CatalogObjects (objects by oid) ─► SystemRows (cells of pg_class and others) ─► SystemScanNode
///                               └─► ObjectNames ('users'::regclass)   └─► Functions (format_type, pg_get_indexdef)
/// </code></remarks>
internal sealed class ServerView(CatalogImage catalog, SqlSession session)
{
    public CatalogImage Catalog { get; } = catalog;

    public SqlSession Session { get; } = session;

    /// <summary>The role that the statement runs as.</summary>
    public Role User
    {
        get => field ?? Catalog.Security.Current(Session.Settings.Identity.CurrentUser);
        init;
    }

    public Role SessionUser => Catalog.Security.Current(Session.Settings.Identity.SessionUser);

    /// <exception cref="Language.SqlException">42704: the role was dropped.</exception>
    public string NameOf(Role role) => Catalog.Security.Get(role.Oid).Name;

    /// <summary>Resolves a role name, including <c>current_user</c>, <c>current_role</c> and <c>session_user</c>.</summary>
    public Role GetRole(string name) => name switch
    {
        "current_user" or "current_role" => Catalog.Security.Get(User.Oid),
        "session_user" => Catalog.Security.Get(SessionUser.Oid),
        _ => Catalog.Security.Find(name) ?? throw SecurityRunner.MissingRole(name),
    };

    /// <summary>The clients of all nodes, or null until the statement reads <c>pg_stat_activity</c>.</summary>
    public List<Session.Clients.ClientReport>? Clients { get; set; }

    /// <summary>The cluster's wait-for graph, or null until the statement reads <c>pg_locks</c> or <c>pg_stat_activity</c>.</summary>
    public Session.Locks.WaitForGraph? Waits { get; set; }

    /// <summary>Whether the database was dropped, or null until the statement reads <c>pg_database</c>.</summary>
    public bool? IsDatabaseDropped { get; set; }

    /// <summary>The statistics by table id, or null until the statement needs them.</summary>
    public Dictionary<long, TableStatistics?>? Statistics { get; set; }

    /// <summary>
    /// The last value of each used sequence that the user may read, by id, or null until the statement reads <c>pg_sequences</c>.
    /// </summary>
    public Dictionary<long, long>? LastValues { get; set; }

    public CatalogObjects Objects => Catalog.Objects;

    public ObjectNames Names => new(Objects);
}
