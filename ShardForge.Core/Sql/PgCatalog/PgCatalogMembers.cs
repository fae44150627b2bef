using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Sessions;

namespace ShardForge.Sql.PgCatalog;

/// <summary>Attaches the rows of the system views to the catalog's objects.</summary>
/// <remarks><code>
/// CatalogImage ─► CatalogObjects (all that has an OID) ─► SystemRows (the rows of pg_class and others) ─► SystemScanNode
///                        └─► ObjectNames ('users'::regclass)      └─► Functions (format_type, pg_get_indexdef)
/// </code></remarks>
internal static class PgCatalogMembers
{
    private static readonly Lazy<Dictionary<SystemRelation, SystemRows>> s_rows =
        new(static () => SystemRelation.All.ToDictionary(static relation => relation, SystemRows.For));

    extension(SystemRelation relation)
    {
        public SystemRows Rows => s_rows.Value[relation];
    }

    extension(ServerView server)
    {
        public IPgCatalogSession OwnSession => server.SessionAs<IPgCatalogSession>();

        public LoadedState Loaded => (LoadedState)(server.LoadedState ??= new LoadedState());

        public ObjectNames Names => new(server.Objects);

        /// <summary>Returns a relation's rows. Rows that depend only on the catalog are built once for each of its versions.</summary>
        public SystemTable GetTable(SystemRelation relation) => !relation.Rows.IsCached ? new SystemTable(relation)
            : (SystemTable)server.Catalog.GetDerived(relation, static (_, system) => new SystemTable(system), relation);
    }
}
