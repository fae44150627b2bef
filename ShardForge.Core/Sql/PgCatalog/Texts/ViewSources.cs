using ShardForge.Sql.Binder;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Planner;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.PgCatalog.Texts;

/// <summary>Edits the FROM clauses in a view's text, so that tables and functions have the column names that the text uses.</summary>
/// <remarks>
/// Aliases keep a table's primary key and system columns, and leave the view updatable. Only a subquery can hide new columns from a star,
/// which <paramref name="keepsStars"/> asks for. <paramref name="plan"/> has planned the view.
/// <code>
/// from t, after a was renamed to b and another a was added      from t t (a, "new a")
/// the same with keepsStars                                      from (SELECT a FROM t t (a, "new a")) t
/// </code></remarks>
internal sealed class ViewSources(View view, PlanContext plan, TokenEdits edits, bool keepsStars)
{
    private readonly UsedNames _names = plan.Names!;

    private sealed record Alias(string Column, string Name, bool IsNew);

    // A new column with one of these names could make the text ambiguous.
    private HashSet<string> Taken => field ??=
    [
        .. edits.Tokens.Where(static token => token.Kind != TokenKind.String).Select(static token => token.Text),
        .. _names.Stars.Values.SelectMany(static columns => columns, static (_, each) => each.Column.Name),
        .. _names.NaturalJoins.Values.SelectMany(static join => join.Columns),
    ];

    public void FollowColumns()
    {
        foreach (UsedRelation used in plan.Relations.Where(each => view.Sources.Contains(each.Id)).DistinctBy(static each => each.Source))
            Follow(used);
        foreach ((Range tokens, UsedFunctions used) in _names.Functions)
            Follow(tokens, used);
        foreach ((int position, (int end, string[] columns)) in _names.NaturalJoins)
        {
            edits.Replace(edits.Find(position)!.Value, 1, "");
            edits.Append(end - 1, columns.Length == 0 ? " ON true" : $" USING ({ListOf(columns)})");
        }
    }

    private static string ListOf(IEnumerable<string> names) => string.Join(", ", names.Select(Identifiers.Quote));

    private void Follow(UsedRelation used)
    {
        // A stored name has three tokens: schema, dot, name.
        if (edits.Find(used.Source.Name.Position) is not { } at || edits.Tokens[at + 2].Text != used.Name)
            return;
        ScopeColumn[] known = [.. used.Columns.Select(static each => each.Column)];
        bool hasWholeRow = Array.Exists(known, static column => column is { IsNamed: true, IsNeeded: false });
        if (!TryAlias((at - (used.Source.IsOnly ? 1 : 0))..(at + 3), used.Source.Alias, used.Name,
            [.. AliasesOf(new UsedRowType(used.Id, used.Columns), known)], HidesNew(known) && !hasWholeRow, lateral: ""))
            return;
        foreach (UsedColumn reference in _names.Columns.Where(each => each.Qualifiers > 1 && each.Table.RelationOid == Oids.Of(used.Id)))
            edits.Replace(edits.Find(reference.Position)!.Value, (2 * reference.Qualifiers) - 1, Identifiers.Quote(used.Name));
    }

    private void Follow(Range tokens, UsedFunctions used)
    {
        ScopeColumn[] known = [.. used.Table.Columns.Where(static column => column.IsVisible)];
        Alias[] aliases = [.. known.SelectMany(column =>
            used.RowTypes.Find(type => type.Columns.Any(each => each.Column == column)) is not { } owner
                ? [new Alias(column.Name, column.Name, IsNew: false)] : owner.Columns[0].Column == column ? AliasesOf(owner, known) : [])];
        TryAlias(tokens, used.Alias, used.Table.Name, aliases,
            HidesNew(known) && used.Table.WholeRow is not { UsedSlot: >= 0 }, lateral: "LATERAL ");
    }

    private bool HidesNew(ScopeColumn[] known) => keepsStars || _names.NumberedColumns.Overlaps(known);

    private IEnumerable<Alias> AliasesOf(UsedRowType used, ScopeColumn[] beside)
    {
        Dictionary<int, string> known = used.Columns.Where(static each => each is { Id: > 0, Column.IsVisible: true })
            .ToDictionary(static each => each.Id, static each => each.Column.Name);
        return plan.Catalog.Objects.GetRelation(used.Id).Columns.Select(column => known.TryGetValue(column.Id, out string? name)
            ? new Alias(column.Name, name, IsNew: false)
            : new Alias(column.Name, IsTaken(column.Name) ? $"new {column.Name}" : column.Name, IsNew: true));

        bool IsTaken(string name) => Taken.Contains(name) || Array.Exists(beside, each => each.IsVisible && each.Name == name);
    }

    /// <summary>Gives the source in <paramref name="tokens"/> its aliases, or returns false if it needs no others than it has.</summary>
    private bool TryAlias(Range tokens, TableAlias? written, string ownName, Alias[] aliases, bool hidesNew, string lateral)
    {
        hidesNew &= Array.Exists(aliases, static each => each.IsNew);
        IReadOnlyList<string> given = written?.Columns ?? [];
        if (!hidesNew && given.Concat(aliases.Skip(given.Count).Select(static each => each.Column))
            .SequenceEqual(aliases.Select(static each => each.Name)))
            return false;
        string name = Identifiers.Quote(written?.Name ?? ownName);
        string text = $"{name} ({ListOf(aliases.Select(static each => each.Name))}){(hidesNew ? $") {name}" : "")}";
        if (written is null)
            edits.Append(tokens.End.Value - 1, $" {text}");
        else
            edits.Replace(edits.Find(written.Position)!.Value, given.Count == 0 ? 1 : (2 * given.Count) + 2, text);
        if (hidesNew)
        {
            string columns = ListOf(aliases.Where(static each => !each.IsNew).Select(static each => each.Name));
            edits.Replace(tokens.Start.Value, 1, $"{lateral}(SELECT {columns} FROM {edits.TextOf(tokens.Start.Value, tokens.Start.Value)}");
        }

        return true;
    }
}
