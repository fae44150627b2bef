using ShardForge.Sql.Catalog;

namespace ShardForge.Sql.Execution.Changes.References;

/// <summary>The foreign keys that changes of a table's rows have to do with.</summary>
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

    /// <summary>Unique indexes whose values others refer to.</summary>
    public TableIndex[] Guarded { get; }

    /// <summary>Unique constraints that are checked when foreign keys are.</summary>
    public TableIndex[] Deferrable { get; }
}
