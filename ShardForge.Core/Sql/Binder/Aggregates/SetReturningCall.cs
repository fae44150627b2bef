using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.Binder.Aggregates;

/// <summary>A bound call of a set-returning function.</summary>
internal sealed record SetReturningCall(string Name, SetFunctionBody Body, IReadOnlyList<BoundExpression> Arguments, int ColumnCount)
{
    /// <summary>Whether a NULL argument gives no rows.</summary>
    public bool IsStrict { get; init; } = true;

    /// <summary>Whether this is a function in FROM that does not return a set.</summary>
    public bool GivesOneRow { get; private init; }

    public static SetReturningCall OfOneRow(string name, BoundExpression value) =>
        new(name, static (arguments, _) => [arguments], [value], ColumnCount: 1) { IsStrict = false, GivesOneRow = true };

    public IEnumerator<SqlValue[]>? Start(SqlValue[] row, EvaluationRun run)
    {
        SqlValue[] values = new SqlValue[Arguments.Count];
        for (int i = 0; i < values.Length; i++)
            values[i] = Arguments[i].Evaluate(row, run);
        using Interrupts.Scope interrupts = Interrupts.WatchCall(run.CallContext.GetCancellation());
        return IsStrict && Array.Exists(values, static value => value.IsNull) ? null : Body(values, run.CallContext).GetEnumerator();
    }
}
