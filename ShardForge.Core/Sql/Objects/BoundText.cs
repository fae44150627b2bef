using System.Text;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Language;
using ShardForge.Sql.Language.Parsing;
using ShardForge.Sql.Language.Syntax;
using ShardForge.Sql.Plan;
using ShardForge.Sql.SystemCatalog;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Catalog;

namespace ShardForge.Sql.Objects;

/// <summary>What an object is about to be called.</summary>
internal sealed record NewName(uint Oid, string Schema, string Name)
{
    public static NewName? Find(IReadOnlyList<NewName> names, uint oid) => names.FirstOrDefault(each => each.Oid == oid);
}

/// <summary>SQL that a definition keeps, with what its names mean.</summary>
internal sealed record BoundText(string Text, IReadOnlyList<UsedObject> Objects, IReadOnlyList<UsedRelation> Relations)
{
    public IEnumerable<uint> Needs => Objects.Where(static used => used.Time is null || used.LiteralType!.IsUserDefined)
        .Select(static used => CatalogTypes.SourceOf(used.Oid))
        .Concat(Relations.Select(static used => CatalogObjects.OidOf(used.Id)));

    /// <summary>The text with a schema before each name, and its literals fixed, so that it means the same in every session.</summary>
    public string Qualify() => Rename([]);

    /// <summary>The same, with other names for some objects.</summary>
    /// <remarks>A relation without an alias keeps its old name as one, since the rest of the text may say <c>users.id</c>.</remarks>
    public string Rename(IReadOnlyList<NewName> moved)
    {
        Dictionary<int, string> names = [];
        foreach (UsedObject used in Objects.Where(static used => used.LiteralType is null))
        {
            string prefix = (used.Oid & UserTypes.ArrayBit) == 0 ? "" : "_";
            names[used.Position] = NewName.Find(moved, CatalogTypes.SourceOf(used.Oid)) is { } now
                ? Join(now.Schema, prefix + now.Name) : Join(used.Schema, used.Name);
        }

        foreach (UsedRelation used in Relations)
        {
            NewName now = NewName.Find(moved, CatalogObjects.OidOf(used.Id)) ?? new(0, used.Schema, used.Name);
            string alias = used.Source.Alias is null && now.Name != used.Name ? $" AS {Identifiers.Quote(used.Name)}" : "";
            names[used.Source.Name.Position] = Join(now.Schema, now.Name) + alias;
        }

        return Replace(Text, (tokens, at) => names.GetValueOrDefault(tokens[at].Position) ?? FixLiteral(tokens, at, moved));
    }

    /// <summary>The text with dates, times and names in strings spelled so that no time zone, date style, search path or later day
    /// changes what they mean.</summary>
    public string FixLiterals() => Replace(Text, (tokens, at) => FixLiteral(tokens, at, []));

    /// <summary>Whether a text that the catalog keeps may name a relation in a string.</summary>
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
        if (type != SqlTypes.RegClass)
            return null;
        NewName now = NewName.Find(moved, used.Oid) ?? new(0, used.Schema, used.Name);
        return ExpressionText.Write(new StringLiteral(0, Join(now.Schema, now.Name))) + (tokens[at + 1].Is("::") ? "" : $"::{type.Name}");
    }

    public string ReplaceLiterals(Func<SqlType, string, string> change) => Replace(Text, (tokens, at) =>
        tokens[at].Kind == TokenKind.String && Objects.FirstOrDefault(used => used.Position == tokens[at].Position)?.LiteralType is { } type
            ? ExpressionText.Write(new StringLiteral(0, change(type, tokens[at].Text)))
            : null);

    /// <summary>Qualifies the types and functions in what <see cref="ExpressionText"/> has written, where their places tell what they
    /// are.</summary>
    public static string Qualify(string expression, PlanContext plan) => Replace(expression, (tokens, at) =>
    {
        if (!TokenReader.IsName(tokens[at]) || tokens[at + 1].Is(".") || (at > 0 && tokens[at - 1].Is(".")))
            return null;
        ObjectName name = new(0, null, tokens[at].Text);
        if (at > 0 && tokens[at - 1].Is("::"))
            return plan.Catalog.Types.Find(name, plan.SchemasOf(name)) is { IsUserDefined: true } type
                ? Join(type.Schema, name.Name) : null;
        return tokens[at + 1].Is("(") && FunctionCatalog.BuiltIn.GetFunctions(name.Name).Count == 0
            && plan.FindRoutines(name) is [var first, ..] ? Join(first.Schema, name.Name) : null;
    });

    private static string Join(string schema, string name) => $"{Identifiers.Quote(schema)}.{Identifiers.Quote(name)}";

    /// <summary><paramref name="replacementAt"/> gives what takes the place of a token and the dotted names behind it, or null.</summary>
    private static string Replace(string text, Func<List<Token>, int, string?> replacementAt)
    {
        List<Token> tokens = Lexer.Read(text, null, out _);
        StringBuilder result = new();
        int copied = 0;
        for (int at = 0; at < tokens.Count - 1; at++)
        {
            if (replacementAt(tokens, at) is not { } replacement)
                continue;
            result.Append(text, copied, tokens[at].Start - copied);
            if (result.Length > 0 && char.IsLetterOrDigit(result[^1]))
                result.Append(' ');
            result.Append(replacement);
            while (tokens[at + 1].Is("."))
                at += 2;
            copied = tokens[at].End;
            if (copied < text.Length && char.IsLetterOrDigit(text[copied]))
                result.Append(' ');
        }

        return result.Append(text, copied, text.Length - copied).ToString();
    }
}
