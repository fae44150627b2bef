using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows.Partitions;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Planner.Printing;

/// <summary>Formats partition keys, bounds and constraints as PostgreSQL does.</summary>
internal static class PartitionText
{
    public static string OfKey(Table table, EvaluationContext context, Func<IndexColumn, string> collationOf) =>
        $"{table.Strategy.ToString().ToUpperInvariant()} ("
        + string.Join(", ", table.GetPartitionKey().Columns.Select(part => (part.Expression is { } text
            ? StoredExpression.WriteIndexKey(table, text, isPretty: false, context) : NameOf(table, part)) + collationOf(part))) + ")";

    public static string OfBound(CatalogImage catalog, Table partition, EvaluationContext context)
    {
        PartitionMap map = PartitionMap.Of(catalog, partition.Parent);
        string[] values = [.. map.Decode(partition.Bound).Select((each, i) => Write(each, map.TypeOfBound(i), context))];
        return values.Length == 0 ? "DEFAULT" : "FOR VALUES " + map.Parent.Strategy switch
        {
            PartitionStrategy.Hash => $"WITH (modulus {values[0].Trim('\'')}, remainder {values[1].Trim('\'')})",
            PartitionStrategy.List => $"IN ({string.Join(", ", values)})",
            _ => $"FROM ({string.Join(", ", values[..map.Types.Length])}) TO ({string.Join(", ", values[map.Types.Length..])})",
        };
    }

    /// <summary>Returns the condition that the bounds of a partition and its ancestors put on its rows, or null if there is none.</summary>
    public static string? OfConstraint(CatalogImage catalog, Table partition, EvaluationContext context)
    {
        string[] parts = [.. catalog.LineOf(partition).Where(static each => each.Parent != 0).Reverse()
            .SelectMany(each => new Level(PartitionMap.Of(catalog, each.Parent), context).ConditionsOf(each))];
        return parts.Length == 0 ? null : Join(" AND ", parts);
    }

    private static string NameOf(Table table, IndexColumn part) =>
        Identifiers.Quote(table.Columns[table.IndexOfColumn(part.ColumnId)].Name);

    private static string Join(string word, IReadOnlyList<string> parts) => parts is [var only] ? only : $"({string.Join(word, parts)})";

    public static string Write(BoundValue bound, SqlType type, EvaluationContext context)
    {
        if (bound.Value.IsNull)
            return bound.Infinity switch { < 0 => "MINVALUE", > 0 => "MAXVALUE", _ => "NULL" };
        string text = type.Format.Format(bound.Value, context);
        return type == SqlTypes.Boolean ? bound.Value.Boolean ? "true" : "false"
            : (type == SqlTypes.Int4 || (type == SqlTypes.Numeric && text.Contains('.', StringComparison.Ordinal))) && text[0] != '-' ? text
            : $"'{text.Replace("'", "''", StringComparison.Ordinal)}'";
    }

    private sealed class Level(PartitionMap map, EvaluationContext context)
    {
        private readonly string[] _keys = [.. map.Parent.GetPartitionKey().Columns.Select(part => part.Expression is { } text
            ? StoredExpression.WriteOfIndex(map.Parent, text, isPretty: false, context) : NameOf(map.Parent, part))];

        private IEnumerable<string> NotNull => _keys.Select(static key => $"({key} IS NOT NULL)");

        public IEnumerable<string> ConditionsOf(Table partition)
        {
            BoundValue[] bound = map.Decode(partition.Bound);
            if (map.Parent.Strategy == PartitionStrategy.Hash)
            {
                (long modulus, long remainder) = PartitionMap.HashOf(bound);
                return [$"satisfies_hash_partition('{Oids.Of(map.Parent.Id)}'::oid, {modulus}, {remainder}, {string.Join(", ", _keys)})"];
            }

            bool isList = map.Parent.Strategy == PartitionStrategy.List;
            if (bound.Length > 0)
                return isList ? OfList(bound) : [.. NotNull, .. OfRange(bound)];
            if (map.Bounds.Count == 0)
                return [];
            string[] others = isList
                ? OfList([.. map.Bounds.SelectMany(static each => each)
                    .OrderBy(static each => each.Value.IsNull ? each with { Infinity = 1 } : each,
                    Comparer<BoundValue>.Create((left, right) => map.Compare([left], [right])))])
                : [.. NotNull, Join(" OR ", [.. map.Bounds.Select(each => OfRange(each) is [_, ..] own ? Join(" AND ", own) : "true")])];
            return [$"(NOT {Join(" AND ", others)})"];
        }

        private string Literal(BoundValue value, int position) => Write(value, map.Types[position], context) is var text && text[0] == '\''
            ? $"{text}::{(map.Types[position] == SqlTypes.Char ? "bpchar" : map.Types[position].NameIn(context))}" : text;

        private string Test(int position, string symbol, BoundValue value) => $"({_keys[position]} {symbol} {Literal(value, position)})";

        private string[] OfList(BoundValue[] list)
        {
            BoundValue[] values = Array.FindAll(list, static each => !each.Value.IsNull);
            string[] test = values.Length == 0 ? []
                : values.Length == 1 || map.Types[0].IsArray ? [Join(" OR ", Array.ConvertAll(values, each => Test(0, "=", each)))]
                : [$"({_keys[0]} = ANY (ARRAY[{string.Join(", ", values.Select(each => Literal(each, 0)))}]))"];
            return values.Length == list.Length ? [.. NotNull, .. test] : [Join(" OR ", [$"({_keys[0]} IS NULL)", .. test])];
        }

        private List<string> OfRange(BoundValue[] bound)
        {
            (BoundValue[] lower, BoundValue[] upper) = (bound[.._keys.Length], bound[_keys.Length..]);
            List<string> parts = [];
            int first = 0;
            for (; lower[first].Infinity == 0 && upper[first].Infinity == 0
                && map.Types[first].Format.Compare(lower[first].Value, upper[first].Value) == 0; first++)
            {
                parts.Add(Test(first, "=", lower[first]));
            }

            foreach ((BoundValue[] side, bool isLower) in (ReadOnlySpan<(BoundValue[], bool)>)[(lower, true), (upper, false)])
            {
                List<string> arms = [], equal = [];
                for (int i = first; i < side.Length && side[i].Infinity == 0; i++)
                {
                    int next = i + 1 < side.Length ? side[i + 1].Infinity : -1;
                    arms.Add(Join(" AND ", [.. equal, Test(i, isLower ? next < 0 ? ">=" : ">" : next > 0 ? "<=" : "<", side[i])]));
                    equal.Add(Test(i, "=", side[i]));
                }

                if (arms.Count > 0)
                    parts.Add(Join(" OR ", arms));
            }

            return parts;
        }
    }
}
