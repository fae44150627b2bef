namespace ShardForge.Sql.Syntax.Parsing;

/// <summary>Recognises the syntax of PostgreSQL 17 and 18 that the parser lacks, so that it is refused as not supported.</summary>
/// <remarks>It is asked only after a syntax error, so the words stay free as the names of a user's functions and columns.</remarks>
internal static class MissingSyntax
{
    /// <summary>Names the feature that the unexpected token at an index belongs to, or returns null.</summary>
    public static string? Find(List<Token> tokens, int at) => (WordAt(tokens, at - 1), WordAt(tokens, at), WordAt(tokens, at + 1)) switch
    {
        (_, "not", "enforced") or (_, "enforced", _) => "ENFORCED or NOT ENFORCED",
        (_, "inherit", _) or (_, "no", "inherit") when (WordAt(tokens, at - 3), WordAt(tokens, at - 2)) is ("alter", "constraint") =>
            "ALTER CONSTRAINT with INHERIT or NO INHERIT",
        (_, "without", "overlaps") => "WITHOUT OVERLAPS",
        ("period", _, ")") when WordAt(tokens, at - 2) == "," => "A foreign key with PERIOD",
        ("null", "no", "inherit") => "NOT NULL NO INHERIT",
        (var before, "not", "null") when before is "add" or "(" or "," || WordAt(tokens, at - 2) == "constraint" =>
            "NOT NULL as a table constraint",
        (_, "at", "local") or ("at", "local", _) => "AT LOCAL",
        (_, "logged" or "unlogged", _) when CallsAround(tokens, at).FirstOrDefault() == "identity" =>
            "An identity's sequence with another persistence than its table",
        ("on", "large", "objects") => "A privilege on LARGE OBJECTS",
        _ => CallsAround(tokens, at).FirstOrDefault(static name =>
            name is "json" or "json_exists" or "json_query" or "json_serialize" or "json_table" or "json_value")?.ToUpperInvariant(),
    };

    private static string WordAt(List<Token> tokens, int at) =>
        at >= 0 && at < tokens.Count && tokens[at].Kind is TokenKind.Keyword or TokenKind.Identifier or TokenKind.Symbol
            ? tokens[at].Text : "";

    /// <summary>Returns the word before each parenthesis that is open at an index, from the innermost one on.</summary>
    private static IEnumerable<string> CallsAround(List<Token> tokens, int at)
    {
        for (int i = at - 1, closed = 0; i > 0; i--)
        {
            if (tokens[i].Is(")"))
                closed++;
            else if (tokens[i].Is("(") && closed > 0)
                closed--;
            else if (tokens[i].Is("("))
                yield return WordAt(tokens, i - 1);
        }
    }
}
