using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Binder.Subqueries;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Executor;
using ShardForge.Sql.Executor.Changes;
using ShardForge.Sql.Executor.Operators;
using ShardForge.Sql.Planner.Joins;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Planner.Changes;

/// <summary>
/// The target of INSERT, UPDATE or DELETE: a table, or an automatically updatable view of a table. The WHERE conditions of the views apply
/// as well.
/// </summary>
internal sealed class ModifyTarget
{
    private const string NotStored = "View columns that are not columns of their base relation are not updatable.";

    private readonly PlanContext _plan;

    // Set only if the target is a view: the view's definition, and the relation that it selects from.
    private readonly View? _view;
    private readonly ModifyTarget? _inner;
    private readonly DerivedItem? _rows;
    private readonly List<ShownColumn> _shown = [];

    /// <remarks><paramref name="lastView"/> is the id of a view that is not looked into, because its rules are being applied.</remarks>
    public ModifyTarget(PlanContext plan, NamedTable source, Privileges needed, long lastView = 0, bool ignoresTriggers = false)
    {
        _plan = plan;
        new TriggerPlanner(plan).RefuseTransition(source.Name);
        if (SystemRelation.TryGet(source.Name.Schema ?? SystemRelation.PgCatalog, source.Name.Name, out _)
            && plan.FindTable(source.Name) is null && plan.FindView(source.Name) is null)
        {
            throw SqlException.NotSupported($"Changing the system catalog {source.Name.Name}", source.Position);
        }

        _view = plan.FindView(source.Name);
        if (_view is null)
        {
            Item = new RelationBinder(plan).BindTable(source, needed);
            Names = Item.Names;
            Security = RowSecurityPlanner.For(plan, Item);
            return;
        }

        Names = ViewExpander.BindNames(plan, _view, source, needed);

        // A stored text may change a view whose rules or triggers are created later, as when a dump is restored.
        bool isLast = _view.Id == lastView
            || (plan.OnlyBinds && (FindSimple(_view) is null || plan.Catalog.FindRules(_view.Id)?.Rewrites.Count > 0));
        TriggerPlanner triggers = new(plan);
        if ((isLast ? triggers.CreateStandIn(_view) : ignoresTriggers ? null : triggers.FindStandIn(_view, needed)) is { } standIn)
        {
            (Item, HasTriggersInstead) = (new TableItem(standIn, Names), true);
            _rows = needed.HasFlag(Privileges.Insert) ? null : ReadAll(_view);
            _view = null;
            return;
        }

        SelectBody select = FindSimple(_view) ?? throw NotUpdatable(_view);
        _inner = Inside(() => new ModifyTarget(plan, (NamedTable)select.From[0], needed, lastView, ignoresTriggers));
        (Item, HasTriggersInstead, _rows, Security) = (_inner.Item, _inner.HasTriggersInstead, _inner._rows, _inner.Security);
        _shown = Inside(() => BindItems(select));
        foreach ((ScopeColumn column, (BoundExpression value, _, _)) in Names.Columns.Zip(_shown))
        {
            column.Original = value is SlotValue slot ? _inner.Names.Columns.FirstOrDefault(each => each.UsedSlot == slot.Slot) : null;
            column.Computation = column.Original is not null ? column.Original.Computation
                : ReferenceEquals(value.DeclaredType, value.DeclaredType.AsColumn) && !SlotFinder.Any(value, NeedsStep) ? value : null;
        }

        bool NeedsStep(int slot) => Item.Names.FindSlot(slot) < 0;
    }

    /// <summary>A column of the view, with the subqueries and calls that it needs, and the columns below whose slots it reads.</summary>
    private sealed record ShownColumn(BoundExpression Value, List<Subquery> Steps, ScopeColumn[] Reads);

    public TableItem Item { get; }

    /// <summary>The columns as the statement sees them.</summary>
    public ScopeTable Names { get; }

    /// <summary>Whether <see cref="Item"/> only stands for a view that is changed by its INSTEAD OF triggers.</summary>
    public bool HasTriggersInstead { get; }

