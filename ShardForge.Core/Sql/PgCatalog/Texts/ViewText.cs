using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Planner;
using ShardForge.Sql.Planner.Printing;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.PgCatalog.Texts;

/// <summary>Formats a view's query for <c>pg_get_viewdef</c>, so that a view created from it now has the same columns and rows.</summary>
/// <remarks>
/// A view that <see cref="ViewPrinter"/> cannot deparse is returned as written, unless it has a column list or the columns that it reads
/// have changed:
/// <code>
/// create view v (x) as select a from t      select a AS x from public.t
/// after a was renamed to b                  select a from public.t t (a)
/// </code></remarks>
internal static class ViewText
{
    public static SqlValue CellOf(RelationEntry relation, EvaluationContext context) =>
        Cell.Text(relation.View is { } view ? Of(view, isPretty: false, context) : null);

    public static string Of(View view, bool isPretty, EvaluationContext context)
    {
        PlanContext plan = CreatePlan(context);
        plan.Names = new UsedNames();

        // The columns of a materialized view are renamed in its table.
        if (view.IsMaterialized)
        {
            IReadOnlyList<ColumnEntry> stored = plan.Catalog.Objects.GetRelation(view.Id).Columns;
            view = view with { Columns = [.. view.Columns.Zip(stored, static (column, now) => column with { Name = now.Name })] };
        }

        QueryPlan query;
        try
        {
            query = ViewExpander.Plan(plan, view);
        }
        catch (SqlException error) when (error.SqlState is not ['5', ..])
        {
            // A view that reads itself, or that an older release has broken, must not stop pg_dump.
            return $" {new TokenEdits(Seal.Remove(view.Text)).RemovePins()};";
        }

        if (ViewPrinter.TryPrint(view, plan, isPretty, context) is { } printed)
            return $"{printed};";

        // A star cannot be spelled out if its columns have no distinct names.
        string[] written = [.. query.Columns.Select(static column => column.Name)];
        string text = Edit(view, plan, written, keepsStars: false, context);
        if (text != view.Text && !IsValid(text, context))
            text = Edit(view, plan, written, keepsStars: true, context);

        // pg_dump strips the last character, which it expects to be a semicolon.
        return $" {text};";
    }

    private static bool IsValid(string text, EvaluationContext context)
    {
        PlanContext plan = CreatePlan(context);
        plan.Names = new UsedNames();
        try
        {
            plan.Queries.Plan((Query)SqlParser.Parse(text)[0].Statement, outer: null);
            return true;
        }
        catch (SqlException)
        {
            return false;
        }
    }

    private static string Edit(View view, PlanContext plan, string[] written, bool keepsStars, EvaluationContext context)
    {
        TokenEdits edits = new(Seal.Remove(view.Text));
        ViewSelectLists lists = new(view, plan, edits);
        bool hasChanged = HasChangedSources(view, plan.Catalog);
        if (hasChanged)
        {
            new ViewSources(view, plan, edits, keepsStars).FollowColumns();
            lists.FollowFields();
            if (!keepsStars)
                lists.ExpandStars();
        }

        bool hasNames = written.SequenceEqual(view.Columns.Select(static column => column.Name));
        bool isRenamed = !hasNames && !keepsStars && lists.TryRename(written);

        // These edits copy the text of their operands, and so come last.
        OperatorText.Qualify(edits, view.Text, isExpression: false, plan, context);
        if (hasChanged || isRenamed)
            lists.FollowRows();
        if (hasNames || isRenamed)
            return edits.ToString();
        string names = string.Join(", ", view.Columns.Select(static column => Identifiers.Quote(column.Name)));
        return $"SELECT {(written.Length > view.Columns.Count ? names : "*")} FROM ({edits}) {Identifiers.Quote(view.Name)} ({names})";
    }

    private static bool HasChangedSources(View view, CatalogImage catalog) => view.Reads.GroupBy(static read => read.Relation).Any(known =>
        catalog.Objects.TryGetRelation(Oids.Of(known.Key), out RelationEntry? relation)
        && !relation.Columns.Select(static each => (each.Id, each.Name))
            .SequenceEqual(known.Select(static each => (each.Column, each.Name))));

    /// <summary>Returns the part of a parse tree that says where each column comes from. PostgREST finds a view's keys by it.</summary>
    public static string TargetListOf(View view, EvaluationContext context) => "({QUERY :targetList (" + string.Join(' ',
        ViewExpander.Plan(CreatePlan(context), view).Columns.Select(static column => (column.Value as SlotValue)?.Origin ?? default)
            .Select(static (origin, i) => FormattableString.Invariant(
                $"{{TARGETENTRY :resno {i + 1} :resorigtbl {origin.Relation} :resorigcol {origin.Number}}}"))) + ")})";

    private static PlanContext CreatePlan(EvaluationContext context) => new(
        context.Server!.Catalog, context.As(Role.Administrator) with { SkipsPrivilegeChecks = true }, new ParameterTable([], names: null));
}
