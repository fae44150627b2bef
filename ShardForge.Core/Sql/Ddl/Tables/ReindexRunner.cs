using ShardForge.Sql.Binder;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Ddl.Partitions;
using ShardForge.Sql.Ddl.SchemaChanges;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Ddl.Tables;

/// <summary>
/// Runs REINDEX, which rebuilds indexes into new key ranges. The primary key stores the rows themselves, and is skipped unless it was
/// built with another version of ICU.
/// </summary>
internal sealed class ReindexRunner(DdlContext context)
{
    public async ValueTask RunAsync(Reindex reindex)
    {
        Table[] named = [.. FindTables(reindex)];
        if (reindex.Icu is { } step)
        {
            await new IcuReindex(context).RunAsync(context.Change.GetCurrent(named[0].Id), step).ConfigureAwait(false);
            context.Change.Finish();
            return;
        }

        HashSet<long> wanted = reindex.Kind != ObjectKind.Index ? [] : [.. PartitionRunner
            .TreeOf(context.Catalog, named[0], named[0].Indexes.First(index => index.Name == reindex.Name!.Name))
                .Select(static each => each.Index.Oid)];
        foreach (Table found in named.SelectMany(context.Catalog.TreeOf).DistinctBy(static table => table.Id))
        {
            Table table = context.Change.GetCurrent(found.Id);
            if (table.IsPartitioned)
            {
                // Later partitions copy these indexes.
                TableIndex[] copied = [.. table.Indexes.Select(
                    index => IsWanted(index) && !index.IsPartitionKey && !reindex.RewritesRows ? WithSettings(table, index) : index)];
                if (copied.Zip(table.Indexes).Any(static each => each.First.Settings != each.Second.Settings))
                    new TableChange(context).Replace(table, table with { Indexes = copied });
                continue;
            }

            if (reindex.RewritesRows)
            {
                // This counts as a move, so that an older snapshot fails instead of finding the table empty (R121).
                Table moved = IndexReadiness.AfterCopy(table) with { MoveCount = table.MoveCount + 1 };
                await new TableChange(context).RebuildAsync(table, moved, RowRewrite.Unchanged).ConfigureAwait(false);
                continue;
            }

            if (table.Indexes.Any(index => IsWanted(index) && IndexReadiness.IsCleared(index)))
                table = new TableChange(context).Replace(table, IndexReadiness.With(table, IsWanted, isReady: true));
            if (table.Storage.LayoutOf(table.PrimaryKey).HasOtherCollation)
            {
                await new IcuReindex(context).RewriteAsync(table, isPortable: false).ConfigureAwait(false);
                continue;
            }

            TableIndex[] old = [.. table.Indexes.Skip(1).Where(IsWanted)];
            if (old.Length == 0)
                continue;
            TableIndex[] indexes = [.. table.Indexes.Select(
                index => old.Contains(index)
                    ? IndexBuilder.WithDigests(WithSettings(table, index)) with { StorageId = TableChange.NoRangeYet } : index)];
            await new TableChange(context).RebuildAsync(table, table with { Indexes = indexes }).ConfigureAwait(false);
            context.Store.DroppedKeys.AddRange(old.Select(table.Storage.PrefixOf));
        }

        context.Change.Finish();

        bool IsWanted(TableIndex index) => reindex.Kind != ObjectKind.Index || wanted.Contains(index.Oid);

        // An administrator who reindexes a whole table does not mean to give the application's indexes another time zone.
        // Nor do the defaults say anything about the application. Recording them would make its writes fail if it has other values.
        TableIndex WithSettings(Table table, TableIndex index) => reindex.Kind == ObjectKind.Index || (index.Settings is null
            && !IndexSettings.AreSame(table.Storage.LayoutOf(index).Dependence, context.Evaluation, EvaluationContext.Default))
            ? new IndexBuilder(context).WithSettings(table, index) : index;
    }

    private IEnumerable<Table> FindTables(Reindex reindex) => reindex.Kind switch
    {
        ObjectKind.Table => [context.CreatePlan().GetTable(reindex.Name!)],
        ObjectKind.Index => [new RenameRunner(context).FindIndexOwner(reindex.Name!) ?? throw BindContext.MissingRelation(reindex.Name!)],
        ObjectKind.Schema when context.Catalog.HasSchema(reindex.Name!.Name) =>
            context.Catalog.TablesIn(reindex.Name.Name),
        ObjectKind.Schema => throw new SqlException(SqlState.UndefinedSchema, $"schema \"{reindex.Name!.Name}\" does not exist"),
        _ when reindex.Name is null || reindex.Name.Name == context.Evaluation.DatabaseName => context.Catalog.Tables,
        _ => throw new SqlException(SqlState.FeatureNotSupported, "can only reindex the currently open database"),
    };
}
