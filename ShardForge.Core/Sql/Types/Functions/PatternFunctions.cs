using System.Text;
using System.Text.RegularExpressions;
using ShardForge.Sql.Language;
using ShardForge.Sql.Types.Catalog;
using ShardForge.Sql.Types.Patterns;

namespace ShardForge.Sql.Types.Functions;

/// <summary>LIKE, SIMILAR TO and regular expressions: chapter 9.7 of PostgreSQL's manual.</summary>
internal static class PatternFunctions
{
    public static void AddTo(FunctionCatalog catalog)
    {
        AddMatch(catalog, "~~", static (text, pattern) => LikePattern.Matches(text, pattern));
        AddMatch(catalog, "~~*", static (text, pattern) => LikePattern.Matches(text.ToLowerInvariant(), pattern.ToLowerInvariant()));
        AddMatch(catalog, "~", static (text, pattern) => RegularExpression.Compile(pattern, "").IsMatch(text));
        AddMatch(catalog, "~*", static (text, pattern) => RegularExpression.Compile(pattern, "i").IsMatch(text));
        catalog.Add("like_escape(text, text) text",
            static (arguments, _) => SqlValue.From(LikePattern.Escape(arguments[0].Text, arguments[1].Text)));
        catalog.Add("similar_to_escape(text) text",
            static (arguments, _) => SqlValue.From(LikePattern.FromSimilar(arguments[0].Text, "\\")));
        catalog.Add("similar_to_escape(text, text) text", static (arguments, _) =>
            SqlValue.From(LikePattern.FromSimilar(arguments[0].Text, arguments[1].Text)));
        catalog.Add("substring(text, text) text", static (arguments, _) => Substring(arguments[0].Text, arguments[1].Text));
        catalog.Add("substring(text, text, text) text", static (arguments, _) =>
            Substring(arguments[0].Text, LikePattern.FromSimilar(arguments[1].Text, arguments[2].Text)));
        AddSearches(catalog);
        AddReplacements(catalog);
        AddSplits(catalog);
    }

    private static void AddMatch(FunctionCatalog catalog, string symbol, Func<string, string, bool> matches)
    {
        foreach (string type in new[] { "text", "bpchar", "name" })
        {
            catalog.AddOperator($"{symbol}({type}, text) bool",
                (arguments, _) => SqlValue.From(matches(arguments[0].Text, arguments[1].Text)));
            catalog.AddOperator($"!{symbol}({type}, text) bool",
                (arguments, _) => SqlValue.From(!matches(arguments[0].Text, arguments[1].Text)));
        }
    }

    private static SqlValue Substring(string text, string pattern)
    {
        Match match = RegularExpression.Compile(pattern, "").Match(text);
        Group group = match.Groups[match.Groups.Count > 1 ? 1 : 0];
        return group.Success ? SqlValue.From(group.Value) : SqlValue.Null;
    }

    private static string FlagsOf(ReadOnlySpan<SqlValue> arguments, int index) => index < arguments.Length ? arguments[index].Text : "";

    private static string WithoutGlobal(string flags) => flags.Replace("g", "", StringComparison.Ordinal);

    // ---- one match

    private static void AddSearches(FunctionCatalog catalog)
    {
        catalog.Add("regexp_like(text, text, text?) bool", static (arguments, _) =>
            SqlValue.From(RegularExpression.Compile(arguments[1].Text, FlagsOf(arguments, 2)).IsMatch(arguments[0].Text)));
        catalog.Add("regexp_match(text, text, text?) text[]", static (arguments, _) =>
        {
            Match match = RegularExpression.Compile(arguments[1].Text, FlagsOf(arguments, 2)).Match(arguments[0].Text);
            return match.Success ? SqlValue.From(GroupsOf(match)) : SqlValue.Null;
        });
        catalog.AddRows("regexp_matches(text, text, text?) text[]", static _ => static (arguments, _) => FindAll(arguments));
        catalog.Add("regexp_count(text, text, int4?, text?) int4", static (arguments, _) =>
            SqlValue.From(RegularExpression.Compile(arguments[1].Text, FlagsOf(arguments, 3))
                .Matches(arguments[0].Text, StartOf(arguments, 2)).LongCount()));
        catalog.Add("regexp_substr(text, text, int4?, int4?, text?, int4?) text", static (arguments, _) =>
            FindGroup(arguments, flagsAt: 4) is { } group ? SqlValue.From(group.Value) : SqlValue.Null);
        catalog.Add("regexp_instr(text, text, int4?, int4?, int4?, text?, int4?) int4", static (arguments, _) =>
        {
            long wantsEnd = arguments.Length > 4 ? arguments[4].Integer : 0;
            if (wantsEnd is not (0 or 1))
                throw InvalidValue("endoption", wantsEnd);
            if (FindGroup(arguments, flagsAt: 5) is not { } group)
                return SqlValue.From(0L);
            int index = group.Index + (wantsEnd == 1 ? group.Length : 0);
            return SqlValue.From(Texts.CountCharacters(arguments[0].Text.AsSpan(0, index)) + 1L);
        });
    }

    private static SqlException InvalidValue(string parameter, long value) =>
        new(SqlState.InvalidParameterValue, $"invalid value for parameter \"{parameter}\": {value}");

