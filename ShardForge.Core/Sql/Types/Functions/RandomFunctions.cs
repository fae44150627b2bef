using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.Types.Functions;

/// <summary>Random samples of arrays, and numbers from a normal distribution.</summary>
internal static class RandomFunctions
{
    public static void AddTo(FunctionCatalog catalog)
    {
        catalog.Add("array_shuffle(anyarray) anyarray",
            static (arguments, context) => Sample(arguments[0].Array, count: null, context), Volatility.Volatile);
        catalog.Add("array_sample(anyarray, int4) anyarray",
            static (arguments, context) => Sample(arguments[0].Array, arguments[1].Integer, context), Volatility.Volatile);

        // The Box-Muller transform.
        catalog.Add("random_normal(mean float8 = 0, stddev float8 = 1) float8", static (arguments, context) =>
        {
            double radius = Math.Sqrt(-2 * Math.Log(1 - context.Random.NextDouble()));
            double standard = radius * Math.Sin(Math.Tau * (1 - context.Random.NextDouble()));
            double scaled = standard * (arguments.Length > 1 ? arguments[1].Float : 1);
            return SqlValue.From(scaled + (arguments.IsEmpty ? 0 : arguments[0].Float));
        }, Volatility.Volatile);
    }

    /// <summary>Draws items of the first dimension. Without a count, it draws all, and keeps the lower bound.</summary>
    private static SqlValue Sample(SqlArray array, long? count, EvaluationContext context)
    {
        int length = array.Lengths.FirstOrDefault();
        if (count < 0 || count > length)
            throw new SqlException(SqlState.InvalidParameterValue, $"sample size must be between 0 and {length}");
        int drawn = (int)(count ?? length);
        if (drawn == 0)
            return SqlValue.From(SqlArray.Empty(array.ElementType));
        int[] order = [.. Enumerable.Range(0, length)];
        for (int i = 0; i < drawn; i++)
        {
            int other = i + (int)(context.Random.NextDouble() * (length - i));
            (order[i], order[other]) = (order[other], order[i]);
        }

        int width = array.Elements.Length / length;
        return SqlValue.From(array with
        {
            Lengths = [drawn, .. array.Lengths[1..]],
            LowerBounds = count is null ? array.LowerBounds : [1, .. array.LowerBounds[1..]],
            Elements = [.. Enumerable.Range(0, drawn * width).Select(at => array.Elements[(order[at / width] * width) + (at % width)])],
        });
    }
}
