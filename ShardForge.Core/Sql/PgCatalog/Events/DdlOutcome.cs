using ShardForge.Sql.Catalog;
using ShardForge.Sql.Ddl;
using ShardForge.Sql.Rows.CatalogStore;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.PgCatalog.Events;

/// <summary>A DDL statement that has run, with the catalog before and after it. Event triggers are told how the two differ.</summary>
internal sealed class DdlOutcome(Statement statement, DdlContext before, DdlContext after)
{
    public Statement Statement => statement;

    public DdlContext Before => before;

    public DdlContext After => after;

    /// <summary>The ids of the objects that the statement has created, changed or dropped.</summary>
    /// <remarks>A long statement also picks up the commits of other transactions, which are left out.</remarks>
    public IReadOnlyList<long> Changed { get; } =
    [
        .. CatalogDifference.OfKeys(before.Catalog.Contents.Rows, after.Catalog.Contents.Rows)
            .Where(key => after.Store.Transaction.Writes.Contains(after.Store.Place(key)))
            .Select(CatalogRows.FindObjectId).OfType<long>().Distinct().Order(),
    ];

    public IEnumerable<NamedObject> Created => Changed.Select(Oids.Of).Where(oid => NamedObject.Find(before.Catalog, oid) is null)
        .Select(oid => NamedObject.Find(after.Catalog, oid)).OfType<NamedObject>();
}
