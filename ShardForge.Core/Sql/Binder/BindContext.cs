using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Binder.Subqueries;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Rows.Locks;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Functions;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.Binder;

/// <summary>The state of binding one statement: its catalog, its parameters, the slots of its rows, and the objects that it uses.</summary>
/// <remarks>An expression can contain a subquery or call a routine, which needs a plan. The abstract members call up to the planner for
/// that.</remarks>
internal abstract class BindContext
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

    protected BindContext(CatalogImage catalog, EvaluationContext evaluation, ParameterTable parameters)
    {
        Catalog = catalog;
        Evaluation = evaluation;
        Parameters = parameters;
        parameters.ResolveTemplates(catalog);
        Types = new TypeBinder(this);
        for (int i = 0; parameters.Variables is { AreInRow: true } && i < parameters.Types.Count; i++)
            Layout.Allocate();
        Expressions = new ExpressionBinder(this);
    }

    public CatalogImage Catalog { get; }

    public EvaluationContext Evaluation { get; }

    /// <summary>The statement's parameters, or those of an inlined function while its body is bound.</summary>
    public ParameterTable Parameters { get; set; }

    public RowLayout Layout { get; } = new();

    /// <summary>The forms of the expressions if they are bound to be printed, and null otherwise.</summary>
    public WrittenForms? Written { get; init; }

    /// <summary>
    /// Counts volatile calls and locking clauses as they are bound. A query has side effects if the count grows while it is bound.
    /// </summary>
    public int SideEffects { get; set; }

    /// <summary>The slots of calls such as <c>txid_current()</c>, or null if there are none.</summary>
    public HashSet<int>? TransactionIdSlots { get; set; }

    public bool LocksRows { get; set; }

    /// <summary>Whether the expression has no plan around it, so that a routine cannot run as a step before it.</summary>
    public bool RefusesSteps { get; set; }

    /// <summary>Whether the expressions will run in a plan, so that a part of one may become a step.</summary>
    public bool MayAddSteps => !RefusesSteps && Written is null && !OnlyBinds;

    /// <summary>Collects the privilege errors of the CTE that is being bound, or is null if they are thrown at once.</summary>
    public DeferredDenial? Denial { get; set; }

    /// <summary>
    /// Takes one unit from the replanning budget, and returns false once it is spent. Nested subqueries multiply the plans that are tried,
    /// so conditions are pushed down only a limited number of times.
    /// </summary>
    public bool TryReplan() => ++_replanCount <= ReplansMax;

    public TypeBinder Types { get; }

    public UserOperators Operators => field?.Seal == (Seal ?? Seal.None) ? field : field = new UserOperators(this);

    /// <summary>What the stored definition that is being bound sees, or null while any other text is bound.</summary>
    public Seal? Seal => ExpressionSeal ?? (View is { } view ? Seal.Read(view.Text) : Parameters.Variables?.Seal);

    /// <summary>The same if that definition is an expression from <see cref="StoredSpelling"/>.</summary>
    public Seal? ExpressionSeal { get; private set; }

    /// <summary>Whether the body of a routine is bound as its author has written it, before its names are qualified.</summary>
    public bool IsOfNewBody { get => field && !IsInStoredText; set; }

    /// <summary>Sets <see cref="ExpressionSeal"/> until the result is disposed of.</summary>
    public SealScope Under(Seal? seal)
    {
        (Seal? outer, ExpressionSeal) = (ExpressionSeal, seal);
        return new SealScope(this, outer);
    }

    public readonly struct SealScope(BindContext plan, Seal? outer) : IDisposable
    {
        public void Dispose() => plan.ExpressionSeal = outer;
    }

    public ExpressionBinder Expressions { get; }

    /// <summary>The ids of the tables whose rows are written or locked.</summary>
    public List<long> Targets { get; } = [];

    /// <summary>
    /// Names the construct being bound, such as <c>a subquery</c>, if a recursive CTE reference is forbidden in it. Null where such a
    /// reference is allowed.
    /// </summary>
    public string? RecursionForbiddenIn { get; set; }

    /// <summary>The tables and views that the statement references. A stored definition records them as dependencies.</summary>
    public List<UsedRelation> Relations { get; } = [];

    /// <summary>The tables and views whose row type a function in FROM returns, with the columns bound for them.</summary>
    public List<UsedRowType> RowTypes => field ??= [];

    /// <summary>Whether an expression has one of the <see cref="CorrectedResults"/>. Known only with <see cref="Names"/>.</summary>
    public bool HasCorrectedResults { get; set; }

    /// <summary>The value of <c>merge_action()</c> and its scope, while the RETURNING list of MERGE is bound.</summary>
    public (Scope Scope, SlotValue Value)? MergeAction { get; set; }

    /// <summary>The user-defined types and routines that the statement references.</summary>
    public List<UsedObject> Objects { get; } = [];

    /// <summary>
    /// Collects name bindings for a definition that the catalog stores as text. Null for other statements, and while a nested stored
    /// definition is bound.
    /// </summary>
    public UsedNames? Names { get => IsInStoredText ? null : field; set => (field, OnlyBinds) = (value, value is not null); }

    /// <summary>Whether the plan is made only to collect <see cref="Names"/>, and never runs.</summary>
    public bool OnlyBinds { get; private set; }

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

    /// <summary>Whether each row must be done before the next is begun.</summary>
    /// <remarks>A statement that reads the numbers which it draws counts too, and so does a write that changes settings.</remarks>
    public bool CallsVolatileRoutine { get => field || Sequences.ReadsWhatItDraws || (Targets.Count > 0 && ChangesSettings); set; }

    /// <summary>Whether a step that has been bound so far calls <c>set_config</c>.</summary>
    public bool ChangesSettings { get; set; }

    /// <summary>The lists that are known to need steps, by their syntax, so that nested ones are not bound twice at each level.</summary>
    public Dictionary<object, CallOrder>? OrderedLists { get; set; }

    public SequenceUse Sequences { get; } = new();

    /// <summary>
    /// The bound bodies of inlined functions, so that each is bound once. A null entry means that the function runs as a plan step.
    /// </summary>
    public Dictionary<string, BoundExpression?> FunctionBodies { get => field ??= []; protected init; }

    /// <summary>The user-defined routines that the statement calls, including calls from inlined function bodies.</summary>
    public List<Routine> CalledRoutines { get => field ??= []; protected init; }

    /// <summary>The view whose definition is being bound, or null while the statement's own text is bound.</summary>
    public View? View { get; private set; }

    /// <summary>The bound constraints of user-defined types by OID, so that each is bound once; see <see cref="DomainBinder"/>.</summary>
    public Dictionary<uint, ValueCheck?> DomainChecks { get => field ??= []; protected init; }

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

    /// <summary>Binds a rule's text, or with null the statement's own. Unlike views, they alternate and do not nest.</summary>
    public T BindAs<T>(View? rule, Func<T> bind)
    {
        StackGuard.Check();
        using SealScope own = Under(seal: null);
        (View? outer, View) = (View, rule);
        T bound = bind();
        View = outer;
        return bound;
    }

    public T BindInside<T>(View view, Func<T> bind)
    {
        if (!(_openViews ??= []).Add(view.Id))
            throw new SqlException(SqlState.InvalidObjectDefinition,
                $"infinite recursion detected in {(view.IsCondition ? "policy" : "rules")} for relation \"{view.Name}\"");
        if (++_viewCount > ViewsMax)
            throw new SqlException(SqlState.StatementTooComplex, $"the statement expands more than {ViewsMax} views");
        T bound = BindAs(view, bind);
        _openViews.Remove(view.Id);
        return bound;
    }

    /// <summary>
    /// Returns the schemas to search for a name. A view or a stored body has qualified the names of all that users have defined, so no
    /// such object in the reader's search path can take the place of a built-in one.
    /// </summary>
    public IReadOnlyList<string> SchemasOf(ObjectName name)
    {
        bool isPinned = name.Pin is not null && (Seal is { IsNone: false } || Written is not null);
        bool isInBody = Parameters.Variables is { IsOfStoredBody: true } && ExpressionSeal is null && !IsOfNewBody;

        // A stored text may name the database as it was called then, or the template from which it was copied.
        if (View is null && !IsInStoredText && !isPinned)
            Evaluation.RequireOwnDatabase(name);
        return name.Schema is { } schema ? [Evaluation.ResolveSchema(schema)] : View is not null ? []
            : isInBody ? [.. Evaluation.SearchPath.Where(static each => each == "information_schema")] : Evaluation.SearchPath;
    }

    public SqlType? FindType(ObjectName name) => Catalog.Types.Find(name, SchemasOf(name), Evaluation.PrefersOwnNames);

    /// <summary>Whether a routine hides a built-in function with the same name and parameters.</summary>
    public bool ComesFirst(Routine routine) => (Evaluation.PrefersOwnNames && routine.Name == UuidFunctions.Version7)
        || Evaluation.SearchPath.SkipWhile(schema => schema != routine.Schema).Skip(1).Contains(SystemRelation.PgCatalog);

    /// <summary>
    /// Finds the routines with a name. A temporary function must be schema-qualified, so that it cannot shadow another function.
    /// </summary>
    public IReadOnlyList<Routine> FindRoutines(ObjectName name) =>
        Catalog.Defined.FindRoutines(name.Name,
        SchemasOf(name).Where(schema => name.Schema is not null || !SchemaNames.IsTemporary(schema))) is { Count: > 0 } found
        ? [.. found.Where(routine => routine.IsCallable && Seal?.Sees(routine.Oid) != false
            && (name.Pin is null || name.Pin == ObjectName.PinOf(routine.Oid)))] : [];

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
    public Table GetTable(ObjectName name) => FindTable(name) ?? throw (
        FindView(name) is not null ? ObjectFinder.WrongKind(ObjectKind.Table, name)
        : SystemRelation.TryGet(name.Schema ?? SystemRelation.PgCatalog, name.Name, out _)
            ? SqlException.NotSupported($"Changing the system relation \"{name.Name}\"", name.Position) : MissingRelation(name));

    public static SqlException MissingRelation(ObjectName name) =>
        new(SqlState.UndefinedTable, $"relation \"{name}\" does not exist", name.Position);

    /// <summary>Creates a context with its own row layout, for an expression such as a domain's CHECK.</summary>
    public abstract BindContext CreateInner(EvaluationContext? evaluation = null, ParameterTable? parameters = null);

    /// <summary>Plans a subquery and returns its value, or returns null if the expression is not a subquery.</summary>
    public abstract BoundExpression? TryBindSubquery(Expression expression, Scope scope);

    /// <summary>Plans a subquery that yields one row, and returns the values of its columns.</summary>
    public abstract BoundExpression[] BindRowSubquery(Query query, Scope scope);

    /// <summary>Plans a query that returns one row without columns.</summary>
    public abstract IBoundQuery PlanSingleRow();

    /// <summary>Plans a query that returns the value of an expression over the outer row.</summary>
    public abstract IBoundQuery PlanValue(BoundExpression value);

    /// <summary>Does the same after some steps, which share no cached result with their other uses.</summary>
    public abstract IBoundQuery PlanSteps(IEnumerable<Subquery> steps, BoundExpression value);

    /// <summary>Binds a call of a user-defined function or procedure, or returns null if a built-in function is meant.</summary>
    public abstract BoundExpression? TryBindRoutine(FunctionCall call, Scope scope);

    /// <summary>Resolves a call of a user-defined aggregate and casts its arguments, or returns null if a built-in one is meant.</summary>
    public abstract (ResolvedFunction Function, BoundExpression[] Arguments)? TryResolveAggregate(
        FunctionCall call, BoundExpression[] arguments);

    /// <summary>Binds a call of the function that is a part of an aggregate, an operator or a cast. It is computed in place.</summary>
    public abstract BoundExpression BindPart(RoutinePart part, BoundExpression[] arguments);

    /// <summary>Binds a call of a built-in function that returns a set, in a select list.</summary>
    public abstract BoundExpression BindSetCall(FunctionCall call, Scope scope);

    /// <summary>Binds a call of a built-in function that has to wait, such as <c>nextval</c>, or returns null for any other.</summary>
    public abstract BoundExpression? TryBindWaitingCall(FunctionCall call, BoundExpression[] arguments, Scope scope);
}
