using ShardForge.Sql.Catalog;
using ShardForge.Sql.Execution;
using ShardForge.Sql.Language;
using ShardForge.Sql.Language.Syntax;
using ShardForge.Sql.Objects;
using ShardForge.Sql.Plan.Costs;
using ShardForge.Sql.Plan.Expressions;
using ShardForge.Sql.Procedures;
using ShardForge.Sql.Session.Locks;
using ShardForge.Sql.Session.Temporary;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Plan;

/// <summary>What all parts of one statement's planning share.</summary>
internal sealed class PlanContext
{
    // A view that reads another one twice doubles the work with each level, so their number has a bound as their depth has.
    private const int StoredDepthMax = 100;
    private const int ViewsMax = 10_000;
    private const int ReplansMax = 1_000;

    private HashSet<long>? _openViews;
    private int _storedDepth;
    private int _viewCount;
    private int _replanCount;

    public PlanContext(CatalogImage catalog, EvaluationContext evaluation, ParameterTable parameters)
    {
        Catalog = catalog;
        Evaluation = evaluation;
        Parameters = parameters;
        Types = new TypeBinder(this);
        for (int i = 0; parameters.Variables is { AreInRow: true } && i < parameters.Types.Count; i++)
            Layout.Allocate();
        Subqueries = new SubqueryBinder(this);
        Expressions = new ExpressionBinder(this);
        Queries = new QueryPlanner(this);
    }

    public CatalogImage Catalog { get; }

    public EvaluationContext Evaluation { get; }

    public ParameterTable Parameters { get; }

    public RowLayout Layout { get; } = new();

    public Estimates Estimates => field ??= new Estimates(Evaluation.Server?.Session.Engine.Statistics);

    public long WorkBytes => field > 0 ? field : field = Evaluation.Server?.Session.Memory.WorkBytes ?? long.MaxValue;

    /// <summary>Counts volatile calls and locking clauses as they are bound. A query has some if it grows meanwhile.</summary>
    public int SideEffects { get; set; }

    public bool LocksRows { get; set; }

    /// <summary>Nested queries multiply the plans that are tried, so conditions are pushed down only a bounded number of times.</summary>
    public bool TryReplan() => ++_replanCount <= ReplansMax;

    public TypeBinder Types { get; }

    public ExpressionBinder Expressions { get; }

    public SubqueryBinder Subqueries { get; }

    public QueryPlanner Queries { get; }

    /// <summary>Statements in WITH that change rows. They run whether somebody reads their rows or not.</summary>
    public List<PlanNode> Changes { get; } = [];

    /// <summary>The statement reads a table between its writes to it, so it has to read from a frozen view.</summary>
    public bool ReadsWhileWriting { get; set; }

    /// <summary>The inner queries and calls of the scope run between the writes of the statement, and must not see them.</summary>
    public void HideWritesFrom(Scope scope) => ReadsWhileWriting |= scope.Subqueries.Exists(
        query => query.Arguments is null ? MayReadTarget : query.Query.Node is RoutineCallNode { IsVolatile: false });

    // The target itself is among the relations once.
    private bool MayReadTarget =>
        Relations.Count(read => Targets.Contains(read.Id)) > 1
            || Relations.Exists(read => Catalog.TryGetView(read.Schema, read.Name, out _));

    /// <summary>Ids of the tables whose rows are written or locked.</summary>
    public List<long> Targets { get; } = [];

    /// <summary>The part of a query, as <c>a subquery</c>, in which a recursive query may not use its own rows; null: it may.</summary>
    public string? NoRecursionIn { get; set; }

    /// <summary>Tables and views that were read, for who keeps the query.</summary>
    public List<UsedRelation> Relations { get; } = [];

    /// <summary>Tables and views whose rows come from a function behind FROM, with the columns that it was given for them.</summary>
    public List<UsedRowType> RowTypes => field ??= [];

    /// <summary>Tables of which a grouped query shows more than it groups by, since it groups by their primary keys.</summary>
    public HashSet<long> GroupedByKey => field ??= [];

    /// <summary>User-defined types and routines that were named.</summary>
    public List<UsedObject> Objects { get; } = [];

    /// <summary>Collects what names mean, for a text that the catalog keeps. Null for other statements, and inside other texts.</summary>
    public UsedNames? Names { get => IsInStoredText ? null : field; set; }

    /// <summary>The relations that the statement uses, in the order in which it names them, each with its table lock.</summary>
    public List<TableLock> TableLocks { get; } = [];

    /// <summary>
    /// What the statement does depends on who holds its rows, or must not be done twice, so it cannot rely on validation.
    /// </summary>
    public bool NeedsLocks { get; set; }

    public void NoteRelation(long id)
    {
        if (!TableLocks.Exists(each => each.Id == id))
            TableLocks.Add(new TableLock(id, TableLockMode.AccessShare));
    }

    public void AddTarget(long table, TableLockMode mode)
    {
        Targets.Add(table);
        NoteRelation(table);
        int at = TableLocks.FindIndex(each => each.Id == table);
        TableLocks[at] = TableLocks[at].Mode < mode ? new TableLock(table, mode) : TableLocks[at];
    }

