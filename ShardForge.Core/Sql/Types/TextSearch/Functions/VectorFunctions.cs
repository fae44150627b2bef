using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types.Functions;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.Types.TextSearch.Functions;

/// <summary>The functions and operators that take a <c>tsvector</c> apart or combine it with another.</summary>
internal static class VectorFunctions
{
    public static void AddTo(FunctionCatalog table)
    {
        ComparisonFunctions.AddWithFunctions(table, SqlTypes.TsVector);
        table.AddWithOperator("||", "tsvector_concat(tsvector, tsvector) tsvector",
            static (arguments, _) => Concat(new(arguments[0].Bytes), new(arguments[1].Bytes)));
        table.Add("length(tsvector) int4", static (arguments, _) => Cell.Number(new TsVector(arguments[0].Bytes).Count));
        table.Add("strip(tsvector) tsvector", static (arguments, _) => Copy(new(arguments[0].Bytes), skipped: [], keepsPositions: false));
        table.Add("ts_delete(tsvector, text) tsvector",
            static (arguments, _) => Copy(new(arguments[0].Bytes), IndexesOf(arguments[0], [arguments[1]]), keepsPositions: true));
        table.Add("ts_delete(tsvector, text[]) tsvector", static (arguments, _) =>
            Copy(new(arguments[0].Bytes), IndexesOf(arguments[0], arguments[1].Array.Elements), keepsPositions: true));
        table.Add("setweight(tsvector, char, text[]?) tsvector", static (arguments, _) => SetWeight(new(arguments[0].Bytes),
            WeightOf(arguments[1]), arguments.Length > 2 ? IndexesOf(arguments[0], arguments[2].Array.Elements) : null));
        table.Add("ts_filter(tsvector, char[]) tsvector", static (arguments, _) => Filter(new(arguments[0].Bytes),
            arguments[1].Array.Elements.Aggregate(0, static (all, each) => all | (1 << WeightOf(NotNull(each, "weight"))))));
        table.Add("tsvector_to_array(tsvector) text[]",
            static (arguments, _) => Cell.Array(SqlTypes.Text, Unnest(arguments[0]).Select(static row => row[0])));
        table.Add("array_to_tsvector(text[]) tsvector", static (arguments, _) => FromArray(arguments[0].Array));
        table.AddRows("unnest(tsvector) record", static _ => static (arguments, _) => Unnest(arguments[0]),
            ("lexeme", SqlTypes.Text), ("positions", SqlTypes.Int2.Array), ("weights", SqlTypes.Text.Array));
    }

    private static int WeightOf(SqlValue letter) => letter.Text is [var only] && TsWeights.Of(only) is >= 0 and int weight ? weight
        : throw new SqlException(SqlState.InvalidParameterValue, $"unrecognized weight: \"{letter.Text}\"");

    private static SqlValue NotNull(SqlValue element, string what) =>
        element.IsNull ? throw new SqlException(SqlState.NullNotAllowed, $"{what} array may not contain nulls") : element;

    private static HashSet<int> IndexesOf(SqlValue vector, SqlValue[] lexemes) =>
        [.. lexemes.Where(static each => !each.IsNull).Select(each => new TsVector(vector.Bytes).IndexOf(Texts.ToUtf8(each.Text)))];

    private static SqlValue Copy(TsVector vector, HashSet<int> skipped, bool keepsPositions)
    {
        TsVectorWriter result = new();
        for (int i = 0; i < vector.Count; i++)
        {
            if (!skipped.Contains(i))
                result.Add(vector.LexemeAt(i), keepsPositions ? vector.PositionBytesAt(i) : []);
        }

        return result.ToValue();
    }

    private static SqlValue SetWeight(TsVector vector, int weight, HashSet<int>? chosen)
    {
        TsVectorWriter result = new();
        for (int i = 0; i < vector.Count; i++)
        {
            result.Add(vector.LexemeAt(i), []);
            foreach (TsPosition each in vector.PositionsAt(i))
                result.AddPosition(each.Position, chosen?.Contains(i) == false ? each.Weight : weight);
        }

        return result.ToValue();
    }

    private static SqlValue Filter(TsVector vector, int weights)
    {
        TsVectorWriter result = new();
        for (int i = 0; i < vector.Count; i++)
        {
            int kept = 0;
            foreach ((int position, int weight) in vector.PositionsAt(i))
            {
                if (((weights >> weight) & 1) == 0)
                    continue;
                if (kept++ == 0)
                    result.Add(vector.LexemeAt(i), []);
                result.AddPosition(position, weight);
            }
        }

        return result.ToValue();
    }

    /// <summary>Merges two vectors. The positions of the second one follow the last position of the first.</summary>
    private static SqlValue Concat(TsVector left, TsVector right)
    {
        int shift = 0;
        for (int i = 0; i < left.Count; i++)
        {
            foreach (TsPosition each in left.PositionsAt(i))
                shift = Math.Max(shift, each.Position);
        }

        TsVectorWriter result = new();
        for (int i = 0, j = 0; i < left.Count || j < right.Count;)
        {
            int order = i == left.Count ? 1 : j == right.Count ? -1 : left.LexemeAt(i).SequenceCompareTo(right.LexemeAt(j));
            result.Add(order <= 0 ? left.LexemeAt(i) : right.LexemeAt(j), []);
            foreach (TsPosition each in order <= 0 ? left.PositionsAt(i++) : default)
                result.AddPosition(each.Position, each.Weight);
            foreach (TsPosition each in order >= 0 ? right.PositionsAt(j++) : default)
                result.AddPosition(each.Position + shift, each.Weight);
        }

        return result.ToValue();
    }

    private static SqlValue FromArray(SqlArray lexemes)
    {
        TsVectorBuilder result = TsVectorBuilder.Rent();
        foreach (SqlValue each in lexemes.Elements)
        {
            Interrupts.Check();
            result.Add(NotNull(each, "lexeme").Text.Length > 0 ? LexemeText.CheckLength(each.Text)
                : throw new SqlException(SqlState.EmptyString, "lexeme array may not contain empty strings"));
        }

        return result.Build();
    }

    private static IEnumerable<SqlValue[]> Unnest(SqlValue vector) =>
        Enumerable.Range(0, new TsVector(vector.Bytes).Count).Select(index => RowOf(new TsVector(vector.Bytes), index));

    private static SqlValue[] RowOf(TsVector vector, int index)
    {
        List<TsPosition> positions = [];
        foreach (TsPosition each in vector.PositionsAt(index))
            positions.Add(each);
        SqlValue lexeme = SqlValue.From(Texts.FromUtf8(vector.LexemeAt(index)));
        return positions.Count == 0 ? [lexeme, SqlValue.Null, SqlValue.Null] :
        [
            lexeme, Cell.Array(SqlTypes.Int2, positions.Select(static each => Cell.Number(each.Position))),
            Cell.Array(SqlTypes.Text, positions.Select(static each => Cell.Letter(TsWeights.LetterOf(each.Weight)))),
        ];
    }
}
