using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Binder.Subqueries;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.Executor;
using ShardForge.Sql.Executor.Operators;
using ShardForge.Sql.Planner.Changes;
using ShardForge.Sql.Planner.Joins;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;

namespace ShardForge.Sql.Planner.Rules;

/// <summary>A statement that is being rewritten, bound for one of the resulting queries: its rows, and the values of OLD and NEW.</summary>
/// <remarks>Its names stay in a scope of their own, so the statement and the rule do not see each other's tables or variables.</remarks>
internal sealed class RuleInput
{
    private readonly PlanContext _plan;
    private readonly RuleQuery _query;
    private readonly RelationEntry _relation;
    private readonly ModifyPlanner _changes;

    // For an INSERT: how the value of each column is bound, or null where the default applies.
    private Func<Scope, BoundExpression>?[] _given = [];

    /// <summary>Takes the target and the FROM items of an UPDATE or DELETE that is being planned itself.</summary>
    public RuleInput(PlanContext plan, RuleQuery query, RelationEntry relation, ModifyTarget target, Scope scope, List<JoinItem> items) =>
        (_plan, _query, _relation, _changes, Target, Scope, Items) = (plan, query, relation, new ModifyPlanner(plan), target, scope, items);

    public ModifyTarget Target { get; }

    public List<JoinItem> Items { get; }

    public List<BoundExpression> Conditions { get; } = [];

    /// <summary>For an INSERT: the columns that it gives, as it names them and as the relation with the rules does.</summary>
    public List<(string Written, string Name)> GivenColumns { get; } = [];

    private Scope Scope { get; }

    /// <summary>Binds the statement's rows.</summary>
    /// <param name="plan">The plan of the resulting query.</param>
    /// <param name="query">The statement.</param>
    /// <param name="relation">The relation with the rules, which is the statement's target or lies below it.</param>
    /// <param name="readsRow">Whether the rule refers to OLD or NEW.</param>
    /// <param name="bindsAll">Whether to check the values too, which are otherwise bound only where the rule uses them.</param>
    public static RuleInput Bind(PlanContext plan, RuleQuery query, RelationEntry relation, bool readsRow, bool bindsAll = false) =>
        plan.BindAs(query.Context, () =>
        {
            Scope scope = new(new ModifyPlanner(plan).CreateScope(query.With, around: null));
            RuleInput input = new(plan, query, relation, query.BindTarget(plan, relation), scope, []);
            if (query.Statement is Insert insert)
                input.BindRows(insert, bindsAll);
            else if (query.Statement is Update update)
                input.BindRows(update.From, update.Where, bindsAll ? update.Assignments : [], readsRow);
            else
                input.BindRows(((Delete)query.Statement).Using, ((Delete)query.Statement).Where, [], readsRow);
            return input;
        });

    private void BindRows(IReadOnlyList<TableSource> from, Expression? where, IReadOnlyList<Assignment> checkedNow, bool readsRow)
    {
        if (where is CurrentRowOf)
            throw SqlException.NotSupported("WHERE CURRENT OF on a relation with rules", where.Position);
        Scope.Tables.Add(Target.Names);
        Conditions.AddRange(Target.BindConditions(Scope));
        Items.AddRange(new FromBinder(_plan).Bind(from, Scope, Conditions));
        if (where is not null)
            Conditions.AddRange(Conjunction.Split(_plan.Expressions.BindCondition(where, Scope, "WHERE")));
        _plan.Subqueries.ConditionSubqueries.MoveFrom(Scope);

        // As in PostgreSQL, an action runs once, and not for each row, if neither it nor any condition refers to the target.
        if (readsRow || Target.Item.Barriers.Count > 0 || Target.Item.Names.Columns.Any(static column => column.IsNamed))
        {
            Target.Security?.Restrict(PolicyCommand.Select);
            Items.Insert(0, Target.Rows);
        }

        _changes.BindAssignments(Target, checkedNow, Scope);
        Target.RequireStoredColumns();
    }

    private void BindRows(Insert insert, bool bindsAll)
    {
        InsertPlanner inserts = new(_plan);
        IReadOnlyList<Column> columns = Target.GetColumnsToInsert();
        int[] ordinals = inserts.BindColumns(Target, insert);
        _given = new Func<Scope, BoundExpression>?[columns.Count];

        // The values of a single row are substituted as they are written. Other rows are computed once for each query.
        if (!bindsAll && InsertPlanner.FindValues(insert) is { Rows: [var row] }
            && insert.Columns.All(static target => target.Path is ColumnReference))
        {
            Items.AddRange(new FromBinder(_plan).Bind(insert.From is null ? [] : [insert.From], Scope, Conditions));
            foreach ((int ordinal, Expression value) in ordinals.Zip(row).Where(static each => each.Second is not DefaultValue))
                _given[ordinal] = scope => _changes.BindStored(columns[ordinal], _plan.Expressions.Bind(value, scope), value.Position);
        }
        else
        {
            BindAsSubquery(inserts, insert, columns, ordinals);
        }

        ScopeColumn[] shown = [.. Target.Names.Columns.Where(static column => column.IsVisible)];
        foreach ((int place, int ordinal) in ordinals.Index().DistinctBy(static each => each.Item))
        {
            if (insert.OverridesSystemValue == false && columns[ordinal].Identity != IdentityKind.None)
                _given[ordinal] = null;
            if (_given[ordinal] is not null)
                GivenColumns.Add((insert.Columns.Count > 0 ? insert.Columns[place].Column : shown[place].Name, columns[ordinal].Name));
        }
    }

