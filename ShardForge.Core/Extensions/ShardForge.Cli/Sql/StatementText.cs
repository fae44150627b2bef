namespace ShardForge.Cli.Sql;

/// <summary>Finds where a statement ends: at a semicolon that is in no string, name or comment.</summary>
internal static class StatementText
{
    /// <summary>The statements of a text, each with the line in which it begins. What is behind the last semicolon is one, too.</summary>
    public static IEnumerable<(string Statement, int Line)> Split(string text)
    {
        int line = 1;
        for (int at = 0; at < text.Length;)
        {
            int end = FindEnd(text, at);
            string part = text[at..(end < 0 ? text.Length : end)];
            int blanks = CountBlanks(part);
            if (blanks < part.Length && part[blanks] != ';')
                yield return (part[blanks..], line + part.AsSpan(..blanks).Count('\n'));
            line += part.AsSpan().Count('\n');
            at += part.Length;
        }
    }

    /// <summary>Whether nothing is in it but blanks and comments.</summary>
    public static bool IsEmpty(string text) => CountBlanks(text) == text.Length;

    /// <summary>Where the text goes on behind the first semicolon; -1: there is none, or it is inside of something.</summary>
    public static int FindEnd(string text, int start = 0)
    {
        // The body of a routine between BEGIN ATOMIC and its END has semicolons, and may have CASE ... END.
        int depth = 0;
        string before = "";
        for (int at = start; at < text.Length;)
        {
            int next = Skip(text, at);
            if (next < 0)
                return -1;
            if (next == at + 1 && text[at] == ';' && depth == 0)
                return next;
            if (char.IsLetter(text[at]) && !IsInName(text, at - 1))
            {
                while (next < text.Length && IsInName(text, next))
                    next++;
                string word = text[at..next].ToUpperInvariant();
                depth += (depth, before, word) switch { (0, "BEGIN", "ATOMIC") or ( > 0, _, "CASE") => 1, ( > 0, _, "END") => -1, _ => 0 };
                before = word;
            }

            at = next;
        }

        return -1;
    }

    private static int CountBlanks(string text)
    {
        int at = 0;
        while (at < text.Length)
        {
            if (char.IsWhiteSpace(text[at]))
                at++;
            else if (IsAt(text, at, "--") || IsAt(text, at, "/*"))
                at = Skip(text, at) is var next and >= 0 ? next : text.Length;
            else
                break;
        }

        return at;
    }

    /// <summary>Behind the string, name or comment that begins here, or the next character; -1: it has no end.</summary>
    private static int Skip(string text, int at)
    {
        if (text[at] is '\'' or '"')
            return SkipQuoted(text, at, hasEscapes: text[at] == '\'' && at > 0 && text[at - 1] is 'e' or 'E' && !IsInName(text, at - 2));
        if (IsAt(text, at, "--"))
            return text.IndexOf('\n', at) is var end and >= 0 ? end + 1 : -1;
        if (IsAt(text, at, "/*"))
            return SkipComment(text, at);
        return text[at] == '$' && !IsInName(text, at - 1) && FindTag(text, at) is { } tag
            ? text.IndexOf(tag, at + tag.Length, StringComparison.Ordinal) is var close and >= 0 ? close + tag.Length : -1
            : at + 1;
    }

    // A doubled quote is two strings, one behind the other: the same end.
    private static int SkipQuoted(string text, int at, bool hasEscapes)
    {
        char quote = text[at++];
        for (; at < text.Length; at++)
        {
            if (text[at] == quote)
                return at + 1;
            if (hasEscapes && text[at] == '\\')
                at++;
        }

        return -1;
    }

    // They nest.
    private static int SkipComment(string text, int at)
    {
        int depth = 0;
        while (at < text.Length)
        {
            if (IsAt(text, at, "/*"))
                (depth, at) = (depth + 1, at + 2);
            else if (!IsAt(text, at, "*/"))
                at++;
            else if ((at += 2) > 0 && --depth == 0)
                return at;
        }

        return -1;
    }

    /// <summary><c>$$</c> or <c>$body$</c>; null: a parameter, or a sign alone.</summary>
    private static string? FindTag(string text, int at)
    {
        int end = at + 1;
        while (end < text.Length && (char.IsLetter(text[end]) || text[end] == '_' || (end > at + 1 && char.IsDigit(text[end]))))
            end++;
        return end < text.Length && text[end] == '$' ? text[at..(end + 1)] : null;
    }

    private static bool IsInName(string text, int at) => at >= 0 && (char.IsLetterOrDigit(text[at]) || text[at] is '_' or '$');

    private static bool IsAt(string text, int at, string sign) => string.CompareOrdinal(text, at, sign, 0, sign.Length) == 0;
}