    /// <summary>Where UPDATE and DELETE find their rows.</summary>
    public JoinItem Rows => _rows ?? (JoinItem)Item;

    /// <summary>The table's row-level security, or null if none applies.</summary>
    public RowSecurityPlanner? Security { get; }

    /// <inheritdoc cref="RowUpdate.OldRow"/>
    public SlotCopies OldRow { get; } = new();

    public bool IsView => _view is not null || HasTriggersInstead;

    public string? ViewName => _view?.Name;

    /// <summary>Returns the table's columns with the defaults that an INSERT uses.</summary>
    /// <remarks>A view's default comes before the table's, and a column of a view has the default of its domain.</remarks>
    public IReadOnlyList<Column> GetColumnsToInsert() => _view?.Columns.Any(static column => column.Default is not null) == true
        ? [.. GetInheritedColumns().Select((column, i) => FindDefault(i) is not { } text ? column
            : column is { Identity: IdentityKind.Always } or { Generated: not null }
            ? throw SqlException.NotSupported("The default of a view for a column that is always generated")
            : column with { Default = text, SequenceId = null, Identity = IdentityKind.None })]
        : GetInheritedColumns();

    /// <summary>Returns a column with the default that an UPDATE uses, which a view does not take from its table.</summary>
    public Column GetColumnToUpdate(int ordinal) =>
        _view is null ? TableColumns[ordinal] : WithViewDefault(TableColumns[ordinal]) with { Default = FindDefault(ordinal) };

    private string? FindDefault(int ordinal) => _view!.Columns
        .Where((column, i) => column.Default is not null && IsColumn(Names.Columns[i], ordinal)).FirstOrDefault()?.Default;

    public bool IsStored(ScopeColumn shown) => Enumerable.Range(0, Item.Table.Columns.Count).Any(ordinal => IsColumn(shown, ordinal));

    /// <exception cref="SqlException">42501: the user may not read this column of the table.</exception>
    public void RequireReadable(int ordinal) =>
        (Names.Columns.FirstOrDefault(shown => IsColumn(shown, ordinal)) ?? Item.Names.Columns[ordinal]).Read(table: null);

    private bool IsColumn(ScopeColumn shown, int ordinal) =>
        _inner is null ? shown == Item.Names.Columns[ordinal] : shown.Original is { } original && _inner.IsColumn(original, ordinal);

    private IReadOnlyList<Column> GetInheritedColumns() => _inner is null || (_inner._inner is null && HasTriggersInstead)
        ? TableColumns
        : _inner._inner is not null ? _inner.GetColumnsToInsert()
        : [.. TableColumns.Select((column, i) => column is { Generated: null, DeclaredType.Definition.Default: not null }
            && Names.Columns.Any(shown => shown.Original == Item.Names.Columns[i]) ? WithViewDefault(column) : column)];

    private IReadOnlyList<Column> TableColumns =>
        Item.Table.Parent == 0 ? Item.Table.Columns : [.. Item.Table.Columns.Select(each => _plan.Catalog.WithIdentity(Item.Table, each))];

    /// <summary>Returns a table's column without a default of its own, as a view shows it.</summary>
    private static Column WithViewDefault(Column column) => column with { Default = null, SequenceId = null };

    /// <summary>Returns the view's SELECT if each row of the view is one row of a single relation, and null otherwise.</summary>
    public static SelectBody? FindSimple(View view) =>
        view is { IsMaterialized: false, Sources.Count: > 0, Query: { With: null, Limit: null, Offset: null } }
        && view.Query.Body is SelectBody { From: [NamedTable], IsDistinct: false, DistinctOn: [], GroupBy: [], Having: null } select
            ? select : null;

    private static SqlException NotUpdatable(View view) => new(SqlState.NotInRequiredState, $"cannot change view \"{view.Name}\"")
    {
        Hint = "Only views that select from a single table or view, without grouping, DISTINCT, WITH or LIMIT, are updatable.",
    };

    // A trigger gets every column, so each needs a slot.
    private DerivedItem ReadAll(View view)
    {
        foreach (ScopeColumn column in Names.Columns)
            _ = column.Slot;
        QueryPlan query = _plan.BindStoredText(() => ViewExpander.Plan(_plan, view));
        return new DerivedItem(query with { Columns = [.. query.Columns.Take(view.Columns.Count)] }, Names);
    }

