using System.Buffers;
using System.Globalization;
using System.Text;
using System.Text.Json;

namespace ShardForge.Cli.Sql;

/// <summary>Formats result values for display.</summary>
internal static class SqlCell
{
    private static readonly SearchValues<char> s_escaped = SearchValues.Create("\b\t\n\v\f\r\\");

    /// <summary>Formats a value for programs, as the text format of COPY does.</summary>
    public static string ToCopyText(string? value)
    {
        if (value is null || !value.AsSpan().ContainsAny(s_escaped))
            return value ?? "\\N";
        StringBuilder text = new(value.Length + 8);
        foreach (char letter in value)
        {
            if (s_escaped.Contains(letter))
                text.Append('\\');
            text.Append(letter is >= '\b' and <= '\r' ? "btnvfr"[letter - '\b'] : letter);
        }

        return text.ToString();
    }

    /// <summary>
    /// Formats a value for people, in one line. Line breaks, tabs and control characters are escaped as <c>\n</c>, <c>\t</c> or
    /// <c>\u001b</c>. The joiners, which are part of Persian words and of emoji, are kept.
    /// </summary>
    public static string Show(string? value)
    {
        if (value is null)
            return "";
        StringBuilder? shown = null;
        for (int i = 0; i < value.Length; i++)
        {
            if (char.GetUnicodeCategory(value[i]) is not (UnicodeCategory.Control or UnicodeCategory.Format or UnicodeCategory.LineSeparator
                or UnicodeCategory.ParagraphSeparator) || value[i] is '\u200C' or '\u200D')
            {
                shown?.Append(value[i]);
                continue;
            }

            shown ??= new StringBuilder(value, 0, i, value.Length + 8);
            shown.Append(value[i] switch
            {
                '\n' => "\\n",
                '\r' => "\\r",
                '\t' => "\\t",
                char sign => $"\\u{(int)sign:x4}",
            });
        }

        return shown?.ToString() ?? value;
    }

    /// <summary>Writes numbers and booleans as JSON values, and everything else as a string.</summary>
    public static void WriteJson(Utf8JsonWriter writer, string? value, string type)
    {
        if (value is null)
            writer.WriteNullValue();
        else if (type == "boolean")
            writer.WriteBooleanValue(value == "t");
        else if (IsNumber(type) && value.Length > 0 && (char.IsAsciiDigit(value[^1])) && (char.IsAsciiDigit(value[0]) || value[0] == '-'))
            writer.WriteRawValue(value);
        else
            writer.WriteStringValue(value);
    }

    // The caller also checks the digits, because JSON has no number for NaN and Infinity.
    private static bool IsNumber(string type) => type is "smallint" or "integer" or "bigint" or "real" or "double precision" or "oid"
        || (type.StartsWith("numeric", StringComparison.Ordinal) && !type.EndsWith(']'));
}
