using ShardForge.Sql.Catalog;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Rows.Partitions;

/// <summary>Computes the partition key of <see cref="Map"/> from the rows of any table of the same tree.</summary>
internal sealed class PartitionKeyReader
{
    private readonly (int Ordinal, RowExpression? Expression)[] _parts;

    public PartitionKeyReader(CatalogImage catalog, long parent, Table ofRows)
    {
        Map = PartitionMap.Of(catalog, parent);
        TableIndex key = Map.Parent.GetPartitionKey();
        _parts = [.. key.Columns.Select(part => part.Expression is { } text
            ? (-1, RowExpression.Bind(ofRows, text, isCondition: false, IndexSettings.ToContext(key.Settings)))
            : (Map.Parent.Columns[Map.Parent.IndexOfColumn(part.ColumnId)].OrdinalIn(ofRows), (RowExpression?)null))];
    }

    public PartitionMap Map { get; }

    /// <summary>See <see cref="PartitionMap.Find"/>.</summary>
    public int Find(SqlValue[] row) => _parts is [( >= 0 and int only, _)] ? Map.Find(row.AsSpan(only, 1)) : Map.Find(KeyOf(row));

    public SqlException Missing(SqlValue[] row, EvaluationContext context)
    {
        Table table = Map.Parent;
        IEnumerable<string> names = table.GetPartitionKey().Columns.Select((part, i) =>
            _parts[i].Expression?.Print(context) ?? Identifiers.Quote(table.Columns[table.IndexOfColumn(part.ColumnId)].Name));
        IEnumerable<string> values = KeyOf(row).Select((value, i) => value.IsNull ? "null" : Map.Types[i].Format.Format(value, context));
        return new SqlException(SqlState.CheckViolation, $"no partition of relation \"{table.Name}\" found for row")
        {
            Detail = $"Partition key of the failing row contains ({string.Join(", ", names)}) = ({string.Join(", ", values)}).",
            SchemaName = table.Schema,
            TableName = table.Name,
        };
    }

    private SqlValue[] KeyOf(SqlValue[] row) => Array.ConvertAll(_parts, part => part.Expression?.Evaluate(row) ?? row[part.Ordinal]);
}

/// <summary>Finds the leaf partition for a row of a partitioned table (tuple routing). Immutable.</summary>
internal sealed class PartitionRouter
{
    private readonly long _root;
    private readonly Dictionary<long, PartitionKeyReader> _levels;

    private PartitionRouter(CatalogImage catalog, Table root) => (_root, _levels) = (root.Id, catalog.TreeOf(root)
        .Where(static each => each.IsPartitioned)
            .ToDictionary(static each => each.Id, each => new PartitionKeyReader(catalog, each.Id, root)));

    public static PartitionRouter Of(CatalogImage catalog, Table root) => (PartitionRouter)catalog.GetDerived(
        (typeof(PartitionRouter), root.Id), static (_, each) => new PartitionRouter(each.Catalog, each.Root),
        (Catalog: catalog, Root: catalog.GetTable(root.Id)));

    /// <summary>Returns the leaf for a row, or the partitioned table that has no partition for it.</summary>
    public Table Descend(SqlValue[] row)
    {
        for (PartitionKeyReader level = _levels[_root]; ;)
        {
            if (level.Find(row) is not (>= 0 and int at))
                return level.Map.Parent;
            if (!level.Map.Partitions[at].IsPartitioned)
                return level.Map.Partitions[at];
            level = _levels[level.Map.Partitions[at].Id];
        }
    }

    /// <exception cref="SqlException">23514: there is no partition for the row.</exception>
    public Table Route(SqlValue[] row, EvaluationContext context) =>
        Descend(row) is var table && table.IsPartitioned ? throw _levels[table.Id].Missing(row, context) : table;
}

/// <summary>The condition that the bounds of a partition and of its ancestors put on its rows. Immutable.</summary>
internal sealed class PartitionConstraint
{
    private readonly (PartitionKeyReader Key, long Partition)[] _levels;

    private PartitionConstraint(CatalogImage catalog, Table table) => _levels = [.. catalog.LineOf(table)
        .Where(static each => each.Parent != 0).Select(each => (new PartitionKeyReader(catalog, each.Parent, table), each.Id))];

    public static PartitionConstraint Of(CatalogImage catalog, Table table) => (PartitionConstraint)catalog.GetDerived(
        (typeof(PartitionConstraint), table.Id), static (_, each) => new PartitionConstraint(each.Catalog, each.Table),
        (Catalog: catalog, Table: table));

    public bool Holds(SqlValue[] row)
    {
        foreach ((PartitionKeyReader key, long partition) in _levels)
        {
            if (key.Find(row) is not (>= 0 and int at) || key.Map.Partitions[at].Id != partition)
                return false;
        }

        return true;
    }
}