    private T Inside<T>(Func<T> bind) => _plan.BindStoredText(() => _plan.BindInside(_view!, bind));

    private Scope CreateScope() => new(outer: null) { Tables = { _inner!.Names } };

    private IEnumerable<ScopeColumn> ColumnsBelow => _inner?.Names.Columns.Concat(_inner.ColumnsBelow) ?? [];

    /// <summary>Ends a trial binding, so that what RETURNING reads does not count as read before the write.</summary>
    public void ForgetSlotReads()
    {
        foreach (ScopeColumn column in Names.Columns.Concat(ColumnsBelow))
            column.IsSlotRead = false;
    }

    /// <summary>Binds the view's columns. What they read counts only once the statement reads them, also for privileges.</summary>
    private List<ShownColumn> BindItems(SelectBody select)
    {
        ScopeColumn[] below = [.. ColumnsBelow];
        string?[] denials = Array.ConvertAll(below, static column => column.PermissionError);
        Array.ForEach(below, static column => column.PermissionError = null);
        List<ShownColumn> shown = [];
        foreach (SelectItem item in select.Items)
        {
            Scope scope = CreateScope();
            List<OutputColumn> columns = BindItem(item, scope);
            ScopeColumn[] reads = Array.FindAll(below, static column => column.IsSlotRead);
            Array.ForEach(reads, static column => column.IsSlotRead = false);
            shown.AddRange(columns.Select(column => new ShownColumn(column.Value, scope.Subqueries, reads)));
        }

        for (int i = 0; i < below.Length; i++)
            below[i].PermissionError = denials[i];
        string? denial = Array.Find(below, static column => column is { IsNamed: true, PermissionError: not null })?.PermissionError;
        foreach (ScopeColumn column in Names.Columns)
            column.PermissionError ??= denial;
        return shown;
    }

    private List<OutputColumn> BindItem(SelectItem item, Scope scope)
    {
        try
        {
            return new SelectPlanner(_plan).BindItems([item], scope);
        }
        catch (SqlException error) when (error.SqlState is SqlState.GroupingError or SqlState.WindowingError
            or SqlState.FeatureNotSupported)
        {
            throw NotUpdatable(_view!);
        }
    }

    /// <summary>
    /// Resolves an assigned column to its ordinal in the table, and checks that the user and the owners of the views may write it.
    /// </summary>
    public int Find(AssignmentTarget target, Privileges wanted)
    {
        ScopeColumn column = Names.CandidatesFor(target.Column).Select(at => Names.Columns[at])
            .FirstOrDefault(each => each.IsVisible && each.Name == target.Column)
            ?? throw new SqlException(SqlState.UndefinedColumn, $"column \"{target.Column}\" of relation \"{Names.Name}\" does not exist",
                target.Position);
        _plan.Names?.Columns.Add(new UsedColumn(target.Position, Qualifiers: 0, Names, column) { IsTarget = true });
        return Find(column, wanted);
    }

    public int Find(ScopeColumn column, Privileges wanted)
    {
        _plan.Names?.Assigned.Add(column);
        int place = Names.CandidatesFor(column.Name).FirstOrDefault(at => Names.Columns[at] == column, Names.Columns.Count);
        if (_view is null ? place >= Item.Table.Columns.Count : column.Original is null)
            throw new SqlException(SqlState.FeatureNotSupported,
                $"cannot change column \"{column.Name}\", which is not stored")
            { Detail = NotStored };
        Authorization.CheckColumn(_plan, _view?.Id ?? Item.Table.Id, _view is null ? Item.Table.Columns[place].Id : place + 1, wanted);
        if (!IsView && wanted == Privileges.Update && Authorization.FindIndexDenial(
            _plan.Evaluation, Item.Table, Item.Table.Indexes.Where(index => index.DependsOn(Item.Table.Columns[place]))) is { } denial)
            throw denial;
        return _view is null ? place : Inside(() => _inner!.Find(column.Original!, wanted));
    }

