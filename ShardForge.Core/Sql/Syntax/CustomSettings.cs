using System.Text.RegularExpressions;

namespace ShardForge.Sql.Syntax;

/// <summary>Finds where a text gives a value to a custom setting, which is one with a dot in its name.</summary>
/// <remarks>Applications keep keys, tokens and personal data in these, as in <c>set app.jwt = '...'</c>, so no log may show them.</remarks>
internal static partial class CustomSettings
{
    private const int MatchMillisecondsMax = 10_000;

    // A text is searched for routine bodies up to this length. A longer one that looks as if it had a SET counts as having it in one.
    private const int LexedLengthMax = 64 * 1024;

    /// <summary>
    /// Whether any constant or parameter of a text may be such a value: it calls <c>set_config</c> for anything but a built-in setting, or
    /// has a SET inside a string, such as the body of a routine or the argument of EXECUTE.
    /// </summary>
    public static bool AreComputedIn(string text)
    {
        if (!Setting.IsMatch(text))
            return false;
        if (text.Length > LexedLengthMax)
            return true;
        List<Token> tokens = Lexer.Read(text, parameterNames: null, out _);
        bool isFound = false;
        for (int i = 0; i < tokens.Count && !isFound; i++)
        {
            isFound = tokens[i].Kind switch
            {
                TokenKind.String => Setting.IsMatch(tokens[i].Text),
                TokenKind.Error => true,
                _ => tokens[i].Text == "set_config"
                    && (!IsNameAt(tokens, i + 2) || tokens[i + 2].Text.Contains('.', StringComparison.Ordinal)),
            };
        }

        Lexer.Return(tokens);
        return isFound;
    }

    /// <summary>Whether a token is a string that is the whole first argument of <c>set_config</c>.</summary>
    public static bool IsNameAt(List<Token> tokens, int i) => i >= 2 && i + 1 < tokens.Count && tokens[i].Kind == TokenKind.String
        && tokens[i - 2].Text == "set_config" && tokens[i - 1].Is("(") && tokens[i + 1].Is(",");

    /// <summary>Returns the indexes of the values of each SET, as a statement or as a clause of a role, a database or a routine.</summary>
    public static HashSet<int> FindValues(List<Token> tokens)
    {
        HashSet<int> values = [];
        for (int i = 0; i < tokens.Count; i++)
        {
            if (!IsWord(i, "set"))
                continue;
            int at = (IsWord(i + 1, "local") || IsWord(i + 1, "session")) && !IsWord(i + 2, ".") ? i + 2 : i + 1;
            bool isCustom = at < tokens.Count && tokens[at].Kind == TokenKind.QuotedIdentifier
                && tokens[at].Text.Contains('.', StringComparison.Ordinal);
            for (; IsWord(at + 1, "."); at += 2)
                isCustom = true;
            at++;
            for (bool hasValue = isCustom && (IsWord(at, "=") || IsWord(at, "to")); hasValue; hasValue = IsWord(++at, ","))
            {
                at += IsWord(at + 1, "-") || IsWord(at + 1, "+") ? 2 : 1;
                if (at < tokens.Count && tokens[at].Kind is not (TokenKind.End or TokenKind.Symbol) && !IsWord(at, "default"))
                    values.Add(at);
            }
        }

        return values;

        bool IsWord(int i, string word) =>
            i < tokens.Count && tokens[i].Kind is TokenKind.Keyword or TokenKind.Symbol or TokenKind.Identifier && tokens[i].Text == word;
    }

    // After SET comes a name with a dot, a comment, a placeholder of format(), or the end of a string that is continued with ||.
    [GeneratedRegex("""set_config|\bset\s+(?:(?:local|session)\s+)?(?:[%']|/\*|--|\z|"?[\w$]+"?\s*\.)""",
        RegexOptions.IgnoreCase | RegexOptions.CultureInvariant, MatchMillisecondsMax)]
    private static partial Regex Setting { get; }
}
