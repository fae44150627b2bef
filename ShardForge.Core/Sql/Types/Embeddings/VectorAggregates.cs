using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.Types.Embeddings;

/// <summary>The aggregates <c>sum</c> and <c>avg</c> of vectors. The state of <c>avg</c> is a count, followed by the sums.</summary>
internal static class VectorAggregates
{
    public static void AddTo(FunctionCatalog table, EmbeddingFormat format)
    {
        string type = format.Name;
        table.AddAggregate($"sum({type}) {type}", _ => () => new Sum(format));
        table.AddAggregate($"avg({type}) {type}", _ => () => new Average(format));
        table.Add($"{type}_accum(float8[], {type}) float8[]", static (arguments, _) => ToArray(Add(StateOf(arguments[0]), arguments[1])));
        table.Add($"{type}_avg(float8[]) {type}", (arguments, _) => Finish(StateOf(arguments[0]), format));
        table.Add($"{type}_combine(float8[], float8[]) float8[]", static (arguments, _) =>
            (StateOf(arguments[0]), StateOf(arguments[1])) switch
            {
                ([_], _) => arguments[1],
                (_, [_]) => arguments[0],
                var (left, right) when left.Length == right.Length => ToArray(left.Zip(right, static (one, other) => one + other)),
                var (left, right) =>
                    throw new SqlException(SqlState.DataException, $"expected {left.Length - 1} dimensions, not {right.Length - 1}"),
            });
    }

    private static double[] Add(double[] state, SqlValue vector)
    {
        ReadOnlySpan<float> numbers = EmbeddingFormat.NumbersOf(state.Length == 1 ? vector : EmbeddingFormat.Fit(vector, state.Length - 1));
        Array.Resize(ref state, 1 + numbers.Length);
        state[0]++;
        for (int i = 0; i < numbers.Length; i++)
            state[i + 1] += numbers[i];
        return state;
    }

    private static SqlValue Finish(double[] state, EmbeddingFormat format) =>
        state[0] == 0 ? SqlValue.Null : format.Create(Array.ConvertAll(state[1..], sum => (float)(sum / state[0])));

    private static double[] StateOf(SqlValue state) =>
        state.Array is { Lengths: [_], Elements: var all } && !Array.Exists(all, static each => each.IsNull)
            ? Array.ConvertAll(all, static each => each.Float)
            : throw new SqlException(SqlState.DataException, "expected state array");

    private static SqlValue ToArray(IEnumerable<double> state) => Cell.Array(SqlTypes.Float8, state.Select(static each => SqlValue.From(each)));

    private sealed class Sum(EmbeddingFormat format) : Accumulator
    {
        private SqlValue _sum;

        public override void Add(ReadOnlySpan<SqlValue> arguments, EvaluationContext context)
        {
            if (!arguments[0].IsNull)
                _sum = _sum.IsNull ? arguments[0] : VectorExtension.Sum(format, _sum, arguments[0]);
        }

        public override SqlValue GetResult() => _sum;
    }

    private sealed class Average(EmbeddingFormat format) : Accumulator
    {
        private double[] _state = [0];

        public override void Add(ReadOnlySpan<SqlValue> arguments, EvaluationContext context)
        {
            if (!arguments[0].IsNull)
                _state = VectorAggregates.Add(_state, arguments[0]);
        }

        public override SqlValue GetResult() => Finish(_state, format);
    }
}
