using System.Text;
using ShardForge.Sql.Syntax;

namespace ShardForge.Sql.Types.TextSearch.Headlines;

/// <summary>The options of <c>ts_headline</c>, such as <c>MaxWords=20, StartSel="&lt;em class=hit&gt;"</c>.</summary>
internal sealed record HeadlineOptions
{
    public int MinWords { get; private init; } = 15;

    public int MaxWords { get; private init; } = 35;

    public int ShortWord { get; private init; } = 3;

    public int MaxFragments { get; private init; }

    public bool HighlightsAll { get; private init; }

    public string StartSelection { get; private init; } = "<b>";

    public string StopSelection { get; private init; } = "</b>";

    public string FragmentDelimiter { get; private init; } = " ... ";

    public static HeadlineOptions Parse(string text)
    {
        HeadlineOptions options = new();
        for (int at = 0; Skip(text, ref at, alsoCommas: true);)
        {
            string name = ReadItem(text, ref at, end: '=');
            if (!Skip(text, ref at, alsoCommas: false) || text[at++] != '=' || !Skip(text, ref at, alsoCommas: false))
                throw Malformed(text);
            options = options.With(name, ReadItem(text, ref at, end: ','));
        }

        string? fault = options.MinWords >= options.MaxWords ? "MinWords should be less than MaxWords"
            : options.MinWords <= 0 ? "MinWords should be positive"
            : options.ShortWord < 0 ? "ShortWord should be >= 0" : options.MaxFragments < 0 ? "MaxFragments should be >= 0" : null;
        return fault is null || options.HighlightsAll ? options : throw new SqlException(SqlState.InvalidParameterValue, fault);
    }

    private HeadlineOptions With(string name, string value) => name.ToUpperInvariant() switch
    {
        "MINWORDS" => this with { MinWords = ToNumber(value) },
        "MAXWORDS" => this with { MaxWords = ToNumber(value) },
        "SHORTWORD" => this with { ShortWord = ToNumber(value) },
        "MAXFRAGMENTS" => this with { MaxFragments = ToNumber(value) },
        "HIGHLIGHTALL" => this with { HighlightsAll = value.ToUpperInvariant() is "1" or "ON" or "TRUE" or "T" or "Y" or "YES" },
        "STARTSEL" => this with { StartSelection = value },
        "STOPSEL" => this with { StopSelection = value },
        "FRAGMENTDELIMITER" => this with { FragmentDelimiter = value },
        _ => throw new SqlException(SqlState.InvalidParameterValue, $"unrecognized headline parameter: \"{name}\""),
    };

    private static int ToNumber(string value) => (int)SqlTypes.Int4.Format.Parse(value, EvaluationContext.Default).Integer;

    private static bool Skip(string text, ref int at, bool alsoCommas)
    {
        while (at < text.Length && (Texts.IsSpace(text[at]) || (alsoCommas && text[at] == ',')))
            at++;
        return at < text.Length;
    }

    private static string ReadItem(string text, ref int at, char end)
    {
        int start = at += text.AsSpan(at).StartsWith("E'") ? 1 : 0;
        char quote = text[at++];
        if (quote is not ('"' or '\''))
        {
            while (at < text.Length && text[at] != end && !Texts.IsSpace(text[at]))
                at++;
            return text[start..at];
        }

        for (StringBuilder item = new(); at < text.Length;)
        {
            char next = text[at++];
            if ((next == quote || (next, quote) is ('\\', '\'')) && at < text.Length && text[at] == next)
                at++;
            else if (next == quote)
                return item.ToString();
            item.Append(next);
        }

        throw Malformed(text);
    }

    private static SqlException Malformed(string text) => new(SqlState.SyntaxError, $"invalid parameter list format: \"{text}\"");
}
