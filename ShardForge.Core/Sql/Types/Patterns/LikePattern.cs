using System.Text;
using ShardForge.Sql.Syntax;

namespace ShardForge.Sql.Types.Patterns;

/// <summary>
/// Implements LIKE and SIMILAR TO patterns: <c>%</c> matches any text, <c>_</c> matches one character, and a backslash escapes the next
/// character.
/// </summary>
internal static class LikePattern
{
    /// <summary>
    /// Matches a LIKE pattern. After a mismatch, only the last <c>%</c> is extended, so the worst case is the product of the two lengths
    /// and never exponential.
    /// </summary>
    public static bool Matches(string text, string pattern)
    {
        int at = 0;
        int next = 0;
        int retryPattern = -1;
        int retryText = 0;
        while (at < text.Length)
        {
            char sign = next < pattern.Length ? pattern[next] : '\0';
            if (sign == '%')
            {
                retryPattern = ++next;
                retryText = at;
                if (next == pattern.Length)
                    return true;
                continue;
            }

            int length = char.IsHighSurrogate(text[at]) ? 2 : 1;
            if (sign == '\\' && ++next == pattern.Length)
                throw new SqlException(SqlState.InvalidEscapeSequence, "LIKE pattern must not end with escape character");
            if (sign == '_' && next < pattern.Length)
            {
                at += length;
                next++;
            }
            else if (next < pattern.Length && pattern[next] == text[at])
            {
                at++;
                next++;
            }
            else if (retryPattern >= 0)
            {
                // The next try is where the plain characters after the % occur again.
                ReadOnlySpan<char> plain = pattern.AsSpan(retryPattern);
                plain = plain.IndexOfAny('%', '_', '\\') is >= 0 and int end ? plain[..end] : plain;
                int skipped = Texts.IndexOf(text.AsSpan(++retryText), plain);
                if (skipped < 0)
                    return false;
                Interrupts.Spend(next - retryPattern + 1L + plain.Length + skipped);
                next = retryPattern;
                at = retryText += skipped;
            }
            else
            {
                return false;
            }
        }

        while (next < pattern.Length && pattern[next] == '%')
            next++;
        return next == pattern.Length;
    }

    /// <summary>Rewrites a pattern with an ESCAPE clause into one that uses the backslash as its escape character.</summary>
    public static string Escape(string pattern, string escape)
    {
        CheckEscape(escape);
        if (escape == "\\")
            return pattern;
        StringBuilder result = new(pattern.Length);
        for (int i = 0; i < pattern.Length; i++)
        {
            if (escape.Length > 0 && pattern.AsSpan(i).StartsWith(escape))
            {
                result.Append('\\');
                i += escape.Length;
                if (i < pattern.Length)
                    result.Append(pattern[i]);
            }
            else
            {
                result.Append(pattern[i] == '\\' ? "\\\\" : pattern[i].ToString());
            }
        }

        return result.ToString();
    }

    private static void CheckEscape(string escape)
    {
        if (Texts.CountCharacters(escape) > 1)
            throw new SqlException(SqlState.InvalidEscapeSequence,
                "invalid escape string")
            { Hint = "Escape string must be empty or one character." };
    }

    /// <summary>
    /// Translates a SIMILAR TO pattern into a regular expression. For <c>substring</c>, the part between two escaped double quotes becomes
    /// a capture group, and the part before it is non-greedy.
    /// </summary>
    public static string FromSimilar(string pattern, string escape)
    {
        CheckEscape(escape);
        StringBuilder result = new("^(?:");
        bool isInBrackets = false;
        int quotes = 0;
        for (int i = 0; i < pattern.Length; i++)
        {
            char c = pattern[i];
            if (escape.Length > 0 && !isInBrackets && pattern.AsSpan(i).StartsWith(escape + "\""))
            {
                i += escape.Length;
                if (++quotes > 2)
                {
                    throw new SqlException(SqlState.InvalidUseOfEscape,
                        "SQL regular expression may not contain more than two escape-double-quote separators");
                }

                result.Append(quotes == 1 ? "){1,1}?(" : "){1,1}(?:");
            }
            else if (escape.Length > 0 && pattern.AsSpan(i).StartsWith(escape) && i + escape.Length < pattern.Length)
            {
                i += escape.Length;
                result.Append('\\').Append(pattern[i]);
            }
            else if (isInBrackets)
            {
                isInBrackets = c != ']';
                result.Append(c == '\\' ? "\\\\" : c.ToString());
            }
            else
            {
                isInBrackets = c == '[';
                result.Append(c switch { '%' => ".*", '_' => ".", '(' => "(?:", '\\' or '.' or '^' or '$' => "\\" + c, _ => c.ToString() });
            }
        }

        return result.Append(")$").ToString();
    }
}
