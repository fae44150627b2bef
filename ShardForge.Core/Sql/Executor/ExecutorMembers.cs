using ShardForge.Sql.Binder.Subqueries;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Executor.Changes.ForeignKeys;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Executor;

/// <summary>
/// Extension members that give the executor typed access to its own objects. The earlier stages store those objects behind interfaces,
/// because they may not refer to the executor's types.
/// </summary>
internal static class ExecutorMembers
{
    extension(IBoundQuery query)
    {
        public PlanNode Node => ((IRunnableQuery)query).Node;
    }

    extension(TransactionStore store)
    {
        /// <summary>The checks of foreign keys and deferrable constraints that wait for the commit.</summary>
        public DeferredConstraints Deferred => (DeferredConstraints)(store.DeferredChecks ??= new DeferredConstraints());
    }

    /// <summary>Returns the foreign keys from and to a table. They are worked out once for each version of the catalog.</summary>
    public static TableForeignKeys GetReferences(this CatalogImage catalog, Table table) => (TableForeignKeys)catalog.GetDerivedOfTable(
        table.Id, static (_, pair) => new TableForeignKeys(pair.Catalog, pair.Catalog.GetOwnCopy(pair.Table)),
        (Catalog: catalog, Table: table));

    public static IAsyncEnumerable<List<SqlValue[]>> ToBatches(this List<SqlValue[]> rows) => new ReadyRows(rows);
}
