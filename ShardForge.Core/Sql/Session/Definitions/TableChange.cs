using ShardForge.Metadata;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Session.SchemaChanges;
using ShardForge.Transactions;

namespace ShardForge.Sql.Session.Definitions;

/// <summary>Gives a table a new definition.</summary>
internal sealed class TableChange(DefinitionContext context)
{
    /// <summary>Names, defaults and what goes: no row has to be looked at, and who still writes by the old definition does no
    /// harm.</summary>
    public Table Replace(Table old, Table table)
    {
        context.Change.Replace(old, table);
        return context.Change.GetCurrent(table.Id);
    }

    /// <summary>A rule for new rows: those that are there stay unchecked, and every writer has to know it.</summary>
    public Table Announce(Table old, Table table) => Replace(old, table with { Epoch = context.Store.NextRowId() });

    /// <summary>Fills the new indexes and checks the new rules. <paramref name="rewrite"/>: null: rows stay as they are stored.</summary>
    public async ValueTask<Table> RebuildAsync(Table old, Table table, RowRewrite? rewrite = null)
    {
        foreach (TableIndex index in table.Indexes)
            IndexBuilder.Verify(table, index);
        table = await WithDataVersionsAsync(table, index => rewrite is not null || RowConversion.IsNew(old, index)).ConfigureAwait(false);
        table = await new TableRebuild(context, old, table, rewrite).RunAsync().ConfigureAwait(false);
        if (rewrite is not null)
            context.Store.DroppedKeys.Add(old.Storage.TablePrefix);
        return context.OnlyValidates ? Replace(old, table) : Announce(old, table);
    }

    /// <summary>Records which Unicode and time zone data fill the indexes. While an older node may still write entries with the data of
    /// its host, nothing is recorded, and <see cref="OutdatedIndexes"/> rebuilds them after the upgrade.</summary>
    private async ValueTask<Table> WithDataVersionsAsync(Table table, Func<TableIndex, bool> isFilled)
    {
        ClusterFeatures features = context.Schema.Service.Client.Context.Features;
        if (!table.Indexes.Any(IsOutdated) || !features.AreKnown(FeatureLevels.Locks))
            return table;
        await features.RequireAsync(FeatureLevels.Locks, context.Cancellation).ConfigureAwait(false);
        return table with
        {
            Indexes = [.. table.Indexes.Select(
                index => IsOutdated(index) ? index with { DataVersion = table.Storage.LayoutOf(index).DataVersion } : index)],
        };

        bool IsOutdated(TableIndex index) => isFilled(index) && table.Storage.IsOutdated(index);
    }
}
