using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Planner.Printing;

/// <summary>Deparses a view as <c>pg_get_viewdef</c> does, if it has only a select list, tables, joins and WHERE.</summary>
/// <remarks>
/// A dump recreates the view from this text. So the text is used only if it binds to the same expressions, and has lost no word.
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
    }

    /// <summary>Returns null for a view of another form. <paramref name="planned"/> is the context that has planned the view.</summary>
    public static string? TryPrint(View view, PlanContext planned, bool isPretty, EvaluationContext context)
    {
        PlanContext plan = new(planned.Catalog, planned.Evaluation, new ParameterTable([], names: null));
        try
        {
            string text = plan.BindInside(view, () => new ViewPrinter(plan, view, planned.Names!, isPretty, context).Print(view.Query));
            return OnlyAdds(view, text) ? text : null;
        }
        catch (SqlException error)
            when (error.SqlState is SqlState.FeatureNotSupported or SqlState.SyntaxError or SqlState.StatementTooComplex)
        {
            return null;
        }
    }

    protected override void OnTable(string name, RelationEntry relation) =>
        _written.Tables.Add(new ScopeTable(name, [.. _view.Reads.Where(read => Oids.Of(read.Relation) == relation.Oid).Join(
            relation.Columns.Zip(Scope.Tables[^1].Columns), static read => read.Column,
            static each => each.First.Column?.Id ?? each.First.Number,
            (read, each) => new ScopeColumn(Plan.Layout, read.Name, each.First.Type, each.First.Modifier) { Original = each.Second })]));

    protected override IEnumerable<string> PrintItems(IReadOnlyList<SelectItem> items)
    {
        Expression[] values = [.. items.SelectMany(item => item.Value is AllColumns all ? Expand(all) : [item.Value])];
        return values.Length != _view.Columns.Count ? throw Unsupported() : values.Zip(_view.Columns, (value, column) =>
        {
            (string text, string name) = (Print(value, isCondition: false), Identifiers.Quote(column.Name));
            return value is ColumnReference && (text == name || text.EndsWith($".{name}", StringComparison.Ordinal))
                ? text : $"{text} AS {name}";
        });
    }

    protected override string Print(Expression expression, bool isCondition)
    {
        BoundExpression bound = Bind(expression, _written, isCondition);
        string text = Print(bound, _written);
        BoundExpression again = Plan.BindAs(rule: null, () => Bind(SqlParser.ParseExpression(text), Scope, isCondition));
        return again.Matches(bound) && TypeOf(again) == TypeOf(bound) ? text : throw Unsupported();
    }

    /// <summary>
    /// Returns whether the printed text has the literals of the written one, and all its words in their order. The binder folds constants
    /// and rewrites <c>trim(a)</c> as <c>btrim(a)</c>, and a restored view should be neither.
    /// </summary>
    private static bool OnlyAdds(View view, string text)
    {
        (List<Token> written, List<Token> printed) = (Lexer.Read(view.Text, null, out _), Lexer.Read(text, null, out _));
        HashSet<string> optional = ["(", ")", ".", "*", "as", "inner", "outer", .. view.Reads.Select(static read => read.Name)];
        int next = 0;
        for (int at = 0; at + 1 < written.Count; at++)
        {
            if (optional.Contains(written[at].Text) || written[at + 1].Is("."))
                continue;
            string word = written[at].Is("like") ? "~~" : written[at].Is("ilike") ? "~~*" : written[at].Text;
            if ((next = printed.FindIndex(next, token => token.Text == word) + 1) == 0)
                return false;
        }

        return LiteralsOf(written).SequenceEqual(LiteralsOf(printed));
    }

    private static IEnumerable<(TokenKind Kind, string Text)> LiteralsOf(List<Token> tokens) => tokens
        .Where(static token => token.Kind is TokenKind.String or TokenKind.Integer or TokenKind.Decimal)
        .Select(static token => (token.Kind, token.Text));

    private static (uint Type, int Modifier, uint? Collation) TypeOf(BoundExpression value) =>
        (value.DeclaredType.Oid, value.Modifier, value.Type.Collation?.Oid);

    private IEnumerable<Expression> Expand(AllColumns all) => (_names.Stars.GetValueOrDefault(all.Position) ?? throw Unsupported())
        .Select(each => new ColumnReference(all.Position, [each.Table.Name, each.Column.Name]));
}