    public bool CallsVolatileRoutine { get; set; }

    /// <summary>Functions that are computed in place, each bound once; null: it runs as a step of the plan.</summary>
    public Dictionary<string, BoundExpression?> FunctionBodies { get => field ??= []; private init; }

    /// <summary>The user-defined routines that are called, also from the bodies of functions that are computed in place.</summary>
    public List<Routine> CalledRoutines { get => field ??= []; private init; }

    /// <summary>The query of the cursor that is declared; null: none is.</summary>
    public Query? CursorQuery { get; init; }

    /// <summary>The table whose primary key follows the columns of <see cref="CursorQuery"/>; null: its rows are not those of
    /// one table.</summary>
    public Table? CursorTable { get; set; }

    /// <summary>The view whose text is being bound; null: that of the statement.</summary>
    public View? View { get; private set; }

    /// <summary>The id of the materialized view that the statement fills.</summary>
    public long RefreshedView { get; init; }

    /// <summary>The name of a materialized view that is read and has no rows yet. Only running the statement is an error.</summary>
    public string? UnpopulatedView { get; set; }

    /// <summary>For an expression with a row of its own, such as the check of a domain.</summary>
    public PlanContext CreateInner(EvaluationContext? evaluation = null, ParameterTable? parameters = null) =>
        new(Catalog, evaluation ?? Evaluation, parameters ?? new ParameterTable([], names: null))
        {
            FunctionBodies = FunctionBodies,
            CalledRoutines = CalledRoutines,
            DomainChecks = DomainChecks,
        };

    /// <summary>The constraints of user-defined types by their oids, each bound once; see <see cref="DomainBinder"/>.</summary>
    public Dictionary<uint, ValueCheck?> DomainChecks { get => field ??= []; private init; }

    /// <summary>Binds a text of the catalog. What it names is not named by the statement.</summary>
    public T BindStoredText<T>(Func<T> bind)
    {
        StackGuard.Check();
        (int relations, int objects, int rowTypes) = (Relations.Count, Objects.Count, RowTypes.Count);
        _storedDepth++;
        try
        {
            return _storedDepth > StoredDepthMax ? throw StackGuard.TooDeep() : bind();
        }
        finally
        {
            _storedDepth--;
            Relations.RemoveRange(relations, Relations.Count - relations);
            Objects.RemoveRange(objects, Objects.Count - objects);
            RowTypes.RemoveRange(rowTypes, RowTypes.Count - rowTypes);
        }
    }

    public bool IsInStoredText => _storedDepth > 0;

    public T BindInside<T>(View view, Func<T> bind)
    {
        if (!(_openViews ??= []).Add(view.Id))
            throw new SqlException(RuntimeState.InvalidObjectDefinition,
                $"infinite recursion detected in rules for relation \"{view.Name}\"");
        if (++_viewCount > ViewsMax)
            throw new SqlException(SqlState.StatementTooComplex, $"the statement expands more than {ViewsMax} views");
        (View? outer, View) = (View, view);
        T bound = bind();
        View = outer;
        _openViews.Remove(view.Id);
        return bound;
    }

    /// <summary>Where a name is looked for. A view has its names with schemas, so the search path of who reads it has no say.</summary>
    public IReadOnlyList<string> SchemasOf(ObjectName name) =>
        name.Schema is { } schema ? [Evaluation.ResolveSchema(schema)] : View is null ? Evaluation.SearchPath : [];

    /// <summary>A temporary function is found only with its schema, so that it cannot take the place of another one.</summary>
    public IReadOnlyList<Routine> FindRoutines(ObjectName name) =>
        Catalog.Defined.FindRoutines(name.Name,
            SchemasOf(name).Where(schema => name.Schema is not null || !TemporarySchemas.IsOne(schema)));

    /// <returns>Null: there is none, or a table comes before it.</returns>
    public View? FindView(ObjectName name)
    {
        foreach (string each in SchemasOf(name))
        {
            if (Catalog.TryGetView(each, name.Name, out View? view))
                return view;
            if (Catalog.TryGetTable(each, name.Name, out _))
                return null;
        }

        return null;
    }

    /// <summary>By the name that a statement gives, in its schema or those of the search path.</summary>
    public Table? FindTable(ObjectName name)
    {
        foreach (string each in SchemasOf(name))
        {
            if (Catalog.TryGetTable(each, name.Name, out Table? table) || Catalog.TryGetView(each, name.Name, out _))
                return table;
        }

        return null;
    }

    /// <exception cref="SqlException">42P01: there is none.</exception>
    public Table GetTable(ObjectName name) => FindTable(name) ?? throw (FindView(name) is null
        ? MissingRelation(name)
        : ObjectFinder.WrongKind(ObjectKind.Table, name));

    public static SqlException MissingRelation(ObjectName name) =>
        new(SqlState.UndefinedTable, $"relation \"{name}\" does not exist", name.Position);
}
