using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Binder.Aggregates;

/// <summary>A condition that may reject all rows beyond some distance, such as <c>1 - (embedding &lt;=> $1) > $2</c>.</summary>
/// <param name="Condition">The whole condition, which the plan still applies.</param>
/// <param name="Limit">The side of the comparison that does not depend on the row.</param>
/// <param name="IsUpper">Whether the other side has to be below the limit.</param>
internal sealed record DistanceThreshold(BoundExpression Condition, BoundExpression Limit, bool IsUpper)
{
    /// <summary>The arithmetic around the distance, from the outside in. A null operand stands for zero.</summary>
    public (Operation Operation, BoundExpression? Operand)[] Steps { get; init; } = [];

    /// <summary>The vector from which the condition measures, or null if its distance is the very expression of the order.</summary>
    public BoundExpression? Target { get; init; }

    /// <summary>The other operands of an OR, as in <c>$2 is null or embedding &lt;=> $1 &lt; $2</c>.</summary>
    public BoundExpression[] Unless { get; init; } = [];

    public IEnumerable<BoundExpression> Reads =>
        Steps.Select(static step => step.Operand).Append(Target).OfType<BoundExpression>().Append(Limit).Concat(Unless);

    internal enum Operation
    {
        Add,
        Subtract,
        SubtractFrom,
        Multiply,
        Divide,
    }

    /// <summary>Returns the distance from a vector beyond which no row passes, or infinity.</summary>
    public double Solve(SqlValue vector, SqlValue[] seed, EvaluationRun run)
    {
        // Libraries send the same vector as two parameters, so only an execution can compare them.
        if (Array.Exists(Unless, each => each.Evaluate(seed, run) is { IsNull: false, Boolean: true })
            || (Target?.Evaluate(seed, run) is { } own && (own.IsNull || !own.Bytes.AsSpan().SequenceEqual(vector.Bytes))))
        {
            return double.PositiveInfinity;
        }

        (double limit, bool isUpper) = (NumberOf(Limit), IsUpper);
        foreach ((Operation operation, BoundExpression? operand) in Steps)
        {
            double number = operand is null ? 0 : NumberOf(operand);
            (limit, isUpper) = operation switch
            {
                _ when !double.IsFinite(number) => (double.NaN, isUpper),
                Operation.Add => (limit - number, isUpper),
                Operation.Subtract => (limit + number, isUpper),
                Operation.SubtractFrom => (number - limit, !isUpper),
                Operation.Multiply => (limit / number, isUpper == number > 0),
                _ => (limit * number, isUpper == number > 0),
            };
        }

        return isUpper && double.IsFinite(limit) ? limit : double.PositiveInfinity;

        double NumberOf(BoundExpression value) => value.Evaluate(seed, run) is { IsNull: false } known ? known.Float : double.NaN;
    }
}
