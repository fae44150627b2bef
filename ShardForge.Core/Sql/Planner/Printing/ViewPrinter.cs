using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Planner.Printing;

/// <summary>Deparses a view as <c>pg_get_viewdef</c> does, if it has no subquery, CTE or window.</summary>
/// <remarks>
/// A dump recreates the view from this text. So the text is used only if it binds to the same expressions.
/// </remarks>
internal sealed class ViewPrinter : SubqueryPrinter
{
    // The tables with the columns that the view's text knows, under the names that it uses.
    private readonly Scope _written = new(outer: null);
    private readonly View _view;
    private readonly UsedNames _names;

    private ViewPrinter(PlanContext plan, View view, UsedNames names, bool isPretty, EvaluationContext context)
        : base(plan, new Scope(outer: null), isPretty, context)
    {
        (_view, _names) = (view, names);
        Qualifies = view.Query.Body is not SelectBody { From: [NamedTable] };
        NamesEveryColumn = true;
        _written.Aggregates = Scope.Aggregates;
    }

    protected override Scope WrittenScope => _written;

    /// <summary>Returns null for a view of another form. <paramref name="planned"/> is the context that has planned the view.</summary>
    public static string? TryPrint(View view, PlanContext planned, bool isPretty, EvaluationContext context)
    {
        PlanContext plan = new(planned.Catalog, planned.Evaluation, new ParameterTable([], names: null)) { Written = new() };
        try
        {
            return plan.BindInside(view, () => PrintBranches(view.Query));
        }
        catch (SqlException error)
            when (error.SqlState is SqlState.FeatureNotSupported or SqlState.SyntaxError or SqlState.StatementTooComplex)
        {
            return null;
        }

        string PrintBranches(Query query)
        {
            StackGuard.Check();
            if (query is not { With: null, OrderBy: [], Limit: null, Offset: null, Locks: [], Body: SetOperation set })
                return new ViewPrinter(plan, view, planned.Names!, isPretty, context).Print(query);
            QueryBody[] branches = [set.Left, .. set.Between.Select(static each => each.Right), set.Right];
            return branches.Skip(1).Any(static each => each is not SelectBody)
                || (set.Left is SetOperation left && (left.Kind != set.Kind || left.IsAll != set.IsAll)) ? throw Unsupported()
                : string.Join($"\n{set.Kind.ToString().ToUpperInvariant()}{(set.IsAll ? " ALL" : "")}\n",
                    branches.Select(each => PrintBranches(query with { Body = each })));
        }
    }

    protected override void OnTable(string name, RelationEntry relation) =>
        _written.Tables.Add(new ScopeTable(name, [.. _view.Reads.Where(read => Oids.Of(read.Relation) == relation.Oid).Join(
            relation.Columns.Zip(Scope.Tables[^1].Columns), static read => read.Column,
            static each => each.First.Id,
            (read, each) => new ScopeColumn(Plan.Layout, read.Name, each.First.Type, each.First.Modifier) { Original = each.Second })]));

    // In a set operation, an untyped literal gets its type from the other branches.
    protected override IEnumerable<(SelectItem Item, string Name)> NameItems(IReadOnlyList<SelectItem> items)
    {
        SelectItem[] all = [.. items.SelectMany(item => item.Value is AllColumns star
            ? Expand(star).Select(column => item with { Value = column, Alias = null }) : [item])];
        return all.Length != _view.Columns.Count ? throw Unsupported() : all.Zip(_view.Columns, static (item, column) =>
            item.Value is StringLiteral or NullLiteral && column.TypeOid != SqlTypes.Text.Oid ? throw Unsupported() : (item, column.Name));
    }

    protected override string Print(Expression expression, bool isCondition)
    {
        StackGuard.Check();
        string text = base.Print(expression, isCondition);
        Plan.Written!.Folds = true;
        BoundExpression bound = Bind(expression, _written, isCondition);
        BoundExpression again = Plan.BindAs(rule: null, () => Bind(StoredSpelling.Read(text), Scope, isCondition));
        Plan.Written.Folds = false;
        return again.Matches(bound) && TypeOf(again) == TypeOf(bound) ? text : throw Unsupported();
    }

    private static (uint Type, int Modifier, uint? Collation) TypeOf(BoundExpression value) =>
        (value.DeclaredType.Oid, value.Modifier, value.Type.Collation?.Oid);

    private IEnumerable<Expression> Expand(AllColumns all) => (_names.Stars.GetValueOrDefault(all.Position) ?? throw Unsupported())
        .Select(each => new ColumnReference(all.Position, [each.Table.Name, each.Column.Name]));
}
