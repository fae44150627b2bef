using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types.Functions;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.Types.TextSearch.Functions;

/// <summary>The functions and operators that combine queries, and that match and rank a vector by a query.</summary>
internal static class QueryFunctions
{
    private delegate float Ranking(TsVector vector, TsQuery query, ReadOnlySpan<float> weights, RankNormalization normalization);

    public static void AddTo(FunctionCatalog table)
    {
        ComparisonFunctions.AddWithFunctions(table, SqlTypes.TsQuery);
        table.AddWithOperator("&&", "tsquery_and(tsquery, tsquery) tsquery", static (arguments, _) => Join(TsOperator.And, arguments, 0));
        table.AddWithOperator("||", "tsquery_or(tsquery, tsquery) tsquery", static (arguments, _) => Join(TsOperator.Or, arguments, 0));
        table.AddWithOperator("<->", "tsquery_phrase(tsquery, tsquery) tsquery",
            static (arguments, _) => Join(TsOperator.Phrase, arguments, 1));
        table.Add("tsquery_phrase(tsquery, tsquery, int4) tsquery", static (arguments, _) => Join(TsOperator.Phrase, arguments,
            arguments[2].Integer is >= 0 and <= TsQuery.DistanceMax ? (int)arguments[2].Integer : throw TsQueryParser.InvalidDistance()));
        table.AddWithOperator("!!", "tsquery_not(tsquery) tsquery",
            static (arguments, _) => RootOf(arguments[0]) is { } root ? TsQuery.ToValue(new TsNot(root)) : arguments[0]);
        table.AddWithOperator("@>", "tsq_mcontains(tsquery, tsquery) bool", static (arguments, _) => Contains(arguments[0], arguments[1]));
        table.AddWithOperator("<@", "tsq_mcontained(tsquery, tsquery) bool", static (arguments, _) => Contains(arguments[1], arguments[0]));
        table.Add("numnode(tsquery) int4", static (arguments, _) => Cell.Number(RootOf(arguments[0])?.Size ?? 0));
        table.Add("querytree(tsquery) text", static (arguments, _) => SqlValue.From(
            RootOf(arguments[0]) is not { } root ? "" : WithoutNegations(root) is { } rest ? TsQueryFormat.ToText(rest) : "T"));
        table.Add("ts_rewrite(tsquery, tsquery, tsquery) tsquery", static (arguments, _) => RootOf(arguments[1]) is null ? arguments[0]
            : TsQuery.ToValue(TsRewrite.Apply(RootOf(arguments[0]), [(RootOf(arguments[1]), RootOf(arguments[2]))], sortsResult: false)));

        // These two run a query, for which the planner adds a step. That of ts_stat hands its rows over in an array.
        table.Add("ts_rewrite(tsquery, text) tsquery",
            static (_, _) => throw SqlException.NotSupported("This function in this place"), Volatility.Volatile);
        table.AddRows("ts_stat(query text, weights text?) record",
            static _ => static (arguments, _) => arguments[0].Array.Elements.Select(static row => row.Record.Values),
            ("word", SqlTypes.Text), ("ndoc", SqlTypes.Int4), ("nentry", SqlTypes.Int4));

        table.AddWithOperator("@@", "ts_match_vq(tsvector, tsquery) bool", static (arguments, _) => Match(arguments[0], arguments[1]));
        table.AddWithOperator("@@", "ts_match_qv(tsquery, tsvector) bool", static (arguments, _) => Match(arguments[1], arguments[0]));
        table.AddOperator("@@@(tsvector, tsquery) bool", static (arguments, _) => Match(arguments[0], arguments[1]));
        table.AddOperator("@@@(tsquery, tsvector) bool", static (arguments, _) => Match(arguments[1], arguments[0]));
        foreach ((string name, Ranking rank) in new (string, Ranking)[] { ("ts_rank", TsRank.Rank), ("ts_rank_cd", CoverDensity.Rank) })
        {
            table.Add($"{name}(tsvector, tsquery, int4?) float4", (arguments, _) => Rank(rank, TsRank.DefaultWeights, arguments));
            table.Add($"{name}(float4[], tsvector, tsquery, int4?) float4",
                (arguments, _) => Rank(rank, ReadWeights(arguments[0].Array, stackalloc float[4]), arguments[1..]));
        }
    }

    public static SqlValue Match(SqlValue vector, SqlValue query) => SqlValue.From(TsMatch.Matches(new(vector.Bytes), TsQuery.Of(query)));

    private static TsNode? RootOf(SqlValue query) => TsQuery.Of(query).Root;

    private static SqlValue Join(TsOperator kind, ReadOnlySpan<SqlValue> queries, int distance) =>
        TsQuery.ToValue(TsBinary.Join(kind, RootOf(queries[0]), RootOf(queries[1]), distance));

    private static SqlValue Contains(SqlValue whole, SqlValue part) =>
        SqlValue.From(!LexemesOf(part).Except(LexemesOf(whole), StringComparer.Ordinal).Any());

    private static IEnumerable<string> LexemesOf(SqlValue query) =>
        TsQuery.Of(query).Operands.Select(static each => Texts.FromUtf8(each.Lexeme));

    /// <summary>Returns the part of a query that an index can search for, or null if there is none.</summary>
    private static TsNode? WithoutNegations(TsNode node)
    {
        if (StackGuard.Descend(node) is not TsBinary binary)
            return node as TsOperand;
        (TsNode? left, TsNode? right) = (WithoutNegations(binary.Left), WithoutNegations(binary.Right));
        return binary.Operator == TsOperator.Or && (left is null || right is null) ? null
            : TsBinary.Join(binary.Operator, left, right, binary.Distance);
    }

    private static SqlValue Rank(Ranking rank, ReadOnlySpan<float> weights, ReadOnlySpan<SqlValue> arguments) => SqlValue.From(rank(
        new(arguments[0].Bytes), TsQuery.Of(arguments[1]), weights, (RankNormalization)(arguments.Length > 2 ? arguments[2].Integer : 0)));

    private static Span<float> ReadWeights(SqlArray given, Span<float> weights)
    {
        if (given.Lengths is not [>= 4])
        {
            throw new SqlException(SqlState.ArraySubscriptError,
                given.Lengths.Length == 1 ? "array of weight is too short" : "array of weight must be one-dimensional");
        }

        if (Array.Exists(given.Elements, static each => each.IsNull))
            throw new SqlException(SqlState.NullNotAllowed, "array of weight must not contain nulls");
        for (int i = 0; i < weights.Length; i++)
        {
            weights[i] = given.Elements[i].Float >= 0 ? (float)given.Elements[i].Float : TsRank.DefaultWeights[i];
            if (weights[i] > 1)
                throw new SqlException(SqlState.InvalidParameterValue, "weight out of range");
        }

        return weights;
    }
}
