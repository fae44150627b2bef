using ShardForge.Sql.Catalog;
using ShardForge.Sql.Ddl.SchemaChanges;
using ShardForge.Sql.Rows.Tables;

namespace ShardForge.Sql.Ddl.Tables;

/// <summary>Replaces a table's definition, with as much work on the existing rows as the change needs.</summary>
internal sealed class TableChange(DdlContext context)
{
    /// <summary>
    /// Applies a catalog-only change, such as a rename, a new default or a drop. No row is read, and writers that still use the old
    /// definition do no harm.
    /// </summary>
    public Table Replace(Table old, Table table)
    {
        context.Change.Replace(old, table);
        return context.Change.GetCurrent(table.Id);
    }

    /// <summary>
    /// Applies a change that all writers must obey, such as a NOT VALID constraint, by starting a new epoch. Existing rows are not checked.
    /// </summary>
    public Table ReplaceWithNewEpoch(Table old, Table table) => Replace(old, table with { Epoch = context.Store.NextRowId() });

    /// <summary>
    /// Builds the new indexes and validates the new constraints. The rows are rewritten only if <paramref name="rewrite"/> is given.
    /// </summary>
    public async ValueTask<Table> RebuildAsync(Table old, Table table, RowRewrite? rewrite = null)
    {
        VirtualColumnRules.Require(table);
        foreach (TableIndex index in table.Indexes)
            IndexBuilder.Verify(table, index);
        table = WithCorrections(table, index => rewrite is not null || RowConversion.IsNew(old, index));
        table = WithDataVersions(table, index => rewrite is not null || RowConversion.IsNew(old, index));
        table = WithCollationVersions(table, index => rewrite is not null || RowConversion.IsNew(old, index));
        table = await new TableRebuild(context, old, table, rewrite).RunAsync().ConfigureAwait(false);
        if (rewrite is not null)
            context.Store.DroppedKeys.Add(old.Storage.TablePrefix);
        return context.OnlyValidates ? Replace(old, table) : ReplaceWithNewEpoch(old, table);
    }

    /// <summary>Checks all rows against a foreign key that the table already has.</summary>
    public ValueTask<Table> RevalidateAsync(Table table, ForeignKey key) =>
        RebuildAsync(table with { ForeignKeys = [.. table.ForeignKeys.Where(each => each.Id != key.Id)] }, table);

    // The rows of a partitioned table stay where its key has put them.
    private Table WithCorrections(Table table, Func<TableIndex, bool> isFilled)
    {
        IndexBuilder builder = new(context);
        TableIndex[] indexes =
            [.. table.Indexes.Select(index => isFilled(index) && !index.IsPartitionKey ? builder.WithCorrections(index) : index)];
        return indexes.SequenceEqual(table.Indexes) ? table : table with { Indexes = indexes };
    }

    private static Table WithCollationVersions(Table table, Func<TableIndex, bool> isFilled)
    {
        return !table.Indexes.Any(IsOther) ? table : table with
        {
            Indexes = [.. table.Indexes.Select(
                index => IsOther(index) ? index with { CollationVersion = table.Storage.LayoutOf(index).CollationVersion } : index)],
        };

        bool IsOther(TableIndex index) => isFilled(index) && table.Storage.LayoutOf(index).CollationVersion != index.CollationVersion;
    }

    /// <summary>Records the version of the Unicode and time zone data with which the indexes are built.</summary>
    private static Table WithDataVersions(Table table, Func<TableIndex, bool> isFilled)
    {
        return !table.Indexes.Any(IsOutdated) ? table : table with
        {
            Indexes = [.. table.Indexes.Select(
                index => IsOutdated(index) ? index with { DataVersion = table.Storage.LayoutOf(index).DataVersion } : index)],
        };

        bool IsOutdated(TableIndex index) => isFilled(index) && table.Storage.IsOutdated(index);
    }
}
