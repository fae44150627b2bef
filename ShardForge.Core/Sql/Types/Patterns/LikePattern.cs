using System.Text;
using ShardForge.Sql.Language;

namespace ShardForge.Sql.Types.Patterns;

/// <summary>Patterns of LIKE and SIMILAR TO: <c>%</c> any text, <c>_</c> one character, a backslash takes the next one as it is.</summary>
internal static class LikePattern
{
    /// <summary>Linear but for the product of both lengths at worst: after a mismatch only the last <c>%</c> takes one more
    /// character.</summary>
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
                Interrupts.Spend(next - retryPattern + 1);
                next = retryPattern;
                at = ++retryText;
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

    /// <summary>The same pattern with the backslash for its escape character.</summary>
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

    /// <summary>As a regular expression: the standard's patterns have alternatives, repetitions and brackets too. What stands between two
    /// escaped quotes is a group, and the text before it is as short as it can be.</summary>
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
