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

/// <summary>The state shared by all binders and planners while one statement is planned.</summary>
internal sealed class PlanContext
{
    // Views that each reference another view twice double the work with each level, so both the depth and the number of expansions are
    // limited.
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

    /// <summary>
    /// Counts volatile calls and locking clauses as they are bound. A query has side effects if the count grows while it is bound.
    /// </summary>
    public int SideEffects { get; set; }

    public bool LocksRows { get; set; }

    /// <summary>Whether an INSERT takes its rows from the <c>literal_rows</c> fast path.</summary>
    public bool HasLiteralRows { get; set; }

    /// <summary>
    /// Takes one unit from the replanning budget, and returns false once it is spent. Nested subqueries multiply the plans that are tried,
    /// so conditions are pushed down only a limited number of times.
    /// </summary>
    public bool TryReplan() => ++_replanCount <= ReplansMax;

    public TypeBinder Types { get; }

    public ExpressionBinder Expressions { get; }

    public SubqueryBinder Subqueries { get; }

    public QueryPlanner Queries { get; }

    /// <summary>The data-modifying CTEs, which run whether or not their rows are read.</summary>
    public List<PlanNode> Changes { get; } = [];

    /// <summary>
    /// Whether the statement reads a table between its writes to that table. Such reads must use a frozen view without the statement's own
    /// writes.
    /// </summary>
    public bool ReadsWhileWriting { get; set; }

    /// <summary>
    /// Notes that the scope's subqueries and function calls run between the statement's writes, and must not see those writes.
    /// </summary>
    public void HideWritesFrom(Scope scope) => ReadsWhileWriting |= scope.Subqueries.Exists(
        query => query.Arguments is null ? MayReadTarget : query.Query.Node is RoutineCallNode { IsVolatile: false });

    // The target is always in Relations once, so a second entry is a read. A view may read the target too.
    private bool MayReadTarget =>
        Relations.Count(read => Targets.Contains(read.Id)) > 1
            || Relations.Exists(read => Catalog.TryGetView(read.Schema, read.Name, out _));

    /// <summary>The ids of the tables whose rows are written or locked.</summary>
    public List<long> Targets { get; } = [];

    /// <summary>
    /// Names the construct being bound, such as <c>a subquery</c>, if a recursive CTE reference is forbidden in it. Null where such a
    /// reference is allowed.
    /// </summary>
    public string? NoRecursionIn { get; set; }

    /// <summary>The tables and views that the statement references. A stored definition records them as dependencies.</summary>
    public List<UsedRelation> Relations { get; } = [];

    /// <summary>The tables and views whose row type a function in FROM returns, with the columns bound for them.</summary>
    public List<UsedRowType> RowTypes => field ??= [];

    /// <summary>The tables whose primary key a grouped query relies on in order to select columns that are not in GROUP BY.</summary>
    public HashSet<long> GroupedByKey => field ??= [];

    /// <summary>The user-defined types and routines that the statement references.</summary>
    public List<UsedObject> Objects { get; } = [];

    /// <summary>
    /// Collects name bindings for a definition that the catalog stores as text. Null for other statements, and while a nested stored
    /// definition is bound.
    /// </summary>
    public UsedNames? Names { get => IsInStoredText ? null : field; set; }

    /// <summary>The table locks that the statement needs, in the order in which it names the relations.</summary>
    public List<TableLock> TableLocks { get; } = [];

    /// <summary>
    /// Whether the statement must take row locks and cannot rely on optimistic validation, because its result depends on who holds its rows
    /// or it must not run twice.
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

    /// <summary>
    /// The bound bodies of inlined functions, so that each is bound once. A null entry means that the function runs as a plan step.
    /// </summary>
    public Dictionary<string, BoundExpression?> FunctionBodies { get => field ??= []; private init; }

    /// <summary>The user-defined routines that the statement calls, including calls from inlined function bodies.</summary>
    public List<Routine> CalledRoutines { get => field ??= []; private init; }

    /// <summary>The query of the cursor being declared, or null for other statements.</summary>
    public Query? CursorQuery { get; init; }

    /// <summary>
    /// The table whose primary key is appended to the columns of <see cref="CursorQuery"/> for WHERE CURRENT OF. Null if the cursor's rows
    /// are not those of a single table.
    /// </summary>
    public Table? CursorTable { get; set; }

    /// <summary>The view whose definition is being bound, or null while the statement's own text is bound.</summary>
    public View? View { get; private set; }

    /// <summary>The id of the materialized view that the statement fills.</summary>
    public long RefreshedView { get; init; }

    /// <summary>
    /// The name of an unpopulated materialized view that the statement reads. Planning such a statement is allowed, but running it is an
    /// error.
    /// </summary>
    public string? UnpopulatedView { get; set; }

    /// <summary>Creates a context with its own row layout, for an expression such as a domain's CHECK.</summary>
    public PlanContext CreateInner(EvaluationContext? evaluation = null, ParameterTable? parameters = null) =>
        new(Catalog, evaluation ?? Evaluation, parameters ?? new ParameterTable([], names: null))
        {
            FunctionBodies = FunctionBodies,
            CalledRoutines = CalledRoutines,
            DomainChecks = DomainChecks,
        };

    /// <summary>The bound constraints of user-defined types by OID, so that each is bound once; see <see cref="DomainBinder"/>.</summary>
    public Dictionary<uint, ValueCheck?> DomainChecks { get => field ??= []; private init; }

    /// <summary>
    /// Binds a definition stored in the catalog. The objects that it references are not recorded as dependencies of the statement.
    /// </summary>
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

    /// <summary>
    /// Returns the schemas to search for a name. A view's definition has qualified names, so the reader's search path does not apply inside
    /// it.
    /// </summary>
    public IReadOnlyList<string> SchemasOf(ObjectName name) =>
        name.Schema is { } schema ? [Evaluation.ResolveSchema(schema)] : View is null ? Evaluation.SearchPath : [];

    /// <summary>
    /// Finds the routines with a name. A temporary function must be schema-qualified, so that it cannot shadow another function.
    /// </summary>
    public IReadOnlyList<Routine> FindRoutines(ObjectName name) =>
        Catalog.Defined.FindRoutines(name.Name,
            SchemasOf(name).Where(schema => name.Schema is not null || !TemporarySchemas.IsOne(schema)));

    /// <summary>Finds a view by name. Returns null if there is none, or if a table earlier in the search path shadows it.</summary>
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

    /// <summary>Finds a table in the given schema or the search path. Returns null if there is none, or if a view shadows it.</summary>
    public Table? FindTable(ObjectName name)
    {
        foreach (string each in SchemasOf(name))
        {
            if (Catalog.TryGetTable(each, name.Name, out Table? table) || Catalog.TryGetView(each, name.Name, out _))
                return table;
        }

        return null;
    }

    /// <exception cref="SqlException">42P01: the table does not exist.</exception>
    public Table GetTable(ObjectName name) => FindTable(name) ?? throw (FindView(name) is null
        ? MissingRelation(name)
        : ObjectFinder.WrongKind(ObjectKind.Table, name));

    public static SqlException MissingRelation(ObjectName name) =>
        new(SqlState.UndefinedTable, $"relation \"{name}\" does not exist", name.Position);
}
