using System.Buffers;
using System.Text;
using System.Text.Unicode;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Session.Copying;

/// <summary>
/// Suggests the likely cause (HINT) when COPY FROM rejects a file from a spreadsheet or editor. Hints never change what is read.
/// </summary>
internal static class CopyHints
{
    public const int LookedAtBytesMax = 64 * 1024;

    private static readonly SearchValues<char> s_numberMarks = SearchValues.Create(",'$€£%(\u00A0\u202F");

    /// <summary>Returns a hint for a rejected line, or null. <paramref name="rowNumber"/> starts at 1 and counts the header.</summary>
    public static string? ForLine(ReadOnlySpan<byte> line, long rowNumber, Column[] columns, CopyOptions options)
    {
        if (rowNumber == 1 && line is [0xFF, 0xFE, ..] or [0xFE, 0xFF, ..] or [_, 0, _, 0, ..] or [0, _, 0, _, ..])
            return "The data is in UTF-16. Save the file as UTF-8.";
        if (rowNumber == 1 && line is [0x50, 0x4B, 3, 4, ..] or [0x1F, 0x8B, ..])
            return "The data is a workbook or a compressed file. Save or unpack it as CSV.";
        if (!Utf8.IsValid(line))
            return "Save the file as UTF-8, or name its encoding, for example ENCODING 'WIN1252'.";
        string text = Encoding.UTF8.GetString(line[..Math.Min(line.Length, LookedAtBytesMax)]);
        char delimiter = (char)options.Delimiter;
        if (text.Trim(' ', '\t', '\u001A', delimiter).Length == 0)
            return "The line is empty, and COPY reads every line as a row. Remove it.";
        if (text.StartsWith("sep=", StringComparison.OrdinalIgnoreCase) || text.StartsWith('#'))
            return "COPY does not support comments or directives. Remove the line.";
        string[] fields = text.Split(delimiter);
        foreach (char other in ",;\t|")
        {
            if (fields.Length != columns.Length && columns.Length > 1 && other != delimiter && text.Count(other) == columns.Length - 1)
                return $"The fields seem to have another delimiter. Use DELIMITER {(other == '\t' ? @"E'\t'" : $"'{other}'")}.";
        }

        if (columns.Length > 0 && fields[0].Trim(' ', '"').Equals(columns[0].Name, StringComparison.OrdinalIgnoreCase)
            && (rowNumber > 1 || options.Header == CopyHeader.None))
        {
            return rowNumber == 1
                ? "The line seems to name the columns. Use HEADER."
                : "The line seems to name the columns, and HEADER skips only the first line. Remove titles and repeated headers.";
        }

        return fields.Length > columns.Length && fields[^1].Length == 0 ? "The line ends with a delimiter. Remove the empty column." : null;
    }

    /// <summary>
    /// Returns a hint for errors in later lines, if the header names some of the copied columns but not all of them in order.
    /// </summary>
    public static string? ForHeader(string header, Column[] columns, CopyOptions options)
    {
        string[] given = Array.ConvertAll(header.Split((char)options.Delimiter), static name => name.Trim(' ', '"'));
        string[] names = Array.ConvertAll(columns, static column => column.Name);
        return given.Intersect(names, StringComparer.OrdinalIgnoreCase).Any()
            && !given.SequenceEqual(names, StringComparer.OrdinalIgnoreCase)
            ? $"Fields are read by position as ({string.Join(", ", names)}), and the header differs. List the file's columns in COPY."
            : null;
    }

    public static string? ForValue(string text, Column column, CopyOptions options)
    {
        if (column.Type.IsString)
            return null;
        if (text.Length == 0 && options.IsCsv && options.Null.Length == 0)
            return $"To read a quoted empty value as NULL, use FORCE_NULL ({column.Name}).";
        if (text.Trim().ToUpperInvariant() is "" or "NULL" or "NA" or "N/A" or "#N/A" or "NONE" or "-")
            return $"If this stands for a missing value, use NULL '{text}'.";
        return column.Type.Category == TypeCategory.Numeric && text.Any(char.IsAsciiDigit)
            && text.AsSpan().ContainsAny(s_numberMarks)
            ? "Write numbers with a decimal point, and without thousands separators or units." : null;
    }
}
