using ShardForge.Routing;
using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Binder.Subqueries;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Executor;
using ShardForge.Sql.Executor.Changes;
using ShardForge.Sql.Executor.Ctes;
using ShardForge.Sql.Planner.Changes;
using ShardForge.Sql.Planner.Costs;
using ShardForge.Sql.Planner.Routines;
using ShardForge.Sql.Planner.Rules;
using ShardForge.Sql.Rows.Locks;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Planner;

/// <summary>A planned statement. The plan is valid for the catalog version that it names, and can be executed concurrently.</summary>
/// <remarks>
/// <paramref name="Tag"/> is the command tag for clients, such as <c>SELECT</c> or <c>INSERT</c>. <paramref name="Width"/> is the number of
/// slots in a row. <paramref name="ParameterTypes"/> has the given or inferred type of each parameter.
/// </remarks>
internal sealed record StatementPlan(string Tag, QueryPlan Rows, int Width, SqlType[] ParameterTypes, CatalogImage Catalog)
    : IRunnablePlan
{
    private bool? _writesPartitions;

    public bool IsChange => Tag != "SELECT";

    PlanNode IRunnablePlan.Node => Rows.Node;

    /// <summary>The result columns as described to clients, cached on first use.</summary>
    public ResultColumn[]? Description { get; set; }

    /// <summary>The type modifiers of the result columns as reported to clients; see <see cref="ConstantFoldingEffects"/>.</summary>
    public IReadOnlyList<int> Modifiers { get; private init; } = [];

    /// <summary>The error from folding a constant in the result columns, if any. The statement raises it as soon as it runs.</summary>
    public SqlException? ConstantError { get; private init; }

    /// <summary>Whether a result column has the type <c>tid</c>, which a routine can use but a client cannot receive.</summary>
    public bool ReturnsTid { get; private init; }

    /// <summary>Whether the statement itself modifies or locks rows.</summary>
    public bool Writes { get; private init; }

    /// <summary>Whether the statement calls a volatile user-defined routine, and so may write even if it is a query.</summary>
    public bool CallsVolatileRoutine { get; private init; }

    /// <summary>Whether the statement reads a system relation, or calls a function such as <c>nextval</c> or <c>pg_sleep</c>.</summary>
    public bool MayWait { get; private init; }

    /// <summary>Whether this is the CALL of a procedure that may commit or roll back, and so cannot be retried as a whole.</summary>
    public bool MayEndTransaction { get; private init; }

    /// <summary>
    /// Whether the statement's reads must be shielded from the writes of the statement and of the functions that it calls.
    /// </summary>
    public bool ReadsWhileWriting { get; private init; }

    public bool ChangesSettings { get; private init; }

    public bool FiresTriggers { get; private init; }

    private bool MayChangeSettings => ChangesSettings || CallsVolatileRoutine || FiresTriggers || Rows.Node is RewrittenNode;

    /// <summary>
    /// Whether the statement needs a view of its own, because the statements of its triggers move the transaction's snapshot and write. A
    /// single row that is locked before its trigger runs needs none.
    /// </summary>
    public bool KeepsSnapshot { get; private init; }

    /// <summary>The fast paths that executions of this plan may take. <see cref="FastPathPlanner"/> has chosen them.</summary>
    public FastPaths FastPaths { get; private set; }

    /// <summary>See <see cref="BindContext.TableLocks"/>. Only a statement that <see cref="Writes"/> takes these locks.</summary>
    public TableLock[] TableLocks { get; private init; } = [];

    /// <summary>Whether the statement may lock partitions or child tables while it runs, also through a foreign key.</summary>
    public bool WritesPartitions => _writesPartitions ??= Writes && Array.Exists(TableLocks, each => each.Mode == TableLockMode.RowExclusive
        && (Catalog.FindTable(each.Id) is { IsPartitioned: true } or { HasHadHeirs: true } || Catalog.IsReferenced(each.Id)));

    /// <summary>For a query that reads only tables: the ranges of their rows, which a node may lease (R96). Otherwise null.</summary>
    public KeyRange[]? LeasableRows { get; private set; }

    /// <summary>What the statement needs of large values, or null if it reads them all.</summary>
    public LargeValueUse? LargeValues { get; private set; }

    /// <summary>The rows that a query on the catalog has last returned, or null for any other statement.</summary>
    public CatalogResult? CatalogResult { get; private set; }

    public SlotRange? Slots { get; private init; }

    /// <summary>What the statement reads at its snapshot, or null if it reads no table there.</summary>
    public ReadIntent? Intent => Slots is { } slots
        ? new(slots, Tag != "INSERT" && (FastPaths & (FastPaths.PointRead | FastPaths.SingleRowWrite)) == FastPaths.None) : null;

    public Estimates Estimates { get; private init; } = new(cache: null);

    /// <summary>What the plan assumes about the values of an execution. Empty for a generic plan.</summary>
    public Assumption[] Assumptions { get; private init; } = [];

    /// <summary>Whether the plan may be cached for later executions.</summary>
    public bool IsReusable { get; private init; }

    /// <summary>See <see cref="BindContext.Targets"/>.</summary>
    public IReadOnlyList<long> Targets { get; private init; } = [];

    /// <summary>Returns whether the plan is right, and about as good as a new one, for the values of an execution.</summary>
    public bool Fits(StatementValues values)
    {
        foreach (Assumption assumption in Assumptions)
        {
            if (!assumption.HoldsFor(values))
                return false;
        }

        return true;
    }

    /// <summary>Plans a query or a data-modifying statement. Other statements have no plan.</summary>
    /// <remarks>The plan may be run only with <paramref name="values"/>, or with others that it <see cref="Fits"/>.</remarks>
    public static StatementPlan Create(
        Statement statement, CatalogImage catalog, EvaluationContext evaluation, ParameterTable parameters, StatementValues? values = null)
    {
        StatementPlan first;
        try
        {
            first = Plan(parameters);
        }
        catch (SqlException) when (parameters.IsOutOfOrder)
        {
            if (TryInOrder() is { } second)
                return second;
            throw;
        }

        return parameters.IsOutOfOrder ? TryInOrder() ?? first : first;

        StatementPlan? TryInOrder()
        {
            try
            {
                return parameters.InferInOrder(trial => Plan(trial)) is { } other ? Plan(other) : null;
            }
            catch (SqlException error) when (error.SqlState.StartsWith("42", StringComparison.Ordinal))
            {
                // PostgreSQL refuses "select $1::text from t where id = $1", but programs for released versions may rely on it.
                return null;
            }
        }

        StatementPlan Plan(ParameterTable table, bool trustsSettings = true)
        {
            StackGuard.Check();
            KnownValues known = table.IsTrial ? KnownValues.OnlyConstants : new(table, values) { TrustsSettings = trustsSettings };
            StatementPlan planned = CreateToRun(statement, new PlanContext(catalog, evaluation, table) { Values = known });
            return known.HasFactsOnSettings && planned.MayChangeSettings ? Plan(table, trustsSettings: false) : planned;
        }
    }

    public static StatementPlan CreateToRun(Statement statement, PlanContext plan)
    {
        StatementPlan planned = Create(statement, plan);
        return plan.UnpopulatedView is { } name ? throw NotPopulated(name) : planned;
    }

    public static StatementPlan Create(Statement statement, PlanContext plan)
    {
        using Interrupts.Scope interrupts = Interrupts.Watch(plan.Evaluation.GetCancellation());
        return Rewriter.HasRules(statement, plan) ? new Rewriter(plan).Plan(statement)
            : Complete(statement, DeferredDenial.RaiseAfter(plan, () => PlanRows(statement, plan, new ModifyPlanner(plan))), plan);
    }

    /// <summary>Plans a statement as it stands, without applying rules.</summary>
    public static QueryPlan PlanRows(Statement statement, PlanContext plan, ModifyPlanner changes) => statement switch
    {
        Query select => plan.Queries.Plan(select, outer: null),
        Insert insert => new InsertPlanner(plan).Plan(insert),
        Update update => changes.PlanUpdate(update),
        Delete delete => changes.PlanDelete(delete),
        Merge merge => new MergePlanner(plan, merge).Plan(),
        _ => throw SqlException.NotSupported(statement.GetType().Name, statement.Position),
    };

    public static string TagOf(Statement statement) => statement switch
    {
        Query select => select.IsCall ? "CALL" : "SELECT",
        Insert => "INSERT",
        Update => "UPDATE",
        Delete => "DELETE",
        _ => "MERGE",
    };

    private static SqlType[] TypesOf(ParameterTable parameters) =>
        [.. parameters.Types.Select(static type => type == SqlTypes.Unknown ? SqlTypes.Text : type)];

    public static StatementPlan Complete(Statement statement, QueryPlan query, PlanContext plan)
    {
        string tag = TagOf(statement);
        if (plan.ModifyingCtes.Count > 0)
            query = query with { Node = new ModifyingCtesNode(query.Node, plan.ModifyingCtes) };
        if (statement is Query && ColumnPruning.Of(query, plan.HasSemiJoins) is { } read)
            plan.Layout.KeepOnly(read);
        PlanVerifier.VerifyStatement(plan.Layout, query, plan.Parameters.Variables?.AreInRow == true ? plan.Parameters.Types.Count : 0);

        // A parameter whose type could not be inferred is text.
        SqlType[] types = TypesOf(plan.Parameters);
        ConstantFoldingEffects constants = new(plan.Layout.Count, types.Length);
        foreach (OutputColumn column in query.Columns)
            constants.ModifierOf(column.Value);

        // Folding through subqueries affects only type modifiers. Its errors are ignored, because a wrong guess about PostgreSQL's planner
        // must not fail a statement.
        ConstantFoldingEffects inside = new(plan.Layout.Count, types.Length) { LooksInside = true };
        int[] modifiers = query.FindModifiers(inside);
        plan.Estimates.AffectPlan |= plan.Values.HasFacts;
        StatementPlan planned = new(tag, query, plan.Layout.Count, types, plan.Catalog)
        {
            Assumptions = plan.Estimates.AffectPlan ? [.. plan.Values.Assumptions] : [],
            Modifiers = modifiers,
            ConstantError = constants.Error,
            ReturnsTid = query.Columns.Any(static column => (column.Value.Type.Element ?? column.Value.Type) == SqlTypes.Tid),
            Targets = plan.Targets,
            IsReusable = !plan.Types.HasReadClock && constants.Error is null,
            Writes = statement is not Query reading || !reading.OnlyReads() || plan.LocksRows,
            CallsVolatileRoutine = plan.CallsVolatileRoutine,
            ReadsWhileWriting = plan.ReadsWhileWriting || plan.ModifyingCtes.Count > 0 || plan.CallsVolatileRoutine,
            ChangesSettings = plan.ChangesSettings,
            MayWait = plan.HasWaitingCall || plan.ReadsSystemRelation,
            FiresTriggers = plan.FiresTriggers,
            KeepsSnapshot = plan.KeepsSnapshot && query.Node is not IRowChange { IsSingleRow: true, NeedsNoSnapshot: true },
            TableLocks = [.. plan.TableLocks],
            Slots = FindSlots(plan),
            MayEndTransaction = tag == "CALL"
                && plan.CalledRoutines.Exists(static each => each is { IsProcedure: true, IsProcedural: true }
                    && RoutineCall.Language.MayEndTransaction(each)),
            Estimates = plan.Estimates,
        };
        planned.LargeValues = new(query, onlyReads: planned is { Writes: false, ReadsWhileWriting: false });
        plan.Layout.LargeValues = planned.LargeValues;
        planned.CatalogResult = CatalogResult.For(planned, plan);
        planned.FastPaths = FastPathPlanner.Choose(planned, plan);
        if (planned.FastPaths.HasAny(FastPaths.TableLease))
        {
            planned.LeasableRows = [.. plan.TableLocks.Select(each => plan.Catalog.FindTable(each.Id)).OfType<Table>()
                .Select(static table => RowSnapshot.RowsOf(table).Keys)];
        }

        return planned;
    }

    private static SlotRange? FindSlots(PlanContext plan)
    {
        SlotRange? shared = null;
        foreach (TableLock each in plan.TableLocks)
        {
            if (plan.Catalog.FindTable(each.Id) is not { } table)
                continue;
            SlotRange home = RowSnapshot.RowsOf(table).Slots ?? SlotRange.All;
            shared = (shared ?? home) == home ? home : SlotRange.All;
        }

        return shared;
    }

    /// <summary>Creates the plan of a statement that rules have rewritten. It takes no fast path, and all its locks at the start.</summary>
    public static StatementPlan OfRules(Statement statement, RewrittenNode node, PlanContext plan)
    {
        OutputColumn[] columns = [.. (node.Main?.Rows.Columns ?? []).Select(static (column, i) => column with
        {
            Value = new SlotValue(column.Value.DeclaredType, column.Value.Modifier, i)
            {
                Origin = (column.Value as SlotValue)?.Origin ?? default,
            },
        })];
        return new(TagOf(statement), new QueryPlan(node, columns, IsCorrelated: false), columns.Length, TypesOf(plan.Parameters),
            plan.Catalog)
        {
            Assumptions = [.. plan.Values.Assumptions],
            Modifiers = node.Main?.Modifiers ?? [],
            ConstantError = node.Main?.ConstantError,
            ReturnsTid = node.Main?.ReturnsTid == true,
            Targets = [.. plan.Targets.Union(node.Queries.SelectMany(static query => query.Targets))],
            IsReusable = node.Queries.All(static query => query.IsReusable),
            Writes = true,
            CallsVolatileRoutine = node.Queries.Any(static query => query.CallsVolatileRoutine),
            MayWait = node.Queries.Any(static query => query.MayWait),
            FiresTriggers = node.Queries.Any(static query => query.FiresTriggers),
            KeepsSnapshot = true,
            TableLocks = [.. plan.TableLocks.Concat(node.Queries.SelectMany(static query => query.TableLocks))
                .GroupBy(static each => each.Id, static (_, modes) => modes.MaxBy(static each => each.Mode))],
            Estimates = plan.Estimates,
        };
    }

    /// <summary>Creates the plan of COPY FROM, whose rows come from the client.</summary>
    public static StatementPlan OfCopy(QueryPlan rows, PlanContext plan) => new("INSERT", rows, plan.Layout.Count, [], plan.Catalog)
    {
        Targets = plan.Targets,
        Writes = true,
        CallsVolatileRoutine = plan.CallsVolatileRoutine,
        ReadsWhileWriting = plan.CallsVolatileRoutine,
        FiresTriggers = plan.FiresTriggers,
        KeepsSnapshot = plan.KeepsSnapshot,
        TableLocks = [.. plan.TableLocks],
    };

    public static SqlException NotPopulated(string name) =>
        new(SqlState.NotInRequiredState, $"materialized view \"{name}\" has not been populated")
        {
            Hint = "Use the REFRESH MATERIALIZED VIEW command.",
        };
}
