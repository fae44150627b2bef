using ShardForge.Sql.Catalog;

namespace ShardForge.Sql.Executor.Changes.ForeignKeys;

/// <summary>The foreign keys and deferrable constraints that a change to a table's rows must check.</summary>
internal sealed class TableForeignKeys
{
    public TableForeignKeys(CatalogImage catalog, Table table)
    {
        Outgoing = [.. table.ForeignKeys.Select(key =>
            new ForeignKeyLink(catalog, new Reference(table, key), catalog.GetTable(key.ReferencedTable)))];
        // The actions of a partitioned table's foreign key run on that table, and so cover the copies in its partitions.
        Incoming = [.. catalog.ReferencesTo(table.Id).Where(static reference => reference.Key.Parent == 0)
            .Select(reference => new ForeignKeyLink(catalog, reference, table))];
        Guarded = [.. Incoming.Select(link => link.Key.FindTarget(table)).Distinct()];
        Deferrable = [.. table.Indexes.Where(
            index => index.IsCheckedAfterwards && catalog.FindRules(table.Id)?.DisabledConstraints.Contains(index.Oid) != true)];
    }

    public ForeignKeyLink[] Outgoing { get; }

    public ForeignKeyLink[] Incoming { get; }

    /// <summary>The unique indexes that foreign keys reference.</summary>
    public TableIndex[] Guarded { get; }

    /// <summary>The deferrable unique and the exclusion constraints, which are checked at the same time as foreign keys.</summary>
    public TableIndex[] Deferrable { get; }

    /// <summary>Returns those constraints. A session without triggers checks only the ones that cannot be deferred.</summary>
    public TableIndex[] KeysToCheck(bool hasTriggers) =>
        hasTriggers ? Deferrable : Array.FindAll(Deferrable, static index => index.Timing == ConstraintTiming.Immediate);
}
