using ShardForge.Sql.Catalog;
using ShardForge.Sql.Language;
using ShardForge.Sql.Plan;
using ShardForge.Sql.Security;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.SystemCatalog.Texts;

/// <summary>The query of a view, such that a view created from it today has the same columns and rows.</summary>
/// <remarks>That is the text as it was written, unless names have changed around it:
/// <code>
/// create view v (x) as select a from t      SELECT * FROM (select a from public.t) v (x)
/// after a was renamed to b                  select a from (SELECT b AS a FROM public.t) t
/// </code></remarks>
internal static class ViewText
{
    public static string Of(View view, EvaluationContext context)
    {
        CatalogImage catalog = context.Server!.Catalog;
        PlanContext plan = new(catalog, context.As(Role.Administrator) with { ChecksNothing = true }, new ParameterTable([], names: null));
        QueryPlan query = ViewExpander.Plan(plan, view);
        List<Token> tokens = Lexer.Read(view.Text, parameterNames: null, out _);
        bool readsAll = tokens.Index().Any(each => each.Item.Is("natural") || (each.Item.Is("*") && IsBeforeStar(tokens[each.Index - 1])));
        string text = view.Text;

        // From the end, so that the places of earlier tokens stay valid. A stored name has three tokens: schema, dot, name.
        for (int i = tokens.Count - 3; i > 0; i--)
        {
            UsedRelation? used = plan.Relations.Find(each => each.Source.Name.Position == tokens[i].Position
                && each.Name == tokens[i + 2].Text && view.Sources.Contains(each.Id));
            if (used is null || FindOldColumns(view, used, catalog, readsAll) is not { } columns)
                continue;
            (int start, int end) = (tokens[i].Start, tokens[i + 2].End);
            string alias = used.Source.Alias is null ? $" {Identifiers.Quote(used.Name)}" : "";
            text = $"{text[..start]}(SELECT {columns} FROM {text[start..end]}){alias}{text[end..]}";
        }

        string[] names = [.. view.Columns.Select(static column => column.Name)];
        if (!query.Columns.Select(static column => column.Name).SequenceEqual(names))
            text = $"SELECT * FROM ({text}) {Identifiers.Quote(view.Name)} ({string.Join(", ", names.Select(Identifiers.Quote))})";

        // pg_dump takes off the last character, which it knows to be a semicolon.
        return $" {text};";
    }

    private static bool IsBeforeStar(Token token) =>
        token.Is("select") || token.Is("distinct") || token.Is("all") || token.Is(",") || token.Is(".") || token.Is(")");

    /// <returns>Null: the relation still looks to the view as it did.</returns>
    private static string? FindOldColumns(View view, UsedRelation used, CatalogImage catalog, bool readsAll)
    {
        catalog.Objects.TryGetRelation(CatalogObjects.OidOf(used.Id), out RelationEntry? relation);
        (string Now, string Then)[] columns = [.. view.Reads.Where(read => read.Relation == used.Id).Join(
            relation!.Columns, static read => read.Column, static column => column.Column?.Id ?? column.Number,
            static (read, column) => (Identifiers.Quote(column.Name), Identifiers.Quote(read.Name)))];
        return Array.Exists(columns, static column => column.Now != column.Then) || (readsAll && columns.Length < relation.Columns.Count)
            ? string.Join(", ", columns.Select(static column => column.Now == column.Then ? column.Now : $"{column.Now} AS {column.Then}"))
            : null;
    }
}
