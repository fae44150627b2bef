using ShardForge.Sql.Catalog;
using ShardForge.Sql.Ddl.SchemaChanges;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Syntax.Tree;

namespace ShardForge.Sql.Ddl.Tables;

/// <summary>Takes a table's indexes one step from one version of ICU to another (<see cref="IndexCollations"/>).</summary>
/// <remarks>A step finds its indexes under the table's lock, so it does nothing if another node has taken it first.</remarks>
internal sealed class IcuReindex(DdlContext context)
{
    /// <summary>Returns the indexes that a step would change.</summary>
    public static TableIndex[] FindIndexes(Table table, IcuStep step) => [.. table.Indexes.Where(index => index.CollationVersion is not null
        && step switch
        {
            IcuStep.MakeNative => table.Storage.LayoutOf(index).HasOtherCollation,
            _ when table.IsPartitioned || index.IsPortable => false,

            // Without the primary key, a node cannot write to the table, whatever becomes of the other indexes.
            IcuStep.MakePortable => CanBePortable(table, index) && (IsShared(table.PrimaryKey) || CanBePortable(table, table.PrimaryKey)),
            _ => !index.IsSuspended && IsShared(table.PrimaryKey) && CanBeSuspended(table, index)
                && (step == IcuStep.SuspendAll || table.Storage.LayoutOf(index).Refusal is not null),
        })];

    /// <summary>Returns the first index that keeps this node from writing to a table, or null.</summary>
    public static TableIndex? FindRefusing(Table table) => table.IsPartitioned ? null
        : table.Indexes.FirstOrDefault(index => index.CollationVersion is not null && table.Storage.LayoutOf(index).Refusal is not null);

    public static bool CanBePortable(Table table, TableIndex index) =>
        index.Method is null && table.Storage.LayoutOf(index).CanHavePortableKeys;

    private static bool IsShared(TableIndex index) => index.CollationVersion is null || index.IsPortable;

    // Rows, the parents of a foreign key and deferred duplicates are only ever looked up by their keys.
    private static bool CanBeSuspended(Table table, TableIndex index) => !index.IsPrimary && !index.IsDeferrable
        && (!index.IsExclusion || table.Storage.LayoutOf(index).CanHavePortableKeys)
        && !table.Catalog!.ReferencesTo(table.Id).Any(reference => reference.Key.TryFindTarget(table)?.Id == index.Id);

    public async ValueTask RunAsync(Table table, IcuStep step)
    {
        if (FindIndexes(table, step) is not [_, ..] found)
            return;
        if (table.IsPartitioned)
        {
            // These have no entries, but later partitions copy them.
            new TableChange(context).Replace(
                table, With(index => index with { CollationVersion = table.Storage.LayoutOf(index).CollationVersion }));
            return;
        }

        context.BlocksWriters = step == IcuStep.MakeNative && FindRefusing(table) is not null;
        if (found[0].IsPrimary)
        {
            await RewriteAsync(table, step == IcuStep.MakePortable).ConfigureAwait(false);
            return;
        }

        if (step is IcuStep.MakeNative or IcuStep.MakePortable)
        {
            await new TableChange(context) { BuildsPortable = step == IcuStep.MakePortable }
                .RebuildAsync(table, With(static index => index with { StorageId = TableChange.NoRangeYet })).ConfigureAwait(false);
        }
        else
        {
            // The new range is empty, so no writer meets an entry that it cannot delete. The epoch fails those who planned before.
            Dictionary<int, long> ranges = [];
            foreach (TableIndex index in found)
                ranges[index.Id] = await context.Schema.Service.Ids.TakeForIndexAsync(context.Cancellation).ConfigureAwait(false);
            await context.Locks.KeepWritersOutAsync(table).ConfigureAwait(false);
            new TableChange(context).ReplaceWithNewEpoch(
                table, With(index => index with { StorageId = ranges[index.Id], CollationVersion = IndexCollations.Suspended }));
        }

        context.Store.DroppedKeys.AddRange(found.Select(table.Storage.PrefixOf));

        Table With(Func<TableIndex, TableIndex> change) =>
            table with { Indexes = [.. table.Indexes.Select(index => found.Contains(index) ? change(index) : index)] };
    }

    /// <summary>Stores the rows under new primary keys. Every index holds the primary key, so all of them are rebuilt too.</summary>
    /// <remarks>This counts as a move, so that an older snapshot fails instead of finding the table empty (R121).</remarks>
    public ValueTask<Table> RewriteAsync(Table table, bool isPortable) => new TableChange(context) { BuildsPortable = isPortable }
        .RebuildAsync(table, table with { MoveCount = table.MoveCount + 1 }, RowRewrite.Unchanged);
}
