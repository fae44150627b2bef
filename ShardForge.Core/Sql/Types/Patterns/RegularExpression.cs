using System.Text.RegularExpressions;
using ShardForge.Sql.Language;

namespace ShardForge.Sql.Types.Patterns;

/// <summary>A compiled regular expression, and texts that stand for what it found.</summary>
/// <remarks>Backtracking is quick to set up and mostly quick to run. Where it is not, an automaton takes over, which finds the same in
/// linear time. Back references and look-arounds have none, and fail after some seconds.</remarks>
internal sealed class RegularExpression
{
    private const int GroupsMax = 1_000;
    private const int KeptCount = 16;

    private static readonly TimeSpan s_firstTry = TimeSpan.FromMilliseconds(40), s_timeMax = TimeSpan.FromSeconds(5);

    /// <summary>A statement asks for the same ones row by row.</summary>
    [ThreadStatic]
    private static List<RegularExpression>? s_threadKept;

    private readonly string _pattern;
    private readonly string _flags;
    private Regex _regex;

    private RegularExpression(string pattern, string flags)
    {
        if (pattern.Count('(') > GroupsMax)
            throw new SqlException(SqlState.InvalidRegularExpression, "invalid regular expression: regular expression is too complex");
        (_pattern, _flags) = (pattern, flags);
        (string translated, RegexOptions options) = ExpressionTranslator.Translate(pattern, flags);
        try
        {
            _regex = new Regex(translated, options, s_firstTry);
        }
        catch (ArgumentException error)
        {
            throw new SqlException(SqlState.InvalidRegularExpression, $"invalid regular expression: {error.Message}",
                innerException: error);
        }
    }

    public static RegularExpression Compile(string pattern, string flags)
    {
        List<RegularExpression> kept = s_threadKept ??= [];
        foreach (RegularExpression each in kept)
        {
            if (each._pattern == pattern && each._flags == flags)
                return each;
        }

        kept.Insert(0, new RegularExpression(pattern, flags));
        if (kept.Count > KeptCount)
            kept.RemoveAt(KeptCount);
        return kept[0];
    }

    public bool IsMatch(string text) => Run(text, 0, static (regex, text, _) => regex.IsMatch(text));

    public Match Match(string text, int start = 0) => Run(text, start, static (regex, text, start) => regex.Match(text, start));

    public IEnumerable<Match> Matches(string text, int start = 0)
    {
        for (; start <= text.Length && Match(text, start) is { Success: true } match; start = match.Index + Math.Max(match.Length, 1))
            yield return match;
    }

    private T Run<T>(string text, int start, Func<Regex, string, int, T> search)
    {
        Regex regex = _regex;
        try
        {
            return search(regex, text, start);
        }
        catch (RegexMatchTimeoutException) when (regex.MatchTimeout == s_firstTry)
        {
            return search(_regex = CreatePatient(regex), text, start);
        }
    }

    private static Regex CreatePatient(Regex first)
    {
        try
        {
            return new Regex(first.ToString(), first.Options | RegexOptions.NonBacktracking, s_timeMax);
        }
        catch (NotSupportedException)
        {
            return new Regex(first.ToString(), first.Options, s_timeMax);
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
