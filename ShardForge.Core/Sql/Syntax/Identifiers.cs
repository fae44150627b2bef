using System.Text;
using System.Text.RegularExpressions;

namespace ShardForge.Sql.Syntax;

/// <summary>
/// Converts between identifiers as written in SQL and names as stored in the catalog: case folding, truncation and quoting.
/// </summary>
internal static partial class Identifiers
{
    /// <summary>
    /// The maximum length of a name in UTF-8 bytes. PostgreSQL truncates longer names, and tools rely on finding an object under its first
    /// 63 bytes.
    /// </summary>
    public const int BytesMax = 63;

    /// <summary>
    /// Folds an unquoted identifier to lower case. Only A to Z change: with UTF-8, PostgreSQL leaves letters such as Ä alone.
    /// </summary>
    public static string Fold(ReadOnlySpan<char> name)
    {
        Span<char> folded = name.Length <= 128 ? stackalloc char[name.Length] : new char[name.Length];
        for (int i = 0; i < name.Length; i++)
            folded[i] = char.IsAsciiLetterUpper(name[i]) ? (char)(name[i] | 0x20) : name[i];
        return Keywords.TryGet(folded, out Keyword? keyword) ? keyword.Word : Truncate(folded.ToString());
    }

    /// <summary>Truncates a name to at most <see cref="BytesMax"/> bytes, at a character boundary.</summary>
    public static string Truncate(string name)
    {
        if (name.Length * 3 <= BytesMax || Encoding.UTF8.GetByteCount(name) <= BytesMax)
            return name;

        int bytes = 0;
        int length = 0;
        foreach (Rune rune in name.EnumerateRunes())
        {
            bytes += rune.Utf8SequenceLength;
            if (bytes > BytesMax)
                break;
            length += rune.Utf16SequenceLength;
        }

        return name[..length];
    }

    /// <summary>Returns the identifiers of a statement that are too long, each with the name that it stands for.</summary>
    public static IEnumerable<(string Written, string Name)> FindTruncated(string text) =>
        from token in Lexer.Read(text, null, out _)
        where token.Text.Length * 4 > BytesMax
        let raw = text[token.Start..token.End]
        let written = token.Kind == TokenKind.Identifier ? string.Concat(raw.Select(static c => Fold([c])))
            : raw is ['"', .., '"'] ? raw[1..^1].Replace("\"\"", "\"", StringComparison.Ordinal) : ""
        where written.Length > token.Text.Length
        select (written, token.Text);

    /// <summary>Returns a name as it must be written in SQL, with quotes only if they are needed.</summary>
    public static string Quote(string name)
    {
        bool isPlain = name.Length > 0 && (char.IsAsciiLetterLower(name[0]) || name[0] == '_');
        foreach (char c in name)
            isPlain &= char.IsAsciiLetterLower(c) || char.IsAsciiDigit(c) || c == '_';
        if (isPlain && (!Keywords.TryGet(name, out Keyword? keyword) || keyword.Kind == KeywordKind.Unreserved))
            return name;
        return $"\"{name.Replace("\"", "\"\"", StringComparison.Ordinal)}\"";
    }

    /// <summary>
    /// Splits a dotted name in a string, as in <c>'app."Users"'::regclass</c>. Key words and punctuation need no quotes there.
    /// </summary>
    /// <returns>Null if the text is not such a name.</returns>
    public static string[]? Split(string text) => Split(text, folds: true);

    /// <summary>Splits a dotted name. Unless it <paramref name="folds"/>, parts without quotes keep their capitals too.</summary>
    public static string[]? Split(string text, bool folds) => DottedName().Match(text) is not { Success: true } match ? null
        : [.. match.Groups["part"].Captures.Select(part => part.Value is ['"', .. string quoted, '"']
            ? Truncate(quoted.Replace("\"\"", "\"", StringComparison.Ordinal)) : folds ? Fold(part.Value) : Truncate(part.Value))];

    [GeneratedRegex("""\A(?>[ \t-\r]*(?<part>(?:"[^"]*")+|[^ \t-\r."][^ \t-\r.]*)[ \t-\r]*(?:\.(?!\z)|\z))+\z""")]
    private static partial Regex DottedName();

    public static bool IsStart(char c) => char.IsAsciiLetter(c) || c == '_' || c >= 0x80;

    public static bool IsPart(char c) => IsStart(c) || char.IsAsciiDigit(c) || c == '$';
}
