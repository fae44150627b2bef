using ShardForge.Sql.Catalog;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;

namespace ShardForge.Sql.Ddl.Tables;

/// <summary>The storage parameters (<c>WITH (...)</c>) of a table or index, and the placement of its keys on shards.</summary>
/// <remarks>
/// PostgreSQL's own parameters tune pages and vacuuming, and have no effect here. They are stored so that a dump shows them.
/// </remarks>
internal static class StorageOptions
{
    public const string PlacedBy = "placed_by";

    public static List<string> Read(IEnumerable<OptionItem> options, string? method = null) => IndexMethods.IsOther(method)
        ? IndexMethods.ReadOptions(method!, options) : [.. options
        .Where(static option => option is not { Name: "oids", Value: "false" or "off" }).Select(static option =>
        option.Name is PlacedBy or "fillfactor" or "deduplicate_items" or "toast_tuple_target" or "parallel_workers" or "vacuum_truncate"
            or "vacuum_index_cleanup" or "user_catalog_table" or "log_autovacuum_min_duration" or "vacuum_max_eager_freeze_failure_rate"
        || option.Name.StartsWith("autovacuum_", StringComparison.Ordinal) || option.Name.StartsWith("toast.", StringComparison.Ordinal)
            ? $"{option.Name}={option.Value ?? "true"}"
            : throw new SqlException(SqlState.InvalidParameterValue, $"unrecognized parameter \"{option.Name}\""))];

    public static List<string> Change(IReadOnlyList<string> options, SetOptions set, string? method = null) =>
    [
        .. options.Where(old => !set.Options.Any(option => old.StartsWith(option.Name + "=", StringComparison.Ordinal))),
        .. Read(set.Options.Where(static option => option.Value is not null), method),
    ];

    /// <summary>Returns the options, unless they change <c>placed_by</c>, which only a table that has rows of its own allows.</summary>
    public static SetOptions RefusePlacement(SetOptions set) => set.Options.Any(static option => option.Name == PlacedBy)
        ? throw SqlException.NotSupported($"A change of {PlacedBy} of an index or a partitioned table", set.Position) : set;

    public static List<string> RenameColumn(IReadOnlyList<string> options, string column, string newName) =>
    [
        .. options.Select(option => NamesOf([option]) is { } names
            ? $"{PlacedBy}={string.Join(", ", names.Select(name => Identifiers.Quote(name == column ? newName : name)))}" : option),
    ];

    /// <summary>
    /// Chooses the columns that decide the slots of a table's rows and index entries.
    /// For a table that has rows, <see cref="TableChange.RelocateAsync"/> follows.
    /// </summary>
    public static Table Place(Table table, Func<long, Table> getTable)
    {
        TableIndex key = table.PrimaryKey;
        key = key with { PlacedBy = FindNamed(table, key, [.. table.Options, .. key.Options]) ?? FindParent(table, getTable) };
        Table placed = table with { Indexes = [key, .. table.Indexes.Skip(1).Select(index => Place(table, key, index, parent: []))] };
        if (!table.IsByParent || table.IsPartitioned || key.PlacedBy.Count > 0)
            return placed;
        int[] parent = ParentChoice.Choose(placed, getTable);
        return table with { Indexes = [key, .. table.Indexes.Skip(1).Select(index => Place(table, key, index, parent))] };
    }

    /// <summary>
    /// Chooses an index's placement. A unique index that starts with the table's placement columns is co-located with the rows, and any
    /// index that starts with the foreign key to the table's parent with that parent.
    /// </summary>
    public static TableIndex Place(Table table, TableIndex index) =>
        Place(table, table.PrimaryKey, index, table.FindParentIndex()?.GetPlacingColumns() ?? []);

    /// <summary>Whether an index has the option <c>placed_by</c>.</summary>
    public static bool IsNamed(TableIndex index) => NamesOf(index.Options) is not null;

    public static bool IsPlacement(string option) => option.StartsWith(PlacedBy + "=", StringComparison.Ordinal);

    private static TableIndex Place(Table table, TableIndex key, TableIndex index, int[] parent)
    {
        int[]? named = FindNamed(table, index, index.Options);
        if (index is { Method: null, IsHash: false, IsCheckedAfterwards: false, IsPartitionKey: false }
            && FindLeading(index, parent) is [_, ..] leading && named?.SequenceEqual(leading) != false)
        {
            return index with { PlacedBy = leading, Marks = index.Marks | IndexMarks.BesideParent };
        }

        int[] withRows = index.IsUnique || index.IsDeferrable ? FindLeading(index, key.GetPlacingColumns()) : [];
        return index with { PlacedBy = named ?? (index.IsHash ? [0] : withRows), Marks = index.Marks & ~IndexMarks.BesideParent };
    }

    /// <summary>
    /// If the primary key starts with a foreign key, returns the key positions that co-locate each row with its parent row.
    /// </summary>
    private static int[] FindParent(Table table, Func<long, Table> getTable) => table.ForeignKeys
        .Where(key => key.ReferencedTable != table.Id)
        .Select(key => FindLeading(table.PrimaryKey, key.MapPlacingColumns(getTable(key.ReferencedTable)) ?? []))
        .FirstOrDefault(static positions => positions.Length > 0, []);

    /// <returns>The positions of the columns in the index, or an empty array if the index does not start with them.</returns>
    private static int[] FindLeading(TableIndex index, int[] columns)
    {
        List<int> leading = [.. index.Columns.Take(columns.Length).Select(static column => column.ColumnId)];
        return Array.TrueForAll(columns, leading.Contains) ? Array.ConvertAll(columns, leading.IndexOf) : [];
    }

    /// <returns>The index positions of the <c>placed_by</c> columns, or null if the option is absent or the key is hidden.</returns>
    private static int[]? FindNamed(Table table, TableIndex index, IReadOnlyList<string> options)
    {
        List<int> ids = [.. index.Columns.Select(static column => column.ColumnId)];
        if (NamesOf(options) is not { } names)
            return null;
        int[] positions = Array.ConvertAll(names, name => table.FindColumn(name) is >= 0 and int ordinal
            ? ids.IndexOf(table.Columns[ordinal].Id)
            : throw new SqlException(SqlState.UndefinedColumn, $"column \"{name}\" named in {PlacedBy} does not exist"));
        return index.IsHidden ? null : !positions.Contains(-1) ? positions : throw new SqlException(
            SqlState.InvalidParameterValue, $"{PlacedBy} must name key columns of \"{index.Name}\"");
    }

    private static string[]? NamesOf(IReadOnlyList<string> options) =>
        options.LastOrDefault(IsPlacement) is not { } list ? null
        : [.. list[(PlacedBy.Length + 1)..].Split(',').Select(static name => SqlParser.ParseExpression(name) is ColumnReference column
            ? column.Name : throw new SqlException(SqlState.InvalidParameterValue, $"{PlacedBy} must be a list of columns"))];
}
