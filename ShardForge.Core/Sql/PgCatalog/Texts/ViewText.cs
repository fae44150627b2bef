using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Ddl.Objects;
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
        catch (SqlException error) when (error.SqlState == SqlState.InvalidObjectDefinition)
        {
            // CREATE OR REPLACE can make a view read itself, and that must not stop pg_dump.
            return $" {view.Text};";
        }

        if (ViewPrinter.TryPrint(view, plan, isPretty, context) is { } printed)
            return $"{printed};";

        // A star cannot be spelled out if its columns have no distinct names.
        string[] written = [.. query.Columns.Select(static column => column.Name)];
        string text = Edit(view, plan, written, editsLists: true, context);
        if (text != view.Text && !IsValid(text, context))
            text = Edit(view, plan, written, editsLists: false, context);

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

    private static string Edit(View view, PlanContext plan, string[] written, bool editsLists, EvaluationContext context)
    {
        StackGuard.Check();
        (CatalogImage catalog, UsedNames bound) = (plan.Catalog, plan.Names!);
        TokenEdits edits = new(view.Text);
        List<Token> tokens = edits.Tokens;
        bool readsAll = tokens.Index()
            .Any(each => each.Item.Is("natural") || (!editsLists && each.Item.Is("*") && IsBeforeStar(tokens[each.Index - 1])));
        foreach (UsedRelation used in plan.Relations.Where(each => view.Sources.Contains(each.Id)))
        {
            // A stored name has three tokens: schema, dot, name.
            UsedColumn[] references = [.. bound.Columns.Where(each => each.Table.RelationOid == Oids.Of(used.Id))];
            bool hasWholeRow = used.Columns.Any(static each => each.Column is { IsNamed: true, IsNeeded: false });
            if (edits.Find(used.Source.Name.Position) is not { } at || tokens[at + 2].Text != used.Name)
                continue;
            string name = Identifiers.Quote(used.Name);
            if ((editsLists || !hasWholeRow) && OldNamesOf(used, catalog, bound, readsAll) is { } aliases)
            {
                // A field of a whole row is found by its old name only in a subquery.
                if (hasWholeRow && (bound.FieldStars.Count > 0 || bound.Fields.Exists(static field => field.Position > 0)))
                    return Edit(view, plan, written, editsLists: false, context);
                AddAliases(edits, at, used, aliases);
            }
            else if ((readsAll || !editsLists) && FindOldColumns(view, used, catalog, readsAll, hasWholeRow) is { } columns)
            {
                edits.Replace(at, 3, $"(SELECT {columns} FROM {view.Text[tokens[at].Start..tokens[at + 2].End]})"
                    + (used.Source.Alias is null ? $" {name}" : ""));
            }
            else
            {
                continue;
            }

            foreach (UsedColumn reference in references.Where(static each => each.Qualifiers > 1))
                edits.Replace(edits.Find(reference.Position)!.Value, (2 * reference.Qualifiers) - 1, name);
        }

        OperatorText.Qualify(edits, view.Text, isExpression: false, plan.Objects, context);
        ViewSelectLists? lists = editsLists ? new(view, plan, edits) : null;
        if (HasChangedSources(view, catalog))
            lists?.FollowColumns();
        if (written.SequenceEqual(view.Columns.Select(static column => column.Name)) || lists?.TryRename(written) == true)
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

    private static bool IsBeforeStar(Token token) =>
        token.Is("select") || token.Is("distinct") || token.Is("all") || token.Is(",") || token.Is(".") || token.Is(")");

    /// <summary>Returns an alias for each column: the name that the view knew, or one that does not make the query ambiguous.</summary>
    /// <returns>Null if no alias is needed, or if new columns have to be hidden from a star.</returns>
    private static string[]? OldNamesOf(UsedRelation used, CatalogImage catalog, UsedNames bound, bool readsAll)
    {
        IReadOnlyList<ColumnEntry> columns = catalog.Objects.GetRelation(used.Id).Columns;
        Dictionary<int, string> known =
            used.Columns.Where(static each => !each.Column.IsHidden).ToDictionary(static each => each.Id, static each => each.Column.Name);
        HashSet<string?> taken =
            [.. known.Values, .. bound.Columns.Where(static each => each.Qualifiers == 0).Select(static each => each.Column?.Name)];
        string[] names = [.. columns.Select(each =>
            known.GetValueOrDefault(each.Id) ?? (taken.Contains(each.Name) ? $"new {each.Name}" : each.Name))];
        return names.SequenceEqual(columns.Select((each, i) => used.Source.Alias?.Columns.ElementAtOrDefault(i) ?? each.Name))
            || (readsAll && !columns.All(each => known.ContainsKey(each.Id))) ? null : names;
    }

    // Unlike a subquery, aliases keep the table's primary key and system columns, and leave the view updatable.
    private static void AddAliases(TokenEdits edits, int at, UsedRelation used, string[] names)
    {
        int last = at + (used.Source.Alias is null ? 2 : edits.Tokens[at + 3].Is("as") ? 4 : 3);
        if (used.Source.Alias is { Columns.Count: > 0 and int count })
            last += (2 * count) + 1;
        edits.Replace(at, last - at + 1, $"{Identifiers.Quote(used.Schema)}.{Identifiers.Quote(used.Name)} "
            + $"{Identifiers.Quote(used.Source.Alias?.Name ?? used.Name)} ({string.Join(", ", names.Select(Identifiers.Quote))})");
    }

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
