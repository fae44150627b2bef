using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Ddl.Objects;
using ShardForge.Sql.Planner;
using ShardForge.Sql.Planner.Printing;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.PgCatalog.Texts;

/// <summary>Formats a view's query for <c>pg_get_viewdef</c>, so that a view created from it now has the same columns and rows.</summary>
/// <remarks>
/// A view that <see cref="ViewPrinter"/> cannot deparse is returned as written, unless it has a column list or the columns that it reads
/// have changed:
/// <code>
/// create view v (x) as select a from t      SELECT * FROM (select a from public.t) v (x)
/// after a was renamed to b                  select a from (SELECT b AS a FROM public.t) t
/// </code></remarks>
internal static class ViewText
{
    public static SqlValue CellOf(RelationEntry relation, EvaluationContext context) =>
        Cell.Text(relation.View is { } view ? Of(view, isPretty: false, context) : null);

    public static string Of(View view, bool isPretty, EvaluationContext context)
    {
        CatalogImage catalog = context.Server!.Catalog;
        PlanContext plan = CreatePlan(context);
        UsedNames bound = plan.Names = new UsedNames();
        QueryPlan query = ViewExpander.Plan(plan, view);
        if (ViewPrinter.TryPrint(view, plan, isPretty, context) is { } printed)
            return $"{printed};";
        TokenEdits edits = new(view.Text);
        List<Token> tokens = edits.Tokens;
        bool readsAll = tokens.Index().Any(each => each.Item.Is("natural") || (each.Item.Is("*") && IsBeforeStar(tokens[each.Index - 1])));
        foreach (UsedRelation used in plan.Relations.Where(each => view.Sources.Contains(each.Id)))
        {
            // A stored name has three tokens: schema, dot, name.
            UsedColumn[] references = [.. bound.Columns.Where(each => each.Table.RelationOid == Oids.Of(used.Id))];
            bool hasWholeRow = used.Columns.Any(static each => each.Column is { IsNamed: true, IsNeeded: false });
            if (edits.Find(used.Source.Name.Position) is not { } at || tokens[at + 2].Text != used.Name
                || FindOldColumns(view, used, catalog, readsAll, hasWholeRow) is not { } columns)
                continue;
            string name = Identifiers.Quote(used.Name);
            edits.Replace(at, 3, $"(SELECT {columns} FROM {view.Text[tokens[at].Start..tokens[at + 2].End]})"
                + (used.Source.Alias is null ? $" {name}" : ""));
            foreach (UsedColumn reference in references.Where(static each => each.Qualifiers > 1))
                edits.Replace(edits.Find(reference.Position)!.Value, (2 * reference.Qualifiers) - 1, name);
        }

        OperatorText.Qualify(edits, view.Text, isExpression: false, plan.Objects, context);
        string text = edits.ToString();
        string[] names = [.. view.Columns.Select(static column => column.Name)];
        if (!query.Columns.Select(static column => column.Name).SequenceEqual(names))
            text = $"SELECT * FROM ({text}) {Identifiers.Quote(view.Name)} ({string.Join(", ", names.Select(Identifiers.Quote))})";

        // pg_dump strips the last character, which it expects to be a semicolon.
        return $" {text};";
    }

    /// <summary>Returns the part of a parse tree that says where each column comes from. PostgREST finds a view's keys by it.</summary>
    public static string TargetListOf(View view, EvaluationContext context) => "({QUERY :targetList (" + string.Join(' ',
        ViewExpander.Plan(CreatePlan(context), view).Columns.Select(static column => (column.Value as SlotValue)?.Origin ?? default)
            .Select(static (origin, i) => FormattableString.Invariant(
                $"{{TARGETENTRY :resno {i + 1} :resorigtbl {origin.Relation} :resorigcol {origin.Number}}}"))) + ")})";

    private static PlanContext CreatePlan(EvaluationContext context) => new(
        context.Server!.Catalog, context.As(Role.Administrator) with { SkipsPrivilegeChecks = true }, new ParameterTable([], names: null));

    private static bool IsBeforeStar(Token token) =>
        token.Is("select") || token.Is("distinct") || token.Is("all") || token.Is(",") || token.Is(".") || token.Is(")");

    /// <returns>A select list that restores the columns as the view knew them, or null if they are unchanged.</returns>
    private static string? FindOldColumns(View view, UsedRelation used, CatalogImage catalog, bool readsAll, bool hasWholeRow)
    {
        RelationEntry relation = catalog.Objects.GetRelation(used.Id);

        // A whole-row reference must show the table's current columns. Wrapping the table in a subquery that lists its old columns would
        // hide the new ones, so that is avoided unless a column was renamed.
        if (hasWholeRow && view.Reads.Where(read => read.Relation == used.Id && read.IsUsed)
            .All(read => relation.FindColumn(read.Column)?.Name == read.Name))
            return null;
        (string Now, string Then)[] columns = [.. view.Reads.Where(read => read.Relation == used.Id).Join(
            relation.Columns, static read => read.Column, static column => column.Column?.Id ?? column.Number,
            static (read, column) => (Identifiers.Quote(column.Name), Identifiers.Quote(read.Name)))];
        return Array.Exists(columns, static column => column.Now != column.Then) || (readsAll && columns.Length < relation.Columns.Count)
            ? string.Join(", ", columns.Select(static column => column.Now == column.Then ? column.Now : $"{column.Now} AS {column.Then}"))
            : null;
    }
}
