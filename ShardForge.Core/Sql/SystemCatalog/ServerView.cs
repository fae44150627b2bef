using ShardForge.Sql.Catalog;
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

    /// <summary>As whom the session acts. Of a role that is gone by now, nothing is left but its name.</summary>
    public Role User
    {
        get => field ?? Catalog.Security.Find(Session.Settings.View.UserName)
            ?? new Role(uint.MaxValue, Session.Settings.View.UserName) { Attributes = RoleAttributes.None };
        init;
    }

    /// <summary>A role that a statement names, also by <c>current_user</c> and its kin.</summary>
    public Role GetRole(string name) => name is "current_user" or "current_role" ? User
        : Catalog.Security.Find(name == "session_user" ? Session.Settings.View.SessionUserName : name)
            ?? throw SecurityRunner.MissingRole(name);

    /// <summary>Of all nodes; null until the statement reads <c>pg_stat_activity</c>.</summary>
    public List<Session.Clients.ClientReport>? Clients { get; set; }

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
