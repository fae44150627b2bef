using System.Text;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types.Overloads;
using ShardForge.Sql.Types.Patterns;
using ShardForge.Sql.Types.Unicode;

namespace ShardForge.Sql.Types.Functions;

/// <summary>Pattern matching with LIKE, SIMILAR TO and regular expressions (section 9.7 of PostgreSQL's manual).</summary>
internal static class PatternFunctions
{
    public static void AddTo(FunctionCatalog catalog)
    {
        AddMatch(catalog, "~~", static (text, pattern, _) => LikePattern.Matches(text, pattern));
        AddMatch(catalog, "~~*", static (text, pattern, _) => LikePattern.Matches(Characters.ToLower(text), Characters.ToLower(pattern)));
        AddMatch(catalog, "~", static (text, pattern, stop) => RegularExpression.Compile(pattern, "").IsMatch(text, stop));
        AddMatch(catalog, "~*", static (text, pattern, stop) => RegularExpression.Compile(pattern, "i").IsMatch(text, stop));
        catalog.Add("like_escape(text, text) text",
            static (arguments, _) => SqlValue.From(LikePattern.Escape(arguments[0].Text, arguments[1].Text)));
        catalog.Add("similar_to_escape(text) text",
            static (arguments, _) => SqlValue.From(LikePattern.FromSimilar(arguments[0].Text, "\\")));
        catalog.Add("similar_to_escape(text, text) text", static (arguments, _) =>
            SqlValue.From(LikePattern.FromSimilar(arguments[0].Text, arguments[1].Text)));

        // Dumps of PostgreSQL 12 and earlier write SIMILAR TO with this function.
        catalog.AddNullable("similar_escape(text, text) text",
            static (arguments, _) => arguments[0].IsNull ? SqlValue.Null
            : SqlValue.From(LikePattern.FromSimilar(arguments[0].Text, arguments[1].IsNull ? "\\" : arguments[1].Text)));
        catalog.Add("substring(text, text) text", static (arguments, context) => Substring(arguments[0].Text, arguments[1].Text, context));
        catalog.Add("substring(text, text, text) text", static (arguments, context) =>
            Substring(arguments[0].Text, LikePattern.FromSimilar(arguments[1].Text, arguments[2].Text), context));
        AddSearches(catalog);
        AddReplacements(catalog);
        AddSplits(catalog);
    }

    private static void AddMatch(FunctionCatalog catalog, string symbol, Func<string, string, CancellationToken, bool> matches)
    {
        foreach (string type in new[] { "text", "bpchar", "name" })
        {
            catalog.AddOperator($"{symbol}({type}, text) bool",
                (arguments, context) => SqlValue.From(matches(arguments[0].Text, arguments[1].Text, context.GetCancellation())));
            catalog.AddOperator($"!{symbol}({type}, text) bool",
                (arguments, context) => SqlValue.From(!matches(arguments[0].Text, arguments[1].Text, context.GetCancellation())));
        }
    }

    private static SqlValue Substring(string text, string pattern, EvaluationContext context) =>
        RegularExpression.Compile(pattern, "").Matches(text, start: 0, context.GetCancellation()).FirstOrDefault() is { } match
            ? ValueOf(match, match.Groups.Length > 1 ? 1 : 0) : SqlValue.Null;

    private static SqlValue ValueOf(PatternMatch match, int group) => match.TextOf(group) is { } text ? SqlValue.From(text) : SqlValue.Null;

    /// <summary>Returns the matches of the second argument's pattern in the first argument's text.</summary>
    private static IEnumerable<PatternMatch> Find(ReadOnlySpan<SqlValue> arguments, string flags, int start, EvaluationContext context) =>
        RegularExpression.Compile(arguments[1].Text, flags).Matches(arguments[0].Text, start, context.GetCancellation());

    private static string FlagsOf(ReadOnlySpan<SqlValue> arguments, int index) => index < arguments.Length ? arguments[index].Text : "";

    private static string WithoutGlobal(string flags) => flags.Replace("g", "", StringComparison.Ordinal);

    // ---- one match

    private static void AddSearches(FunctionCatalog catalog)
    {
        catalog.Add("regexp_like(text, text, text?) bool", static (arguments, context) =>
            SqlValue.From(RegularExpression.Compile(arguments[1].Text, FlagsOf(arguments, 2))
                .IsMatch(arguments[0].Text, context.GetCancellation())));
        catalog.Add("regexp_match(text, text, text?) text[]", static (arguments, context) =>
            Find(arguments, FlagsOf(arguments, 2), start: 0, context).FirstOrDefault() is { } match ? GroupsOf(match) : SqlValue.Null);
        catalog.AddRows("regexp_matches(text, text, text?) text[]", static _ => static (arguments, context) =>
        {
            string flags = FlagsOf(arguments, 2);
            return Find(arguments, WithoutGlobal(flags), start: 0, context)
                .Take(flags.Contains('g', StringComparison.Ordinal) ? int.MaxValue : 1).Select(static match => new[] { GroupsOf(match) });
        });
        catalog.Add("regexp_count(text, text, int4?, text?) int4", static (arguments, context) =>
            SqlValue.From(Find(arguments, FlagsOf(arguments, 3), StartOf(arguments, 2), context).LongCount()));
        catalog.Add("regexp_substr(text, text, int4?, int4?, text?, int4?) text", static (arguments, context) =>
            FindGroup(arguments, flagsAt: 4, context) is var (start, end) ? SqlValue.From(arguments[0].Text[start..end]) : SqlValue.Null);
        catalog.Add("regexp_instr(text, text, int4?, int4?, int4?, text?, int4?) int4", static (arguments, context) =>
        {
            long wantsEnd = arguments.Length > 4 ? arguments[4].Integer : 0;
            if (wantsEnd is not (0 or 1))
                throw InvalidValue("endoption", wantsEnd);
            return SqlValue.From(FindGroup(arguments, flagsAt: 5, context) is var (start, end)
                ? Texts.CountCharacters(arguments[0].Text.AsSpan(0, wantsEnd == 1 ? end : start)) + 1L : 0L);
        });
    }

