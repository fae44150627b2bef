using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Binder.Subqueries;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Executor;
using ShardForge.Sql.Executor.Operators;
using ShardForge.Sql.Planner.Costs;
using ShardForge.Sql.Planner.Routines;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.Planner;

/// <summary>The state shared by all binders and planners while one statement is planned.</summary>
internal sealed class PlanContext : BindContext
{
    public PlanContext(CatalogImage catalog, EvaluationContext evaluation, ParameterTable parameters)
        : base(catalog, evaluation, parameters)
    {
        Subqueries = new SubqueryBinder(this);
        Queries = new QueryPlanner(this);
    }

    public SubqueryBinder Subqueries { get; }

    public QueryPlanner Queries { get; }

    public InlinedFunctions InlinedFunctions => field ??= new(this);

    public Estimates Estimates
    {
        get => field ??= Evaluation.Server?.SessionAs<IPlannerSession>() is { } session
            ? new Estimates(session.Statistics, session.Engine.Locality) : new Estimates(cache: null);
        init;
    }

    public KnownValues Values { get; init; } = KnownValues.OnlyConstants;

    /// <summary>Whether a subquery has become a semi-join or an anti-join, which may leave columns of its select list unread.</summary>
    public bool HasSemiJoins { get; set; }

    public long HashBytes => field > 0 ? field : field = Evaluation.Server?.SessionAs<IPlannerSession>().Memory.HashBytes ?? long.MaxValue;

    /// <summary>The data-modifying CTEs, which run whether or not their rows are read.</summary>
    public List<PlanNode> ModifyingCtes { get; } = [];

    /// <summary>Whether the statement reads <c>pg_catalog</c>, <c>information_schema</c> or the state of transactions.</summary>
    public bool ReadsSystemRelation { get; set; }

    /// <summary>Whether a built-in function runs as a plan step, because it may have to wait.</summary>
    public bool HasWaitingCall { get; set; }

    /// <summary>Whether an INSERT takes its rows from the <c>literal_rows</c> fast path.</summary>
    public bool HasLiteralRows { get; set; }

    /// <summary>
    /// Whether the statement reads a table between its writes to that table. Such reads must use a frozen view without the statement's own
    /// writes.
    /// </summary>
    public bool ReadsWhileWriting { get; set; }

    public bool FiresTriggers { get; set; }

    /// <summary>Whether a trigger or policy runs between the statement's writes. See <see cref="StatementPlan.KeepsSnapshot"/>.</summary>
    public bool KeepsSnapshot { get; set; }

    /// <summary>The query of the cursor being declared, or null for other statements.</summary>
    public Query? CursorQuery { get; init; }

    /// <summary>
    /// The table whose primary key is appended to the columns of <see cref="CursorQuery"/> for WHERE CURRENT OF. Null if the cursor's rows
    /// are not those of a single table.
    /// </summary>
    public Table? CursorTable { get; set; }

    /// <summary>The id of the materialized view that the statement fills.</summary>
    public long RefreshedView { get; init; }

    /// <summary>
    /// The name of an unpopulated materialized view that the statement reads. Planning such a statement is allowed, but running it is an
    /// error.
    /// </summary>
    public string? UnpopulatedView { get; set; }

    /// <summary>Whether the statement names a partitioned table, whose rows it may also reach through a partition.</summary>
    public bool HasPartitions { get; set; }

    // Whether the statement may read the table that it modifies. Relations lists that table once for the write, so a second entry means a
    // read. Any view may read the table too.
    private bool MayReadTarget =>
        Relations.Count(read => Targets.Contains(read.Id)) > 1 || (HasPartitions && Relations.Count > 1)
            || Relations.Exists(read => Catalog.TryGetView(read.Schema, read.Name, out _));

    /// <summary>
    /// Notes that the scope's subqueries and function calls run between the statement's writes, and must not see those writes.
    /// </summary>
    public void HideWritesFrom(Scope scope) => ReadsWhileWriting |= scope.Subqueries.Exists(
        query => query.Arguments is null ? MayReadTarget : query.Query.Node is RoutineCallNode { IsVolatile: false });

