using ShardForge.Sql.Executor;
using ShardForge.Sql.Planner;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Session.FastPath;

/// <summary>The execution state that a session reuses for every fast-path execution of one plan. No result refers to it.</summary>
/// <remarks>
/// A fast path cannot be cancelled. A function call that takes long, such as <c>repeat('x', 100000000)</c>, therefore gives up, and the
/// statement starts again on the general path.
/// </remarks>
internal sealed class FastPathRun
{
    // This is enough for the statements of a typical transaction. Each cached run keeps the parameter values of its last execution.
    private const int CachedRunsMax = 8;

    private readonly StatementPlan _plan;
    private FastPathRun? _older;

    private FastPathRun(StatementPlan plan, EvaluationContext context) =>
        (_plan, Row, Statement) = (plan, new SqlValue[plan.Width], Create(plan, new SqlValue[plan.ParameterTypes.Length], context));

    public StatementRun Statement { get; private set; }

    /// <summary>The row that expressions read.</summary>
    public SqlValue[] Row { get; }

    /// <summary>Finds or creates the session's run of a plan, and converts the parameters into it.</summary>
    /// <exception cref="SqlException">A parameter cannot be converted to the type that the plan expects.</exception>
    public static FastPathRun Begin(SqlSession session, StatementPlan plan, StatementParameter[] parameters, bool mayReadClock)
    {
        EvaluationContext context = mayReadClock ? session.CreateContext(plan.Catalog) : session.Contexts.GetTimeless(plan.Catalog);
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
        run.Statement.ForgetParameters();
        StatementParameter.ConvertAll(parameters, plan.ParameterTypes, context, run.Statement.Parameters);
        return run;
    }

    /// <summary>
    /// Whether an error makes the statement fall back to the general path. The general path either meets the same error and reports it, or
    /// completes the long call that the fast path gave up.
    /// </summary>
    public static bool GivesUpAt(Exception error) =>
        error is SqlException or CorruptionException or OperationCanceledException or OutOfMemoryException
            or InsufficientExecutionStackException;

    private static StatementRun Create(StatementPlan plan, SqlValue[] parameters, EvaluationContext context) =>
        new() { Parameters = parameters, Context = context, Store = null!, Width = plan.Width, GivesUpLongCalls = true };
}