    private void BindAsSubquery(InsertPlanner inserts, Insert insert, IReadOnlyList<Column> columns, int[] ordinals)
    {
        int sideEffects = _plan.SideEffects;
        (PlanNode node, BoundExpression?[] values, bool[] isGiven) = inserts.BindSource(columns, ordinals, insert, Scope.Outer!);
        int[] given = [.. ordinals.Distinct().Where(ordinal => isGiven[ordinal])];
        QueryPlan rows = new(node, [.. given.Select(ordinal => new OutputColumn(columns[ordinal].Name, values[ordinal]!))],
            IsCorrelated: false);
        bool hasSideEffects = _plan.SideEffects > sideEffects || rows.RunsStatementsOrWaits || InsertPlanner.FindValues(insert) is not null;
        DerivedItem item = new FromBinder(_plan).CreateDerived(rows with { HasSideEffects = hasSideEffects }, "new", alias: null);
        Items.Add(item);
        foreach ((int ordinal, ScopeColumn column) in given.Zip(item.Tables[0].Columns))
            _given[ordinal] = _ => column.Read(table: null);
    }

    // ---- OLD and NEW

    public void AddRowsTo(Scope scope)
    {
        scope.Tables.Add(new ScopeTable("old", []) { Substitute = new RuleRow(_relation, BindOld) });
        scope.Tables.Add(new ScopeTable("new", []) { Substitute = new RuleRow(_relation, BindNew) });
    }

    /// <summary>Binds the condition of a rule.</summary>
    public BoundExpression BindCondition(RewriteRule rule) => _plan.BindAs(RuleRows.ContextOf(_relation), () =>
    {
        Scope scope = new(outer: null);
        AddRowsTo(scope);
        BoundExpression condition = RuleBinder.BindText(_plan, rule.Where!, scope);
        _plan.Subqueries.ConditionSubqueries.MoveFrom(scope);
        return condition;
    });

    /// <summary>Binds the conditions under which none of some rules applies to a row.</summary>
    public IEnumerable<BoundExpression> BindExclusions(IEnumerable<RewriteRule> rules) =>
        [.. rules.Select(rule => new BooleanTestValue(BindCondition(rule), expected: true, isNegated: true))];

    // The rule reads OLD with its owner's privileges, and not with those of the statement's user.
    private SlotValue BindOld(string column, Scope scope, Scope owner) =>
        scope.Refer(owner, Target.Item.Names.Columns[Target.Item.Table.FindColumn(column)].Read("old", isStored: true));

    private BoundExpression BindNew(string column, Scope scope, Scope owner)
    {
        Scope own = Scope.WithoutTables();
        own.Tables.AddRange(Scope.Tables);
        if (_plan.BindAs(_query.Context, () => BindValue(Target.Item.Table.FindColumn(column), own)) is not { } value)
            return BindOld(column, scope, owner);

        // The value now stands in the rule's text, perhaps in a subquery, which then depends on the statement's rows.
        foreach (SlotValue read in own.Subqueries.SelectMany(static query => query.Inputs).Append(value).SelectMany(SlotFinder.Leaves)
            .Concat(own.InnerReferences).Distinct().Where(leaf => Items.Exists(item => item.Owns(leaf.Slot))))
        {
            scope.Refer(owner, read);
        }

        _plan.SideEffects += own.Subqueries.Count(static query => query.IsCall);
        scope.Subqueries.AddRange(own.Subqueries);
        return value;
    }

    /// <returns>Null for a column that an UPDATE does not assign.</returns>
    private BoundExpression? BindValue(int ordinal, Scope scope) => _query.Statement is Update update
        ? _changes.BindAssignments(Target,
            [.. update.Assignments.Where(each => each.Targets.Any(target => Target.Find(target, Privileges.Update) == ordinal))],
            scope)[ordinal]
        : _given[ordinal]?.Invoke(scope) ?? _changes.BindAnyDefault(Target.GetColumnsToInsert()[ordinal], scope);

    // ---- RETURNING

    /// <summary>Computes the statement's RETURNING list from that of an action, which has a value for each column.</summary>
    /// <remarks><paramref name="hasOtherTables"/> says whether the action's rows still hold those of the statement's FROM clause.</remarks>
    public QueryPlan AddReturning(QueryPlan action, bool hasOtherTables) => _plan.BindAs(_query.Context, () =>
    {
        ModifyTarget target = _query.BindTarget(_plan, _relation);
        int[] slots = [.. target.Item.Names.Columns.Where(static column => column.IsVisible).Select(static column => column.Slot)];
        if (slots.Length != action.Columns.Count)
            throw SqlException.NotSupported("RETURNING through a rule whose relation has gained or lost columns");
        Scope scope = Scope.WithoutTables();
        scope.Tables.Add(new ScopeTable(target.Names.Name, [.. target.Names.Columns.Where(static column => !column.IsSystem)])
        {
            Schema = target.Names.Schema,
            RelationOid = target.Names.RelationOid,
        });
        scope.Tables.AddRange(hasOtherTables && _query.Statement is not Insert ? Scope.Tables.Skip(1) : []);
        ProjectNode row = new(action.Node, [.. action.Columns.Select(static column => column.Value)], slots);

        // The action returns one version of the row, so the plain list has no OLD and NEW.
        return _changes.AddReturning(target, row, hasNewRows: false, [.. _query.Returning], scope);
    });
}
