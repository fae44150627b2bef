using ShardForge.Sql.Binder;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Planner;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Parsing;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Functions;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.Ddl.Objects;

/// <summary>The new schema and name of an object that is being renamed or moved.</summary>
internal sealed record NewName(uint Oid, string Schema, string Name)
{
    public static NewName? Find(IReadOnlyList<NewName> names, uint oid) => names.FirstOrDefault(each => each.Oid == oid);
}

/// <summary>SQL text that is stored in the catalog, together with the objects and relations that its names resolve to.</summary>
internal sealed record BoundText(string Text, IReadOnlyList<UsedObject> Objects, IReadOnlyList<UsedRelation> Relations)
{
    public BoundText(string text, PlanContext plan) : this(text, plan.Objects, plan.Relations) => Names = plan.Names ?? Names;

    public UsedNames Names { get; init; } = new();

    public IEnumerable<uint> Needs => Objects.Where(static used => used.Time is null || used.LiteralType!.IsUserDefined)
        .Select(static used => CatalogTypes.SourceOf(used.Oid))
        .Concat(Relations.Select(static used => Oids.Of(used.Id)));

    /// <summary>Returns the columns of relations that the text reads or assigns.</summary>
    public IEnumerable<ColumnEntry> FindColumns(CatalogObjects objects) => Names.Columns
        .Select(static used => (Oid: used.Table.RelationOid, used.Column))
        .Concat(Relations.SelectMany(used => used.Columns.Where(each => each.Column.IsNeeded || Names.Assigned.Contains(each.Column))
            .Select(each => (Oid: Oids.Of(used.Id), Column: (ScopeColumn?)each.Column))))
        .SelectMany(used => objects.TryGetRelation(used.Oid, out RelationEntry? relation)
            ? relation.Columns.Where(column => column.Name == used.Column?.Name) : []);

    /// <summary>Returns the text with schema-qualified names and normalized literals, so that it means the same in every session.</summary>
    public string Qualify() => Rename([]);

    /// <summary>Returns the qualified text, with the new names of the given objects.</summary>
    public string Rename(IReadOnlyList<NewName> moved)
    {
        TokenEdits edits = Edit(Text, (tokens, at) => FixLiteral(tokens, at, moved));
        foreach (UsedObject used in Objects.Where(static used => used.LiteralType is null))
        {
            string prefix = (used.Oid & UserTypes.ArrayBit) == 0 ? "" : "_";
            if (used.IsOfExtension)
            {
                MoveMember(edits, used, NewName.Find(moved, used.Oid)?.Schema ?? used.Schema);
            }
            else if (edits.Find(used.Position) is { } at)
            {
                edits.ReplaceName(at, NewName.Find(moved, CatalogTypes.SourceOf(used.Oid)) is { } now
                    ? Join(now.Schema, prefix + now.Name) : Join(used.Schema, used.Name));
            }
        }

        foreach (UsedRelation used in Relations)
            Rename(edits, used, NewName.Find(moved, Oids.Of(used.Id)) ?? new(0, used.Schema, used.Name));
        return edits.ToString();
    }

    /// <summary>Sets the schema of an extension's aggregate, or of its operator if that is written with a schema.</summary>
    private static void MoveMember(TokenEdits edits, UsedObject used, string schema)
    {
        if (edits.Find(used.Position) is not { } at)
            return;
        if (char.IsLetter(used.Name[0]))
            edits.ReplaceName(at, Join(schema, used.Name));
        else if (edits.Tokens[at].Is("operator") && edits.Tokens[at + 3].Is("."))
            edits.Replace(at + 2, 1, Identifiers.Quote(schema));
    }

