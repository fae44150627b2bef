using ShardForge.Sql.Binder;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Planner;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;

namespace ShardForge.Sql.PgCatalog.Texts;

/// <summary>Edits the select lists and rows in a view's text, so that they keep their columns under today's catalog.</summary>
/// <remarks>
/// Wrapping the table or the query in a subquery would do that too, but a view created from such a text is not updatable, and cannot group
/// by the table's primary key. <paramref name="plan"/> has planned the view.
/// </remarks>
internal sealed class ViewSelectLists(View view, PlanContext plan, TokenEdits edits)
{
    private readonly UsedNames _names = plan.Names!;
    private readonly Dictionary<(Range Star, int Field), string> _aliases = [];

    public void ExpandStars()
    {
        foreach (UsedColumn used in _names.Columns.Where(used => used.Column is null && _names.RowStars.Contains(used.Position)))
        {
            edits.ReplaceName(edits.Find(used.Position)!.Value, string.Join(", ",
                used.Table.Columns.Where(static each => each.IsVisible).Select(each => Spell(used.Table, each, alias: null))));
        }

        foreach ((int position, (ScopeTable Table, ScopeColumn Column)[] columns) in _names.Stars)
            ExpandStar(position, [.. columns.Select(static each => each.Column.Name)]);
    }

    /// <summary>Gives each <c>(row).field</c> the field's current name, and each literal of a row its current fields.</summary>
    public void FollowFields()
    {
        List<int> renamed = [];
        foreach (UsedField field in _names.Fields.Where(static field => field.NewName is not null))
        {
            renamed.Add(edits.Find(field.Position)!.Value + field.Offset);
            edits.Replace(renamed[^1], 1, Identifiers.Quote(field.NewName!));
        }

        foreach (SelectItem item in _names.UnnamedItems.Values)
        {
            if (renamed.Exists(at => at >= item.Tokens.Start.Value && at < item.Tokens.End.Value))
                Rename(item, ColumnNames.Of(item));
        }

        foreach ((int position, string text) in _names.ReshapedLiterals)
            edits.Replace(edits.Find(position)!.Value, 1, ExpressionText.Write(new StringLiteral(0, text)));
    }

    /// <summary>Spells out each <c>(value).*</c>, and gives each row constructor the current fields of the type it is cast to.</summary>
    public void FollowRows()
    {
        // An inner item ends first, and its text is part of the outer one.
        foreach (Range tokens in _names.FieldStars.Keys.Concat(_names.ReshapedRows.Keys).OrderBy(static each => each.End.Value))
        {
            (int first, int last) = (tokens.Start.Value, tokens.End.Value - 1);
            edits.Replace(first, last - first + 1, _names.ReshapedRows.TryGetValue(tokens, out int[]? places)
                ? Reshape(first, last, places)
                : string.Join(", ", _names.FieldStars[tokens].Select((each, i) =>
                    edits.TextOf(first, last - 1) + Identifiers.Quote(each.Field)
                    + ((_aliases.GetValueOrDefault((tokens, i)) ?? each.Alias) is { } alias ? $" AS {Identifiers.Quote(alias)}" : ""))));
        }
    }

    private string Reshape(int first, int last, int[] places)
    {
        TokenEdits list = new(edits.TextOf(first + 1, last - 1));
        List<string> fields = list.Split(0, list.Tokens.Count - 2, ",");
        return $"({string.Join(", ", places.Select(place => fields.ElementAtOrDefault(place) ?? "NULL"))})";
    }

    /// <summary>Gives the outermost select list the view's column names. Returns false if that could change its meaning.</summary>
    public bool TryRename(string[] written)
    {
        string[] wanted = [.. view.Columns.Select(static column => column.Name)];
        ColumnReference[] keys = [.. view.Query.OrderBy.Select(static item => item.Value).OfType<ColumnReference>()
            .Where(static key => key.Parts.Count == 1)];
        if (view.Query.Body is not SelectBody { GroupBy: [], DistinctOn: [] } select || written.Length != wanted.Length
            || select.Items.Any(item => item.Value is AllColumns && !_names.Stars.ContainsKey(item.Position))
            || keys.Any(key => wanted.Contains(key.Name) && !written.Contains(key.Name)))
            return false;
        int next = 0;
        foreach (SelectItem item in select.Items)
        {
            (string Field, string? Alias)[]? fields = item.Value is AllFields all ? _names.FieldStars[all.Tokens] : null;
            int count = item.Value is AllColumns ? _names.Stars[item.Position].Length : fields?.Length ?? 1;
            for (int i = 0; i < fields?.Length; i++)
                _aliases[(((AllFields)item.Value).Tokens, i)] = wanted[next + i];
            if (item.Value is AllColumns)
                ExpandStar(item.Position, wanted[next..(next + count)]);
            else if (fields is null && written[next] != wanted[next])
                Rename(item, wanted[next]);
            next += count;
        }

        foreach (ColumnReference key in keys.Where(key => written.Contains(key.Name)))
            edits.Replace(edits.Find(key.Position)!.Value, 1, Identifiers.Quote(wanted[Array.IndexOf(written, key.Name)]));
        return true;
    }

    private void Rename(SelectItem item, string name)
    {
        int end = item.Tokens.End.Value;
        if (item.Alias is null)
            edits.SetSuffix(end - 1, $" AS {Identifiers.Quote(name)}");
        else
            edits.Replace(end, edits.Tokens[end].Is("as") ? 2 : 1, $"AS {Identifiers.Quote(name)}");
    }

    private void ExpandStar(int position, string[] names)
    {
        if (edits.Find(position) is not { } at)
            return;
        string list = string.Join(", ", _names.Stars[position].Zip(names, (each, name) => Spell(each.Table, each.Column, name)));
        edits.ReplaceName(at, edits.Tokens[at].Is("table") ? $"SELECT {list} FROM" : list);
    }

    // A subquery without an alias has a name that a text cannot use.
    private string Spell(ScopeTable table, ScopeColumn column, string? alias) =>
        (edits.HasName(table.Name) ? $"{Identifiers.Quote(table.Name)}." : "") + Identifiers.Quote(column.Name)
        + (alias is null || alias == column.Name ? "" : $" AS {Identifiers.Quote(alias)}");
}
