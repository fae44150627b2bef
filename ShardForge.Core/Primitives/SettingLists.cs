using System.Net;
using System.Text.RegularExpressions;

namespace ShardForge;

/// <summary>Splits the lists that people type as one text, and finds those that may not mean what their writer intended.</summary>
/// <remarks>
/// Addresses, labels and thumbprints cannot be in brackets or quotes, so <c>["a:1", "b:2"]</c> is read as meant. A path or a node's id can
/// have any character, and its data must still be found. So those are taken as they are, with a message if they look wrong.
/// </remarks>
internal static partial class SettingLists
{
    private const StringSplitOptions Tidy = StringSplitOptions.RemoveEmptyEntries | StringSplitOptions.TrimEntries;

    private static readonly char[] s_separators = [',', ';', '\r', '\n'];

    /// <summary>Splits a list at commas, semicolons and line ends, and leaves out blank entries.</summary>
    public static string[] Split(string text) => text.Split(s_separators, Tidy);

    /// <summary>
    /// Splits a list of paths. A blank entry beside a comma is kept, so that an unset variable is refused and does not retire a disk.
    /// </summary>
    public static string[] SplitPaths(string text) =>
        [.. text.Split(',').SelectMany(static part => part.Trim(' ') is "" ? [""] : Split(part))];

    /// <summary>Splits a list of addresses, also at white space after a port, which is what YAML makes of a line end.</summary>
    public static string[] SplitAddresses(string text) => SplitEnclosed(text, AfterPort());

    /// <summary>Splits a list of labels, also at white space before the next <c>name=</c>.</summary>
    public static string[] SplitLabels(string text) => Array.ConvertAll(
        SplitEnclosed(text, BeforeLabel()), static label => string.Join('=', label.Split('=', StringSplitOptions.TrimEntries)));

    /// <summary>Splits a list of thumbprints, also at white space.</summary>
    public static string[] SplitThumbprints(string text) => SplitEnclosed(text, WhiteSpace());

    /// <summary>The stored form of a list of node ids, with commas and without duplicates.</summary>
    public static string NormalizeIds(string text) => Normalize(text, Split(text));

    /// <summary>The stored form of a list of labels, with commas and without spaces or duplicates.</summary>
    public static string NormalizeLabels(string text) => Normalize(text, SplitLabels(text));

    /// <summary>Whether a text can be the name or the value of a label, apart from its length.</summary>
    public static bool IsLabelPart(string text) =>
        text.Length > 0 && text.All(static sign => char.IsAsciiLetterOrDigit(sign) || sign is '-' or '_' or '.' or '/');

    /// <summary>Says why one path looks like several, or like a piece of a list. Otherwise it returns null.</summary>
    public static string? DoubtPath(string path) =>
        SecondPath().Match(path) is { Success: true } second ? $"looks like several paths with '{second.Value}' between them"
        : path is ['"' or '\'', ..] or [.., '"' or '\''] ? "has quotes, which nothing removes here"
        : path is ['[' or '{' or '(', ..] || IsUnbalanced(path, '[', ']') || IsUnbalanced(path, '{', '}') || IsUnbalanced(path, '(', ')')
            ? "looks like a piece of a list in brackets"
        : Pattern().IsMatch(path) ? "looks like a pattern, which nothing expands here"
        : null;

    /// <summary>Says that a list has a blank entry or line, as an unset variable leaves it. Otherwise it returns null.</summary>
    public static string? WarnAboutBlanks(string text) =>
        text.Split(',', ';').Concat(text.Split('\n').SkipLast(1)).Any(string.IsNullOrWhiteSpace)
            ? $"The list has a blank entry, and was read as {Show(Split(text))}. Set the variable that is missing, or remove the separator."
            : null;

    /// <summary>Says how a list of paths was read if its writer may have meant others. Otherwise it returns null.</summary>
    public static string? WarnAboutPaths(string text) => Split(text) switch
    {
        var paths when paths.Any(static path => path.Any(char.IsWhiteSpace)) =>
            $"The list was read as {Show(paths)}, because spaces do not separate paths. Write commas, or an array if that is right.",
        var paths when paths.Any(Path.IsPathRooted) && !paths.All(Path.IsPathRooted) =>
            $"The list was read as {Show(paths)}, of which only some are full paths. Write an array if a path has a comma or semicolon.",
        _ => WarnAboutBlanks(text),
    };

    /// <summary>Names a label that no node can have, or returns null.</summary>
    public static string? WarnAboutLabels(string text) => SettingText.IsNone(text) ? null
        : Array.Find(SplitLabels(text), static label => !label.Split('=', 2).All(IsLabelPart)) is { } odd
            ? $"'{odd}' was read as one label, which no node can have. Write labels as in zone=a,zone=b." : null;

    /// <summary>Names a thumbprint that no certificate can have, or returns null.</summary>
    public static string? WarnAboutThumbprints(string[] thumbprints) =>
        Array.Find(thumbprints, static each => !Thumbprint().IsMatch(each)) is { } odd
            ? $"'{odd}' was read as one thumbprint, which no certificate can have. Write the 64 hexadecimal digits of SHA-256." : null;

    private static string Normalize(string text, string[] entries) =>
        entries.Length == 0 || SettingText.IsNone(text) ? SettingText.None : string.Join(',', entries.Distinct(StringComparer.Ordinal));

    private static string[] SplitEnclosed(string text, Regex separator)
    {
        text = Unquote(text.Trim());

        // [::1] is an address that lacks its port, and no list.
        bool isList = text is ['[', .., ']'] && !(text.AsSpan().Count(':') > 1 && IPAddress.TryParse(text, out _));
        return [.. Split(separator.Replace(isList ? text[1..^1] : text, ",")).Select(Unquote)];
    }

    private static string Unquote(string text) =>
        text is [('"' or '\'') and var quote, .. var inner, var last] && last == quote && !inner.Contains(quote, StringComparison.Ordinal)
            ? inner.Trim() : text;

    private static bool IsUnbalanced(string text, char open, char close) => text.AsSpan().Count(open) != text.AsSpan().Count(close);

    private static string Show(string[] entries) =>
        string.Join(" and ", entries.Select(static entry => $"'{entry}'").DefaultIfEmpty("empty"));

    [GeneratedRegex("""(?<=:[0-9]+["']?)\s""", RegexOptions.None, matchTimeoutMilliseconds: -1)]
    private static partial Regex AfterPort();

    [GeneratedRegex("""(?<=[^=\s])\s+(?=["']?[\w./-]+\s*=)""", RegexOptions.None, matchTimeoutMilliseconds: -1)]
    private static partial Regex BeforeLabel();

    [GeneratedRegex(@"\s", RegexOptions.None, matchTimeoutMilliseconds: -1)]
    private static partial Regex WhiteSpace();

    // A separator before /x, ./x, ../x, ~/x, C:\x or \\x. The colon of a drive, as in C:/x, is none.
    [GeneratedRegex("""(?<!^[A-Za-z](?=:))[\s,;:|](?=["']?(?:(?:~|\.{0,2})/|[A-Za-z]:[\\/]|\\\\))""", RegexOptions.None,
        matchTimeoutMilliseconds: -1)]
    private static partial Regex SecondPath();

    // A shell's /disk* or /disk{1..4}.
    [GeneratedRegex(@"\*|\{\w+\.\.", RegexOptions.None, matchTimeoutMilliseconds: -1)]
    private static partial Regex Pattern();

    [GeneratedRegex("^(?::*[0-9A-Fa-f]){64}$", RegexOptions.None, matchTimeoutMilliseconds: -1)]
    private static partial Regex Thumbprint();
}