    /// <summary>
    /// Renames a relation. One without an alias gets its old name as alias, since the text may say <c>users.id</c> elsewhere.
    /// </summary>
    /// <remarks>
    /// An alias has no schema. So if the text says <c>public.users.id</c>, or has another relation with the old or the new name, the column
    /// references are rewritten to use an alias that does not occur in the text.
    /// </remarks>
    private void Rename(TokenEdits edits, UsedRelation used, NewName now)
    {
        UsedColumn[] references = [.. Names.Columns.Where(each => used.Source.Alias is null && each.Qualifiers > 0
            && each.Table.Schema is not null && each.Table.RelationOid == Oids.Of(used.Id))];
        bool needsAlias = used.Source.Alias is null && now.Name != used.Name;
        string alias = used.Name;
        if (needsAlias && (references.Any(static each => each.Qualifiers > 1)
            || Relations.Any(other => other.Id != used.Id && (other.Source.Alias?.Name ?? other.Name) == used.Name)))
        {
            alias = Enumerable.Range(0, int.MaxValue).Select(number => number == 0 ? now.Name : $"t{number}")
                .First(each => !edits.HasName(each));
        }

        // A relation that gets its old name back no longer needs the alias.
        if (used.Source.Alias is { Columns: [] } given && given.Name == now.Name && now.Name != used.Name
            && edits.Find(given.Position) is { } last && edits.TextOf(last - 1, last - 1) == "AS"
            && edits.Find(used.Source.Name.Position) is { } first)
            edits.Replace(first, last - first + 1, Join(now.Schema, now.Name));
        else if (edits.Find(used.Source.Name.Position) is { } name)
            ReplaceRelation(edits, name, Join(now.Schema, now.Name), needsAlias ? alias : null);
        foreach (UsedColumn reference in references.Where(each => each.Qualifiers > 1 || alias != used.Name))
        {
            if (edits.Find(reference.Position) is { } at)
                edits.Replace(at, (2 * reference.Qualifiers) - 1, needsAlias ? Identifiers.Quote(alias) : Join(now.Schema, now.Name));
        }
    }

    /// <summary>
    /// Replaces a relation name and adds an alias. The alias goes after <c>ONLY (t)</c> or <c>t *</c>, and <c>TABLE t</c> becomes a SELECT,
    /// because it allows no alias.
    /// </summary>
    private static void ReplaceRelation(TokenEdits edits, int first, string name, string? alias)
    {
        List<Token> tokens = edits.Tokens;
        int last = first + edits.CountParts(first) - 1;
        if (tokens[first - 1].Is("(") && tokens[first - 2].Is("only"))
            (first, last) = (first - 1, last + 1);
        else if (tokens[last + 1].Is("*"))
            last++;
        int before = first - (tokens[first - 1].Is("only") ? 2 : 1);
        if (tokens[before].Is("table"))
            edits.Replace(before, 1, "SELECT * FROM");
        edits.Replace(first, last - first + 1, alias is null ? name : $"{name} AS {Identifiers.Quote(alias)}");
    }

    /// <summary>
    /// Returns the body of a renamed routine. The body can contain the routine's name, as <c>f.n</c> does for the parameter <c>n</c>.
    /// </summary>
    public string WithOwnName(string name)
    {
        TokenEdits edits = new(Text);
        foreach (int position in Names.RoutineNames)
            edits.Replace(edits.Find(position)!.Value, 1, Identifiers.Quote(name));
        return edits.ToString();
    }

    /// <summary>Renames a field of the row type that belongs to the table or composite type <paramref name="source"/>.</summary>
    public void RenameField(TokenEdits edits, uint source, string old, string name)
    {
        foreach (UsedField field in Names.Fields.Where(field => CatalogTypes.SourceOf(field.Row.Oid) == source && field.Name == old))
        {
            if (edits.Find(field.Position) is { } at)
                edits.Replace(at + field.Offset, 1, Identifiers.Quote(name));
        }
    }

    /// <summary>
    /// Normalizes the date, time and object name literals, so that their meaning no longer depends on the time zone, date style, search
    /// path or current date. It also qualifies a call that only its argument types tell from a built-in function.
    /// </summary>
    public string FixLiterals() => Edit(Text, (tokens, at) => FixLiteral(tokens, at, []) ?? (tokens[at + 1].Is("(")
        && Objects.FirstOrDefault(each => each.Position == tokens[at].Position) is { IsOfExtension: false, LiteralType: null } call
            ? Join(call.Schema, call.Name) : null)).ToString();

