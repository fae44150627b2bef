using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Executor;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Session.Procedures;

/// <summary>The catalog, the settings and the role under which a call runs. Its own statements may change them.</summary>
internal sealed class BlockContext
{
    private readonly BlockProgram _program;
    private readonly IReadOnlyList<SqlType> _inputs;
    private readonly TriggerCall? _trigger;

    public BlockContext(
        BlockProgram program, IReadOnlyList<SqlType> inputs, TriggerCall? trigger, CatalogImage catalog, EvaluationContext evaluation)
    {
        (_program, _inputs, _trigger, Catalog) = (program, inputs, trigger, catalog);
        (Session, Frame, Cancellation) = (evaluation.Server?.Session as SqlSession, evaluation.Frame!, evaluation.GetCancellation());
        Evaluation = evaluation;
        if (!HasCurrentSettings)
            Evaluation = Session!.Renew(evaluation, catalog);
        (Run, Plans) = (EvaluationRun.Of(Evaluation), GetPlans());
    }

    /// <summary>The session, or null in an index expression.</summary>
    public SqlSession? Session { get; }

    public CallFrame Frame { get; }

    public CancellationToken Cancellation { get; private set; }

    public CatalogImage Catalog { get; private set; }

    public EvaluationContext Evaluation { get; private set; }

    public EvaluationRun Run { get; private set; }

    public BlockPlans Plans { get; private set; }

    /// <summary>Whether DDL has tightened the domain of a variable during this call, so that each use checks it.</summary>
    /// <remarks>An assignment reads no catalog, so it may have stored a value that the new constraint had already forbidden.</remarks>
    public bool HasUncheckedVariables { get; set; }

    /// <summary>A row of one slot for conversions.</summary>
    public SqlValue[] Scratch => field ??= new SqlValue[1];

    public bool HasCurrentSettings => Session is null || ReferenceEquals(Evaluation.Server!.Settings, Session.Settings.View);

    /// <summary>Continues with the session's current settings. <paramref name="evaluation"/> supplies what belongs to the call.</summary>
    public void Renew(EvaluationContext evaluation, CatalogImage catalog)
    {
        (Catalog, Evaluation) = (catalog, Session!.Renew(evaluation, catalog));
        (Run, Plans) = (EvaluationRun.Of(Evaluation), GetPlans());
    }

    private BlockPlans GetPlans() => _program.Plans.Get(_program, _inputs, _trigger, Evaluation, HasUncheckedVariables);

    /// <summary>Runs the next steps, and the routines that they call, under another cancellation token.</summary>
    public void Follow(CancellationToken cancellation)
    {
        (Cancellation, Evaluation) = (cancellation, Evaluation.WithCancellation(cancellation));
        Run = EvaluationRun.Of(Evaluation);
    }

    public bool IsOn(string setting, bool byDefault) => Session?.Settings.Find(setting) is { Length: > 0 } value
        ? value[0] is 't' or 'T' or 'y' or 'Y' or '1' || value.Equals("on", StringComparison.OrdinalIgnoreCase) : byDefault;

    public void Notify(string severity, SqlException notice)
    {
        Session?.Notices.Add(
            new ShardForgeNotice(severity, notice.SqlState, notice.Message) { Detail = notice.Detail, Hint = notice.Hint });

        // An autocommit statement may be retried, so its notices wait until it ends.
        if (Session is { Transaction.Store: not null, Notices.HoldCount: 0 })
            Session.Notices.Deliver();
    }

    public void ReportUnevenAssignment() => BlockErrors.ReportExtra(Session, "strict_multi_assignment", SqlState.DatatypeMismatch,
        "number of source and target fields in assignment does not match");
}
