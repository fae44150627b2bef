using System.Buffers;
using System.Globalization;
using System.Text;

namespace ShardForge.Common;

/// <summary>Escapes what a client has written, so that it cannot begin a line of the log or control a terminal.</summary>
internal static class LogText
{
    private static readonly SearchValues<char> s_plain =
        SearchValues.Create([.. Enumerable.Range(' ', '~' - ' ' + 1).Select(static code => (char)code).Where(static each => each != '\\')]);

    /// <summary>Escapes a text that is the last field of its line: a line break becomes <c>\n</c>, and a backslash is doubled.</summary>
    public static string Escape(string text)
    {
        if (!text.AsSpan().ContainsAnyExcept(s_plain))
            return text;
        StringBuilder escaped = new(text.Length);
        foreach (char letter in text)
        {
            _ = letter switch
            {
                '\\' => escaped.Append(@"\\"),
                '\n' => escaped.Append(@"\n"),
                '\r' => escaped.Append(@"\r"),
                '\t' => escaped.Append(@"\t"),
                _ when IsInvisible(letter) => escaped.Append(CultureInfo.InvariantCulture, $"\\u{(int)letter:x4}"),
                _ => escaped.Append(letter),
            };
        }

        return escaped.ToString();
    }

    /// <summary>Escapes a text that stands in double quotes, so that it cannot end its field either.</summary>
    public static string EscapeQuoted(string text) => Escape(text).Replace("\"", "\\\"", StringComparison.Ordinal);

    // The format characters include those that reverse the direction of the text.
    private static bool IsInvisible(char letter) => char.GetUnicodeCategory(letter)
        is UnicodeCategory.Control or UnicodeCategory.Format or UnicodeCategory.LineSeparator or UnicodeCategory.ParagraphSeparator;
}
