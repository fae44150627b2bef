using ShardForge.Sql.Syntax.Tree;

namespace ShardForge.Sql.Syntax.Parsing;

/// <summary>Parses DROP for the kinds of objects that cannot be created here, which scripts drop to start from a clean state.</summary>
internal static class AbsentObjectParser
{
    private static readonly string[] s_kinds = ["subscription", "server", "foreign table", "foreign data wrapper"];

    /// <summary>Returns the kind in a DROP … IF EXISTS that comes next, or null.</summary>
    public static string? FindKind(TokenReader tokens) => Array.Find(s_kinds,
        kind => $"{kind} if exists".Split(' ').Index().All(word => tokens.Peek(word.Index + 1).Is(word.Item)));

    public static DropAbsent Parse(Grammar grammar, string kind)
    {
        TokenReader tokens = grammar.Tokens;
        int position = tokens.Expect("drop");
        foreach (string word in $"{kind} if exists".Split(' '))
            tokens.Expect(word);
        List<ObjectName> names = tokens.List(tokens.ObjectName);
        grammar.Options.AcceptCascade();
        return new DropAbsent(position, kind, names);
    }
}
