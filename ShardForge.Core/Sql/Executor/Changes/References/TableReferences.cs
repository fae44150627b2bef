using ShardForge.Sql.Catalog;

namespace ShardForge.Sql.Executor.Changes.References;

/// <summary>The foreign keys and deferrable constraints that a change to a table's rows must check.</summary>
internal sealed class TableReferences
{
    public TableReferences(CatalogImage catalog, Table table)
    {
        Outgoing = [.. table.ForeignKeys.Select(key => new ReferenceLink(catalog, new Reference(table, key), catalog.GetTable(key.ReferencedTable)))];
        Incoming = [.. catalog.ReferencesTo(table.Id).Select(reference => new ReferenceLink(catalog, reference, table))];
        Guarded = [.. Incoming.Select(link => link.Key.FindTarget(table)).Distinct()];
        Deferrable = [.. table.Indexes.Where(static index => index.IsDeferrable)];
    }

    public ReferenceLink[] Outgoing { get; }

    public ReferenceLink[] Incoming { get; }

    /// <summary>The unique indexes that foreign keys reference.</summary>
    public TableIndex[] Guarded { get; }

    /// <summary>The deferrable unique constraints, which are checked at the same time as foreign keys.</summary>
    public TableIndex[] Deferrable { get; }
}
