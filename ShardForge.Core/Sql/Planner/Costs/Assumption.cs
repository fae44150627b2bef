using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Planner.Costs;

/// <summary>Something that the planner has derived from the values of one execution: a number of rows, or a fact that is 0 or 1.</summary>
/// <param name="Subject">What was asked. Equal subjects with matching inputs give the same outcome.</param>
/// <param name="Inputs">The expressions whose values decide the outcome.</param>
/// <param name="Parameters">The parameters that they read.</param>
/// <param name="Derive">Computes the outcome from their values.</param>
internal sealed record Assumption(
    object Subject, BoundExpression[] Inputs, (int Index, SqlType Type)[] Parameters, Func<SqlValue[], double> Derive)
{
    // A plan serves this many times more or fewer rows than it was made for. Counts below the minimum are all alike.
    private const double RowsFactorMax = 3, RowsMin = 10;

    /// <summary>Whether the plan is wrong for another outcome. With another number of rows it is only slower.</summary>
    public bool IsFact { get; init; }

    /// <summary>The outcome that the plan was made for, or null if the values were not available.</summary>
    public double? Outcome { get; init; }

    public double? OutcomeFor(StatementValues? values) => values?.TryEvaluate(Inputs, Parameters) is { } known ? Derive(known) : null;

    public bool HoldsFor(StatementValues values) => (Outcome, OutcomeFor(values)) switch
    {
        ({ } then, { } now) when IsFact => then > 0 == now > 0,
        ({ } then, { } now) => Math.Max(then, now) <= RowsFactorMax * Math.Max(Math.Min(then, now), RowsMin),
        var (then, now) => then is null && now is null,
    };
}
