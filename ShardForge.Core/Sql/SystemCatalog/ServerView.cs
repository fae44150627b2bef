using ShardForge.Sql.Catalog;
using ShardForge.Sql.Language;
using ShardForge.Sql.Security;
using ShardForge.Sql.Session;
using ShardForge.Sql.Statistics;

namespace ShardForge.Sql.SystemCatalog;

/// <summary>What a statement is told when it asks the server about itself: the definitions as of its snapshot, and its session.</summary>
/// <remarks><code>
/// CatalogImage ─► CatalogObjects (what has an oid) ─► SystemRows (cells of pg_class and its kin) ─► SystemScanNode
///                               └─► ObjectNames ('users'::regclass)   └─► Functions (format_type, pg_get_indexdef)
/// </code></remarks>
internal sealed class ServerView(CatalogImage catalog, SqlSession session)
{
    public CatalogImage Catalog { get; } = catalog;

    public SqlSession Session { get; } = session;

    /// <summary>As whom the statement runs.</summary>
    public Role User
    {
        get => field ?? Catalog.Security.Current(Session.Settings.Identity.CurrentUser);
        init;
    }

    public Role SessionUser => Catalog.Security.Current(Session.Settings.Identity.SessionUser);

    /// <exception cref="Language.SqlException">42704: the role was dropped.</exception>
    public string NameOf(Role role) => Catalog.Security.Get(role.Oid).Name;

    /// <summary>A role that a statement names, also by <c>current_user</c> and its kin.</summary>
    public Role GetRole(string name) => name switch
    {
        "current_user" or "current_role" => Catalog.Security.Get(User.Oid),
        "session_user" => Catalog.Security.Get(SessionUser.Oid),
        _ => Catalog.Security.Find(name) ?? throw SecurityRunner.MissingRole(name),
    };

    /// <summary>Of all nodes; null until the statement reads <c>pg_stat_activity</c>.</summary>
    public List<Session.Clients.ClientReport>? Clients { get; set; }

    /// <summary>Null until the statement reads <c>pg_locks</c> or <c>pg_stat_activity</c>.</summary>
    public Session.Locks.WaitForGraph? Waits { get; set; }

    /// <summary>Null until the statement reads <c>pg_database</c>.</summary>
    public bool? IsDatabaseDropped { get; set; }

    /// <summary>By table id; null: no statement has asked yet.</summary>
    public Dictionary<long, TableStatistics?>? Statistics { get; set; }

    /// <summary>By sequence id, of those that were used and that the user may read; null until the statement reads
    /// <c>pg_sequences</c>.</summary>
    public Dictionary<long, long>? LastValues { get; set; }

    public CatalogObjects Objects => Catalog.Objects;

    public ObjectNames Names => new(Objects);
}
