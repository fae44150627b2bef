using ShardForge.Sql.Binder;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Ddl.Objects;
using ShardForge.Sql.Planner;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;

namespace ShardForge.Sql.PgCatalog.Texts;

/// <summary>Edits the select lists in a view's text, so that they give the view's columns under today's catalog.</summary>
/// <remarks>
/// Wrapping the table or the query in a subquery would do that too, but a view created from such a text is not updatable, and cannot group
/// by the table's primary key. <paramref name="plan"/> has planned the view.
/// </remarks>
internal sealed class ViewSelectLists(View view, PlanContext plan, TokenEdits edits)
{
    private readonly UsedNames _names = plan.Names!;

    // The columns of functions in FROM whose row type has another name for them by now.
    private readonly Dictionary<ScopeColumn, string> _renamed = (
        from used in plan.RowTypes
        from each in used.Columns.Skip(used.AliasCount)
        let now = plan.Catalog.Objects.GetRelation(used.Id).Columns.FirstOrDefault(column => column.Id == each.Id)?.Name
        where now is not null && now != each.Column.Name
        select (each.Column, now!)).ToDictionary();

    /// <summary>Spells out each star, and follows the renamed columns of functions in FROM.</summary>
    public void FollowColumns()
    {
        HashSet<string> taken =
            [.. plan.RowTypes.SelectMany(used => plan.Catalog.Objects.GetRelation(used.Id).Columns, static (_, column) => column.Name)];
        foreach (UsedColumn used in _names.Columns)
        {
            if (edits.Find(used.Position) is not { } at)
                continue;
            if (used.Column is { } column && (_renamed.ContainsKey(column) || taken.Contains(column.Name)))
                edits.ReplaceName(at, Spell(used.Table, column, _names.OutputNames.Contains(used.Position) ? column.Name : null));
            else if (used.Column is null && _names.RowStars.Contains(used.Position))
                edits.ReplaceName(at, string.Join(", ",
                    used.Table.Columns.Where(static each => each.IsVisible).Select(each => Spell(used.Table, each, alias: null))));
        }

        foreach ((int position, (ScopeTable Table, ScopeColumn Column)[] columns) in _names.Stars)
            ExpandStar(position, [.. columns.Select(static each => each.Column.Name)]);

        // An inner item ends first, and its text is part of the outer one.
        foreach ((Range tokens, (string Field, string Name)[] fields) in _names.FieldStars.OrderBy(static each => each.Key.End.Value))
        {
            (int start, int count) = tokens.GetOffsetAndLength(edits.Tokens.Count);
            string row = edits.TextOf(start, start + count - 2);
            edits.Replace(start, count, string.Join(", ", fields.Select(field =>
                $"{row}{Identifiers.Quote(field.Field)} AS {Identifiers.Quote(field.Name)}")));
        }
    }

    /// <summary>Gives the outermost select list the view's column names. Returns false if that could change its meaning.</summary>
    public bool TryRename(string[] written)
    {
        string[] wanted = [.. view.Columns.Select(static column => column.Name)];
        ColumnReference[] keys = [.. view.Query.OrderBy.Select(static item => item.Value).OfType<ColumnReference>()
            .Where(static key => key.Parts.Count == 1)];
        if (view.Query.Body is not SelectBody { GroupBy: [], DistinctOn: [] } select || written.Length != wanted.Length
            || select.Items.Any(item => item.Value is AllFields || (item.Value is AllColumns && !_names.Stars.ContainsKey(item.Position)))
            || keys.Any(key => wanted.Contains(key.Name) && !written.Contains(key.Name)))
            return false;
        int next = 0;
        foreach (SelectItem item in select.Items)
        {
            int count = item.Value is AllColumns ? _names.Stars[item.Position].Length : 1;
            if (item.Value is AllColumns)
                ExpandStar(item.Position, wanted[next..(next + count)]);
            else if (written[next] != wanted[next])
                Rename(item, wanted[next]);
            next += count;
        }

        foreach (ColumnReference key in keys.Where(key => written.Contains(key.Name)))
            edits.Replace(edits.Find(key.Position)!.Value, 1, Identifiers.Quote(wanted[Array.IndexOf(written, key.Name)]));
        return true;
    }

    private void Rename(SelectItem item, string name)
    {
        (int start, int count) = item.Tokens.GetOffsetAndLength(edits.Tokens.Count);
        int aliasCount = item.Alias is null ? 0 : edits.Tokens[start + count].Is("as") ? 2 : 1;
        edits.Replace(start, count + aliasCount,
            item.Value is ColumnReference && _names.Columns.Find(used => used.Position == item.Position) is { Column: { } column } used
                && _renamed.ContainsKey(column)
            ? Spell(used.Table, column, name) : $"{edits.TextOf(start, start + count - 1)} AS {Identifiers.Quote(name)}");
    }

    private void ExpandStar(int position, string[] names)
    {
        if (edits.Find(position) is not { } at)
            return;
        string list = string.Join(", ", _names.Stars[position].Zip(names, (each, name) => Spell(each.Table, each.Column, name)));
        edits.ReplaceName(at, edits.Tokens[at].Is("table") ? $"SELECT {list} FROM" : list);
    }

    private string Spell(ScopeTable table, ScopeColumn column, string? alias)
    {
        // A subquery without an alias has a name that a text cannot use.
        string name = _renamed.GetValueOrDefault(column, column.Name);
        return (edits.HasName(table.Name) ? $"{Identifiers.Quote(table.Name)}." : "") + Identifiers.Quote(name)
            + (alias is null || alias == name ? "" : $" AS {Identifiers.Quote(alias)}");
    }
}