    /// <returns>Where the search begins, in the units of .NET.</returns>
    private static int StartOf(ReadOnlySpan<SqlValue> arguments, int index)
    {
        long start = index < arguments.Length ? arguments[index].Integer : 1;
        return start > 0
            ? Texts.IndexOfCharacter(arguments[0].Text, (int)Math.Min(start - 1, int.MaxValue - 1)) : throw InvalidValue("start", start);
    }

    /// <summary>Arguments: text, pattern, start, number of the match …, flags, number of the group.</summary>
    private static Group? FindGroup(ReadOnlySpan<SqlValue> arguments, int flagsAt)
    {
        int start = StartOf(arguments, 2);
        long number = arguments.Length > 3 ? arguments[3].Integer : 1;
        long groupNumber = arguments.Length > flagsAt + 1 ? arguments[flagsAt + 1].Integer : 0;
        if (number < 1)
            throw InvalidValue("n", number);
        if (groupNumber < 0)
            throw InvalidValue("subexpr", groupNumber);
        Match? match = RegularExpression.Compile(arguments[1].Text, FlagsOf(arguments, flagsAt)).Matches(arguments[0].Text, start)
            .ElementAtOrDefault((int)number - 1);
        Group? group = match is not null && groupNumber < match.Groups.Count ? match.Groups[(int)groupNumber] : null;
        return group?.Success == true ? group : null;
    }

    /// <summary>What the brackets hold, or all of it.</summary>
    private static SqlArray GroupsOf(Match match)
    {
        IEnumerable<Group> groups = match.Groups.Count == 1 ? [match] : match.Groups.Cast<Group>().Skip(1);
        return SqlArray.Of(SqlTypes.Text, [.. groups.Select(group => group.Success ? SqlValue.From(group.Value) : SqlValue.Null)]);
    }

    private static IEnumerable<SqlValue[]> FindAll(SqlValue[] arguments)
    {
        string flags = FlagsOf(arguments, 2);
        bool isGlobal = flags.Contains('g', StringComparison.Ordinal);
        foreach (Match match in RegularExpression.Compile(arguments[1].Text, WithoutGlobal(flags)).Matches(arguments[0].Text))
        {
            yield return [SqlValue.From(GroupsOf(match))];
            if (!isGlobal)
                break;
        }
    }

    // ---- replacements

    private static void AddReplacements(FunctionCatalog catalog)
    {
        catalog.Add("regexp_replace(text, text, text, text?) text", static (arguments, _) =>
        {
            string flags = FlagsOf(arguments, 3);
            if (flags.Length > 0 && char.IsAsciiDigit(flags[0]))
            {
                throw new SqlException(SqlState.InvalidParameterValue, $"invalid regular expression option: \"{flags[0]}\"")
                {
                    Hint = "If you meant to use regexp_replace() with a start parameter, cast the fourth argument to integer explicitly.",
                };
            }

            return Replace(arguments, 0, flags.Contains('g', StringComparison.Ordinal) ? 0 : 1, flags);
        });
        catalog.Add("regexp_replace(text, text, text, int4, int4?, text?) text", static (arguments, _) =>
        {
            string flags = FlagsOf(arguments, 5);
            long number = arguments.Length > 4 ? arguments[4].Integer : 1;
            return number >= 0 ? Replace(arguments, StartOf(arguments, 3), number, flags) : throw InvalidValue("n", number);
        });
    }

    /// <summary><paramref name="number"/>: of the match that is replaced; 0: all of them.</summary>
    private static SqlValue Replace(ReadOnlySpan<SqlValue> arguments, int start, long number, string flags)
    {
        string text = arguments[0].Text;
        StringBuilder result = new(text.Length);
        int copied = 0;
        long count = 0;
        foreach (Match match in RegularExpression.Compile(arguments[1].Text, WithoutGlobal(flags)).Matches(text, start))
        {
            if (++count < number)
                continue;
            result.Append(text, copied, match.Index - copied).Append(RegularExpression.Fill(arguments[2].Text, match));
            copied = match.Index + match.Length;
            if (count == number)
                break;
        }

        return SqlValue.From(result.Append(text, copied, text.Length - copied).ToString());
    }

    // ---- parts between matches

    private static void AddSplits(FunctionCatalog catalog)
    {
        catalog.Add("regexp_split_to_array(text, text, text?) text[]", static (arguments, _) =>
            SqlValue.From(SqlArray.Of(SqlTypes.Text, [.. Split([.. arguments]).Select(SqlValue.From)])));
        catalog.AddRows("regexp_split_to_table(text, text, text?) text", static _ => static (arguments, _) =>
            Split(arguments).Select(part => new[] { SqlValue.From(part) }));
    }

    /// <summary>An empty match at the begin, at the end or behind another match splits nothing.</summary>
    private static List<string> Split(SqlValue[] arguments)
    {
        string text = arguments[0].Text;
        List<string> parts = [];
        int start = 0;
        foreach (Match match in RegularExpression.Compile(arguments[1].Text, FlagsOf(arguments, 2)).Matches(text))
        {
            if (match.Length == 0 && (match.Index == start || match.Index == text.Length || char.IsLowSurrogate(text[match.Index])))
                continue;
            parts.Add(text[start..match.Index]);
            start = match.Index + match.Length;
        }

        parts.Add(text[start..]);
        return parts;
    }
}
