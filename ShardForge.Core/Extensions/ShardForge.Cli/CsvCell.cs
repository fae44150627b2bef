using System.Buffers;
using System.Globalization;

namespace ShardForge.Cli;

/// <summary>Quotes CSV cells where needed, and protects against formula injection.</summary>
/// <remarks>
/// A spreadsheet evaluates any cell that starts with <c>=</c>, <c>+</c>, <c>-</c> or <c>@</c>. Such a text gets a leading apostrophe, which
/// the import removes. To keep the round trip exact, it gets one even if apostrophes already precede it.
/// <code>
/// stored      exported    imported
/// =1+1        '=1+1       =1+1
/// '=1+1       ''=1+1      '=1+1
/// -5          -5          -5          a number is not a formula
/// 'tis        'tis        'tis
/// </code></remarks>
internal static class CsvCell
{
    private static readonly SearchValues<char> s_quoted = SearchValues.Create(",;\t|\"\r\n");

    /// <summary>Escapes and quotes a text for the file.</summary>
    public static string Write(string text)
    {
        string cell = IsFormula(text) ? $"'{text}" : text;
        bool isQuoted = cell.AsSpan().ContainsAny(s_quoted)
            || (cell.Length > 0 && (char.IsWhiteSpace(cell[0]) || char.IsWhiteSpace(cell[^1])));
        return isQuoted ? $"\"{cell.Replace("\"", "\"\"", StringComparison.Ordinal)}\"" : cell;
    }

    /// <summary>Removes the protective apostrophe from an unquoted cell.</summary>
    public static string Read(string cell) => cell.StartsWith('\'') && IsFormula(cell[1..]) ? cell[1..] : cell;

    private static bool IsFormula(string text)
    {
        ReadOnlySpan<char> bare = text.AsSpan().TrimStart('\'');
        return !bare.IsEmpty && bare[0] is '=' or '+' or '-' or '@' or '\t' or '\r' or '\uFF1D' or '\uFF0B' or '\uFF0D' or '\uFF20'
            && !decimal.TryParse(bare, NumberStyles.AllowLeadingSign | NumberStyles.AllowDecimalPoint, CultureInfo.InvariantCulture, out _);
    }
}
