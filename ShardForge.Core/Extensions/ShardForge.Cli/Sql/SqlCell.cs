using System.Globalization;
using System.Text;
using System.Text.Json;

namespace ShardForge.Cli.Sql;

/// <summary>Formats result values for display.</summary>
internal static class SqlCell
{
    /// <summary>
    /// Formats a value for one line. Line breaks, tabs and control characters are escaped as <c>\n</c>, <c>\t</c> or <c>\u001b</c>.
    /// </summary>
    public static string Show(string? value)
    {
        if (value is null)
            return "";
        StringBuilder? shown = null;
        for (int i = 0; i < value.Length; i++)
        {
            if (char.GetUnicodeCategory(value[i]) is not (UnicodeCategory.Control or UnicodeCategory.Format or UnicodeCategory.LineSeparator
                or UnicodeCategory.ParagraphSeparator))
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
