using ShardForge.Sql.Executor;
using ShardForge.Sql.Planner;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Session.FastPath;

/// <summary>What a session runs one plan in on a short way, call after call. No result refers to it.</summary>
/// <remarks>Nothing can cancel a short way, so a function that takes long gives up there, and is left to the ordinary way.</remarks>
internal sealed class FastPathRun
{
    // Enough for the statements of a usual transaction. Each holds the values of its last call.
    private const int CachedRunsMax = 8;

    private readonly StatementPlan _plan;
    private FastPathRun? _older;

    private FastPathRun(StatementPlan plan, EvaluationContext context) =>
        (_plan, Row, Statement) = (plan, new SqlValue[plan.Width], Create(plan, new SqlValue[plan.ParameterTypes.Length], context));

    public StatementRun Statement { get; private set; }

    /// <summary>The row that expressions read.</summary>
    public SqlValue[] Row { get; }

    /// <summary>Finds or makes the session's run of a plan, and gives it its parameters.</summary>
    /// <exception cref="SqlException">A parameter is no value of its type.</exception>
    public static FastPathRun Begin(SqlSession session, StatementPlan plan, StatementParameter[] parameters, bool mayReadClock)
    {
        EvaluationContext context = mayReadClock ? session.CreateContext(plan.Catalog) : session.GetTimelessContext(plan.Catalog);
        FastPathRun? run = session.NewestFastPathRun;
        for (int count = 1; run is not null && !ReferenceEquals(run._plan, plan); run = run._older, count++)
        {
            if (count == CachedRunsMax)
                run._older = null;
        }

        if (run is null)
            session.NewestFastPathRun = run = new FastPathRun(plan, context) { _older = session.NewestFastPathRun };
        else if (!ReferenceEquals(run.Statement.Context, context))
            run.Statement = Create(plan, run.Statement.Parameters, context);
        StatementParameter.ConvertAll(parameters, plan.ParameterTypes, context, run.Statement.Parameters);
        return run;
    }

    /// <summary>Whether an error leaves the statement to the ordinary way, which meets it again or has the time that it takes.</summary>
    public static bool GivesUpAt(Exception error) =>
        error is SqlException or CorruptionException or OperationCanceledException or OutOfMemoryException
            or InsufficientExecutionStackException;

    private static StatementRun Create(StatementPlan plan, SqlValue[] parameters, EvaluationContext context) =>
        new() { Parameters = parameters, Context = context, Store = null!, Width = plan.Width, GivesUpLongCalls = true };
}