    /// <summary>Whether a stored text may refer to a relation in a <c>regclass</c> literal.</summary>
    public static bool MayNameRelation(string? text) =>
        text is not null && text.Contains(SqlTypes.RegClass.Name, StringComparison.OrdinalIgnoreCase);

    private string? FixLiteral(List<Token> tokens, int at, IReadOnlyList<NewName> moved)
    {
        if (tokens[at].Kind != TokenKind.String
            || Objects.FirstOrDefault(each => each.Position == tokens[at].Position) is not { LiteralType: { } type } used)
        {
            return null;
        }

        if (used.Time is { } time)
            return ExpressionText.Write(new StringLiteral(0, type.Format.Format(time, EvaluationContext.Default)));
        if (type != SqlTypes.RegClass && type != SqlTypes.RegType && type != SqlTypes.RegProc
            && type != SqlTypes.RegConfig && type != SqlTypes.RegDictionary)
            return null;
        NewName now = NewName.Find(moved, used.Oid) ?? new(0, used.Schema, used.Name);
        return ExpressionText.Write(new StringLiteral(0, Join(now.Schema, now.Name))) + (tokens[at + 1].Is("::") ? "" : $"::{type.Name}");
    }

    public TokenEdits ReplaceLiterals(Func<SqlType, string, string> change) => Edit(Text, (tokens, at) =>
        tokens[at].Kind == TokenKind.String && Objects.FirstOrDefault(used => used.Position == tokens[at].Position)?.LiteralType is { } type
            ? ExpressionText.Write(new StringLiteral(0, change(type, tokens[at].Text)))
            : null);

    /// <summary>
    /// Schema-qualifies the types and functions in a text from <see cref="ExpressionText"/>, where the adjacent tokens identify them.
    /// </summary>
    public static string Qualify(string expression, PlanContext plan) => Edit(expression, (tokens, at) =>
    {
        if (!TokenReader.IsName(tokens[at]) || tokens[at + 1].Is(".") || (at > 0 && tokens[at - 1].Is(".")))
            return null;
        ObjectName name = new(0, null, tokens[at].Text);
        if (at > 0 && tokens[at - 1].Is("collate"))
            return plan.Catalog.Collations.Find(name, plan.SchemasOf(name)) is { Rules.IsUserDefined: true } own
                ? Join(own.Schema, own.Name) : null;
        if (at > 0 && tokens[at - 1].Is("::"))
            return plan.Catalog.Types.Find(name, plan.SchemasOf(name)) is { } type
                && (type.IsUserDefined || CatalogTypes.YieldsToUserType(name.Name)) ? Join(type.Schema, name.Name) : null;
        if (name.Name == UuidFunctions.Version7 && tokens[at + 1].Is("("))
            return Join(plan.FindRoutines(name) is [var preferred, ..] ? preferred.Schema : SystemRelation.PgCatalog, name.Name);
        return tokens[at + 1].Is("(") && FunctionCatalog.BuiltIn.GetFunctions(name.Name).Count == 0
            && plan.FindRoutines(name) is [var first, ..] ? Join(first.Schema, name.Name) : null;
    }).ToString();

    private static string Join(string schema, string name) => $"{Identifiers.Quote(schema)}.{Identifiers.Quote(name)}";

    /// <summary>
    /// Edits a text. <paramref name="replacementAt"/> returns the replacement for a token and the dotted name parts after it, or null.
    /// </summary>
    private static TokenEdits Edit(string text, Func<List<Token>, int, string?> replacementAt)
    {
        TokenEdits edits = new(text);
        for (int at = 0; at < edits.Tokens.Count - 1; at++)
        {
            if (replacementAt(edits.Tokens, at) is { } replacement)
                edits.ReplaceName(at, replacement);
        }

        return edits;
    }
}