    /// <summary>Binds the WHERE conditions of the views, innermost first. Their subqueries are added to <paramref name="scope"/>.</summary>
    /// <remarks>In a scan, the conditions up to a security barrier are not returned, but become a barrier of <see cref="Item"/>.</remarks>
    public List<BoundExpression> BindConditions(Scope scope, bool isOfScan = true)
    {
        if (_view is null)
            return [];
        List<BoundExpression> conditions =
            [.. _inner!.BindConditions(scope, isOfScan), .. BindCondition(scope) is { } own ? Conjunction.Split(own) : []];
        if (!isOfScan || !_view.Has("security_barrier") || conditions.Count == 0)
            return conditions;
        if (HasTriggersInstead)
            throw SqlException.NotSupported("A security barrier over a view with triggers");
        Item.Barriers.Add(conditions);
        return [];
    }

    private BoundExpression? BindCondition(Scope around)
    {
        if (FindSimple(_view!)!.Where is not { } where)
            return null;
        Scope scope = CreateScope();
        BoundExpression condition = Inside(() => _plan.Expressions.BindCondition(where, scope, "WHERE"));
        around.Subqueries.AddRange(scope.Subqueries);
        return condition;
    }

    /// <summary>Gives another row of the table, such as EXCLUDED, the column names that the statement sees through the views.</summary>
    public ScopeTable Rename(ScopeTable row) => _inner?.Rename(row) is not { } inner ? row : new ScopeTable(row.Name,
        [.. Names.Columns.Select(column => new ScopeColumn(_plan.Layout, column.Name, column.DeclaredType, column.Modifier)
        {
            IsHidden = column.IsHidden,
            PermissionError = column.PermissionError,
            Original = inner.Columns.Where((_, i) => _inner.Names.Columns[i] == column.Original).FirstOrDefault(),
        })]);

    /// <summary>
    /// Throws if the statement reads the slot of a column that a view computes. Target rows come from the table, which lacks it.
    /// </summary>
    /// <remarks><paramref name="names"/> is an additional row to check, created by <see cref="Rename"/>.</remarks>
    public void RequireStoredColumns(ScopeTable? names = null)
    {
        if (names is not null)
            RequireStoredColumns();
        if (_view is not null
            && (names ?? Names).Columns.FirstOrDefault(static each => each.IsSlotRead && each.Original is null) is { } computed)
            throw SqlException.NotSupported($"Reading the computed column \"{computed.Name}\" of a view that is changed");
        _inner?.RequireStoredColumns();
    }

    /// <summary>
    /// Adds the operators that run after the write: WITH CHECK OPTION if <paramref name="hasNewRows"/> is true, and the view's computed
    /// columns that RETURNING reads, which must be bound already.
    /// </summary>
    public PlanNode Finish(PlanNode node, bool hasNewRows, bool isCascaded = false)
    {
        if (_view is null)
            return node;
        (Scope check, Scope steps) = (CreateScope(), CreateScope());
        BoundExpression? condition = hasNewRows && (isCascaded || _view.CheckOption is not null) ? BindCondition(check) : null;
        int[] computed = [.. Enumerable.Range(0, _view.Columns.Count).Where(i => Names.Columns[i] is { Original: null, IsSlotRead: true })];
        foreach (ScopeColumn column in computed.SelectMany(i => _shown[i].Reads))
            column.IsSlotRead = true;
        node = _inner!.Finish(node, hasNewRows, isCascaded || _view.CheckOption == "cascaded");
        if (condition is not null)
            node = new ViewCheckNode(AddSteps(node, check), condition, _view.Name);
        steps.Subqueries.AddRange(computed.SelectMany(i => _shown[i].Steps).Distinct());
        return computed.Length == 0 ? node : new ProjectNode(AddSteps(node, steps),
            Array.ConvertAll(computed, i => _shown[i].Value), Array.ConvertAll(computed, i => Names.Columns[i].Slot));
    }

    private PlanNode AddSteps(PlanNode change, Scope scope)
    {
        _plan.HideWritesFrom(scope);
        return SubqueryBinder.Apply(change, scope);
    }
}
