using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Planner.Costs;

/// <summary>The parameter values and the session's context of one execution, as far as planning needs them.</summary>
/// <remarks><paramref name="read"/> converts a parameter to a type. Only the parameters that an expression reads are converted.</remarks>
internal sealed class StatementValues(int count, Func<int, SqlType, SqlValue> read, EvaluationContext context)
{
    private readonly SqlType?[] _converted = new SqlType?[count];
    private readonly EvaluationRun _run = new() { Parameters = new SqlValue[count], Context = context, GivesUpLongCalls = true };

    /// <summary>Evaluates expressions that read no row.</summary>
    /// <returns>Null if one fails or takes long. The execution reports the error, if it gets that far.</returns>
    public SqlValue[]? TryEvaluate(BoundExpression[] expressions, (int Index, SqlType Type)[] parameters)
    {
        try
        {
            foreach ((int index, SqlType type) in parameters)
            {
                if (index >= count)
                    return null;
                if (_converted[index] != type)
                    (_run.Parameters[index], _converted[index]) = (read(index, type), type);
            }

            return BoundExpression.EvaluateAll(expressions, [], _run);
        }
        catch (Exception error) when (error is SqlException or OperationCanceledException)
        {
            return null;
        }
    }
}