    private static SqlException InvalidValue(string parameter, long value) =>
        new(SqlState.InvalidParameterValue, $"invalid value for parameter \"{parameter}\": {value}");

    /// <summary>Converts the one-based start argument from characters to a UTF-16 index.</summary>
    private static int StartOf(ReadOnlySpan<SqlValue> arguments, int index)
    {
        long start = index < arguments.Length ? arguments[index].Integer : 1;
        if (start <= 0)
            throw InvalidValue("start", start);
        string text = arguments[0].Text;
        return start - 1 > Texts.CountCharacters(text) ? int.MaxValue : Texts.IndexOfCharacter(text, (int)start - 1);
    }

    /// <summary>
    /// Finds a group's span for regexp_substr and regexp_instr. The arguments are text, pattern, start, match number, …, flags and group
    /// number.
    /// </summary>
    private static (int Start, int End)? FindGroup(ReadOnlySpan<SqlValue> arguments, int flagsAt, EvaluationContext context)
    {
        int start = StartOf(arguments, 2);
        long number = arguments.Length > 3 ? arguments[3].Integer : 1;
        long groupNumber = arguments.Length > flagsAt + 1 ? arguments[flagsAt + 1].Integer : 0;
        if (number < 1)
            throw InvalidValue("n", number);
        if (groupNumber < 0)
            throw InvalidValue("subexpr", groupNumber);
        PatternMatch? match = Find(arguments, FlagsOf(arguments, flagsAt), start, context).ElementAtOrDefault((int)number - 1);
        return match?.Groups.ElementAtOrDefault(match.Groups.Length == 1 && groupNumber == 1 ? 0 : (int)groupNumber);
    }

    /// <summary>Returns the captured groups as an array, or the whole match if the pattern has no groups.</summary>
    private static SqlValue GroupsOf(PatternMatch match) => SqlValue.From(SqlArray.Of(SqlTypes.Text, match.Groups.Length == 1
        ? [ValueOf(match, 0)] : [.. Enumerable.Range(1, match.Groups.Length - 1).Select(group => ValueOf(match, group))]));

    // ---- replacements

    private static void AddReplacements(FunctionCatalog catalog)
    {
        catalog.Add("regexp_replace(text, text, text, text?) text", static (arguments, context) =>
        {
            string flags = FlagsOf(arguments, 3);
            if (flags.Length > 0 && char.IsAsciiDigit(flags[0]))
            {
                throw new SqlException(SqlState.InvalidParameterValue, $"invalid regular expression option: \"{flags[0]}\"")
                {
                    Hint = "If you meant to use regexp_replace() with a start parameter, cast the fourth argument to integer explicitly.",
                };
            }

            return Replace(arguments, 0, flags.Contains('g', StringComparison.Ordinal) ? 0 : 1, flags, context);
        });
        catalog.Add("regexp_replace(text, text, text, int4, int4?, text?) text", static (arguments, context) =>
        {
            string flags = FlagsOf(arguments, 5);
            long number = arguments.Length > 4 ? arguments[4].Integer : 1;
            return number >= 0 ? Replace(arguments, StartOf(arguments, 3), number, flags, context) : throw InvalidValue("n", number);
        });
    }

    /// <summary>Replaces the match with the one-based <paramref name="number"/>, or all matches if it is 0.</summary>
    private static SqlValue Replace(ReadOnlySpan<SqlValue> arguments, int start, long number, string flags, EvaluationContext context)
    {
        string text = arguments[0].Text;
        StringBuilder result = new(text.Length);
        int copied = 0;
        long count = 0;
        foreach (PatternMatch match in Find(arguments, WithoutGlobal(flags), start, context))
        {
            if (++count < number)
                continue;
            match.Fill(arguments[2].Text, result.Append(text, copied, match.Start - copied));
            Texts.CheckSize(result.Length);
            copied = match.End;
            if (count == number)
                break;
        }

        return SqlValue.From(result.Append(text, copied, text.Length - copied).ToString());
    }

    // ---- splitting

    private static void AddSplits(FunctionCatalog catalog)
    {
        catalog.Add("regexp_split_to_array(text, text, text?) text[]", static (arguments, context) =>
            SqlValue.From(SqlArray.Of(SqlTypes.Text, [.. Split(arguments, context).Select(SqlValue.From)])));
        catalog.AddRows("regexp_split_to_table(text, text, text?) text", static _ => static (arguments, context) =>
            Split(arguments, context).Select(part => new[] { SqlValue.From(part) }));
    }

    /// <summary>Splits at matches. An empty match at the start, at the end or directly after another match is ignored.</summary>
    private static List<string> Split(ReadOnlySpan<SqlValue> arguments, EvaluationContext context)
    {
        string text = arguments[0].Text;
        List<string> parts = [];
        int start = 0;
        foreach (PatternMatch match in Find(arguments, FlagsOf(arguments, 2), start: 0, context))
        {
            if (match.End == start || match.Start == text.Length)
                continue;
            parts.Add(text[start..match.Start]);
            start = match.End;
        }

        parts.Add(text[start..]);
        return parts;
    }
}
