using ShardForge.Sql.Catalog;
using ShardForge.Sql.Ddl.SchemaChanges;
using ShardForge.Sql.Rows.Tables;

namespace ShardForge.Sql.Ddl.Tables;

/// <summary>Replaces a table's definition, with as much work on the existing rows as the change needs.</summary>
internal sealed class TableChange(DdlContext context)
{
    /// <summary>The storage id of an index that is to be built again, in a new key range.</summary>
    public const long NoRangeYet = -1;

    /// <summary>Whether the indexes that are built get keys without ICU where they can (<see cref="IndexCollations.Portable"/>).</summary>
    public bool BuildsPortable { get; init; }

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

    /// <summary>Applies another home or placement. It rewrites the table if its rows move, and otherwise the indexes that do.</summary>
    public async ValueTask<Table> RelocateAsync(Table old, Table table)
    {
        if (MovesRows(old, table))
            return await RebuildAsync(old, table with { MoveCount = old.MoveCount + 1 }, RowRewrite.Unchanged).ConfigureAwait(false);
        if (FindMovedIndexes(old, table) is not [_, ..] moved)
            return old.IsByParent == table.IsByParent ? Replace(old, table) : ReplaceWithNewEpoch(old, table);
        TableIndex[] indexes = [.. table.Indexes.Select(
            index => Array.Exists(moved, each => each.Id == index.Id) ? index with { StorageId = NoRangeYet } : index)];
        table = await RebuildAsync(old, table with { Indexes = indexes }).ConfigureAwait(false);
        context.Store.DroppedKeys.AddRange(moved.Select(old.Storage.PrefixOf));
        return table;
    }

    /// <summary>Whether <see cref="RelocateAsync"/> would have anything to do.</summary>
    public static bool IsRelocated(Table old, Table table) =>
        old.IsByParent != table.IsByParent || MovesRows(old, table) || FindMovedIndexes(old, table).Length > 0;

    private static bool MovesRows(Table old, Table table) => old.Home != table.Home || !HaveSameSlots(old.PrimaryKey, table.PrimaryKey);

    private static TableIndex[] FindMovedIndexes(Table old, Table table) =>
        [.. old.Indexes.Skip(1).Where(index => table.Indexes.Any(other => other.Id == index.Id && !HaveSameSlots(index, other)))];

    private static bool HaveSameSlots(TableIndex index, TableIndex other) => (index.Marks & IndexMarks.BesideParent)
        == (other.Marks & IndexMarks.BesideParent) && PlacingOf(index).SequenceEqual(PlacingOf(other));

    private static IEnumerable<int> PlacingOf(TableIndex index) =>
        index.PlacedBy.Count == 0 && (index.IsUnique || index.IsDeferrable) ? Enumerable.Range(0, index.Columns.Count) : index.PlacedBy;

    /// <summary>Checks all rows against a foreign key that the table already has.</summary>
    public ValueTask<Table> RevalidateAsync(Table table, ForeignKey key) =>
        RebuildAsync(table with { ForeignKeys = [.. table.ForeignKeys.Where(each => each.Id != key.Id)] }, table);

    /// <summary>Returns the foreign keys from or to some columns of a table.</summary>
    public Reference[] FindReferences(Table table, HashSet<int> columns) =>
    [
        .. table.ForeignKeys.Where(key => columns.Overlaps(key.Columns)).Select(key => new Reference(table, key))
            .Concat(context.Change.GetReferences(table.Id).Where(reference => columns.Overlaps(reference.Key.ReferencedColumns)))
            .DistinctBy(static reference => (reference.Table.Id, reference.Key.Id)),
    ];

    /// <summary>Validates foreign keys again after a rewrite has changed the values of a table, and returns its definition.</summary>
    /// <remarks>A key that references this tree of partitions is left to <c>PartitionAlteration</c>, because other partitions still have
    /// their old values.</remarks>
    public async ValueTask<Table> RevalidateAsync(Table table, Reference[] references)
    {
        Table[] above = [.. context.Catalog.LineOf(table).Where(static each => each.IsPartitioned)];
        foreach ((Table owner, ForeignKey key) in references)
        {
            if (key.IsValidated && !Array.Exists(above, each => each.Id == key.ReferencedTable))
                await RevalidateAsync(context.Change.GetCurrent(owner.Id), key).ConfigureAwait(false);
        }

        return context.Change.GetCurrent(table.Id);
    }

    // The rows of a partitioned table stay where its key has put them.
    private static Table WithCorrections(Table table, Func<TableIndex, bool> isFilled)
    {
        TableIndex[] indexes =
            [.. table.Indexes.Select(index => isFilled(index) && !index.IsPartitionKey ? IndexBuilder.WithCorrections(index) : index)];
        return indexes.SequenceEqual(table.Indexes) ? table : table with { Indexes = indexes };
    }

    private Table WithCollationVersions(Table table, Func<TableIndex, bool> isFilled)
    {
        return !table.Indexes.Any(IsOther) ? table : table with
        {
            Indexes = [.. table.Indexes.Select(index => IsOther(index) ? index with { CollationVersion = VersionOf(index) } : index)],
        };

        bool IsOther(TableIndex index) => isFilled(index) && VersionOf(index) != index.CollationVersion;

        string? VersionOf(TableIndex index) => BuildsPortable && IcuReindex.CanBePortable(table, index) ? IndexCollations.Portable
            : table.Storage.LayoutOf(index).CollationVersion;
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
