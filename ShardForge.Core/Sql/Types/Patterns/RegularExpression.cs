using System.Text.RegularExpressions;
using ShardForge.Sql.Language;

namespace ShardForge.Sql.Types.Patterns;

/// <summary>Compiled regular expressions, and texts that stand for what they found.</summary>
internal static class RegularExpression
{
    private const int GroupsMax = 1_000;

    /// <summary>A pattern from outside must not hold a thread for long.</summary>
    private static readonly TimeSpan s_timeMax = TimeSpan.FromSeconds(5);

    /// <summary>A statement asks for the same one row by row.</summary>
    [ThreadStatic]
    private static (string Pattern, string Flags, Regex Regex) s_threadLast;

    public static Regex Compile(string pattern, string flags)
    {
        if (s_threadLast.Pattern != pattern || s_threadLast.Flags != flags)
            s_threadLast = (pattern, flags, Create(pattern, flags));
        return s_threadLast.Regex;
    }

    private static Regex Create(string pattern, string flags)
    {
        if (pattern.Count('(') > GroupsMax)
            throw new SqlException(SqlState.InvalidRegularExpression, "invalid regular expression: regular expression is too complex");
        (string translated, RegexOptions options) = ExpressionTranslator.Translate(pattern, flags);
        try
        {
            return new Regex(translated, options, s_timeMax);
        }
        catch (ArgumentException error)
        {
            throw new SqlException(SqlState.InvalidRegularExpression, $"invalid regular expression: {error.Message}",
                innerException: error);
        }
    }

    /// <summary><c>\1</c> and <c>\&amp;</c> stand for what was found. A group that the pattern does not have is empty.</summary>
    public static string Fill(string replacement, Match match)
    {
        if (!replacement.Contains('\\', StringComparison.Ordinal))
            return replacement;
        System.Text.StringBuilder text = new(replacement.Length);
        for (int i = 0; i < replacement.Length; i++)
        {
            char next = i + 1 < replacement.Length ? replacement[i + 1] : '\0';
            if (replacement[i] != '\\' || next == '\0')
            {
                text.Append(replacement[i]);
                continue;
            }

            i++;
            if (next is >= '1' and <= '9')
                text.Append(match.Groups[next - '0'].Value);
            else if (next == '&')
                text.Append(match.Value);
            else
                text.Append(next == '\\' ? "\\" : "\\" + next);
        }

        return text.ToString();
    }
}