    /// <summary>How many data-modifying CTEs come before the first part of the statement that fires triggers.</summary>
    public int? FirstPartWithTriggers { get; set; }

    public override PlanContext CreateInner(EvaluationContext? evaluation = null, ParameterTable? parameters = null) =>
        new(Catalog, evaluation ?? Evaluation, parameters ?? new ParameterTable([], names: null))
        {
            FunctionBodies = FunctionBodies,
            CalledRoutines = CalledRoutines,
            DomainChecks = DomainChecks,
        };

    public override BoundExpression? TryBindSubquery(Expression expression, Scope scope) =>
        Subqueries.TryBind(expression, scope, Expressions);

    public override BoundExpression[] BindRowSubquery(Query query, Scope scope) => Subqueries.BindRow(query, scope);

    public override IBoundQuery PlanSingleRow() => new QueryPlan(new SingleRowNode().Expect(1, 0), [], IsCorrelated: false);

    public override IBoundQuery PlanValue(BoundExpression value) => OrderedCallNode.Plan(this, value);

    public override IBoundQuery PlanSteps(IEnumerable<Subquery> steps, BoundExpression value) => new QueryPlan(
        new SubqueryNode(new SingleRowNode(), [.. steps.Select(static step => step with { Query = step.Plan with { } })]).Expect(1, 0),
        [new OutputColumn("value", value)], IsCorrelated: true);

    public override BoundExpression? TryBindRoutine(FunctionCall call, Scope scope) => new RoutineBinder(this).TryBind(call, scope) switch
    {
        { Instance.Routine.ReturnsSet: true } routine => TableFunctionBinder.BindInSelect(routine, call, scope),
        var routine => routine?.Value,
    };

    public override (ResolvedFunction Function, BoundExpression[] Arguments)? TryResolveAggregate(
        FunctionCall call, BoundExpression[] arguments) => new RoutineBinder(this).TryResolveAggregate(call, arguments);

    /// <summary>The user-defined aggregates that have been bound. Equal calls get the same function, and so share their state.</summary>
    public Dictionary<string, ResolvedFunction> UserAggregates => field ??= new(StringComparer.Ordinal);

    /// <summary>The aggregates that use tables, by the instance of the array type in which a call collects its arguments.</summary>
    public Dictionary<SqlType, (RoutineInstance Aggregate, UserAggregate.Functions Functions)> FoldedAggregates =>
        field ??= new(ReferenceEqualityComparer.Instance);

    public override BoundExpression BindPart(RoutinePart part, BoundExpression[] arguments) => TryBindPart(part, arguments)
        ?? throw SqlException.NotSupported(
            $"Using function {Catalog.Defined.Routines[part.Oid].Name}, which uses tables or has to wait, in an operator or a cast");

    /// <returns>Null if the function cannot be computed in the middle of an expression.</returns>
    public BoundExpression? TryBindPart(RoutinePart part, BoundExpression[] arguments)
    {
        PlanContext inner = CreateInner();
        inner.RefusesSteps = true;
        return new RoutineBinder(inner).TryBindPart(part, arguments);
    }

    public override BoundExpression BindSetCall(FunctionCall call, Scope scope) => new TableFunctionBinder(this).BindInSelect(call, scope);

    public override BoundExpression? TryBindWaitingCall(FunctionCall call, BoundExpression[] arguments, Scope scope) =>
        SequenceCall.IsSequenceFunction(call.Name.Name) ? SequenceCall.Bind(this, call, arguments, scope)
        : call.Name.Name == TextSearchQueryNode.Rewrite && arguments.Length == 2
            ? TextSearchQueryNode.Bind(
                this, call.Name.Name, new CallBinder(this, Expressions).BindArguments(call, arguments).Arguments, scope)
        : SessionCall.IsSessionFunction(call.Name.Name) ? SessionCall.Bind(this, call, arguments, scope) : null;
}
