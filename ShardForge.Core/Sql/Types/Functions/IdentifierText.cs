using System.Globalization;
using System.Text;
using ShardForge.Sql.Syntax;

namespace ShardForge.Sql.Types.Functions;

/// <summary>Implements <c>parse_ident</c> and <c>unistr</c>, which parse identifiers and Unicode escapes inside text values.</summary>
internal static class IdentifierText
{
    private const string Blanks = " \t\n\r\f\v";

    /// <summary>
    /// Splits a qualified name, so that <c>"A b".c</c> becomes <c>{"A b",c}</c>. Unless <paramref name="isStrict"/> is true, text after the
    /// last name is ignored.
    /// </summary>
    public static SqlArray Split(string text, bool isStrict)
    {
        List<SqlValue> names = [];
        int at = SkipBlanks(text, 0);
        bool isBehindPoint = false;
        while (true)
        {
            string? name = at < text.Length && text[at] == '"' ? ReadQuoted(text, ref at) : ReadPlain(text, ref at);
            if (string.IsNullOrEmpty(name))
            {
                string detail = at < text.Length && text[at] == '.' ? "No valid identifier before \".\"."
                    : isBehindPoint ? "No valid identifier after \".\"." : "";
                throw Invalid(text, detail);
            }

            names.Add(SqlValue.From(name));
            at = SkipBlanks(text, at);
            isBehindPoint = at < text.Length && text[at] == '.';
            if (!isBehindPoint)
                break;
            at = SkipBlanks(text, at + 1);
        }

        return at < text.Length && isStrict ? throw Invalid(text, "") : SqlArray.Of(SqlTypes.Text, [.. names]);
    }

    private static SqlException Invalid(string text, string detail) =>
        new(SqlState.InvalidParameterValue, $"string is not a valid identifier: \"{text}\"")
        {
            Detail = detail.Length == 0 ? null : detail,
        };

    private static int SkipBlanks(string text, int at)
    {
        while (at < text.Length && Blanks.Contains(text[at], StringComparison.Ordinal))
            at++;
        return at;
    }

    private static string ReadQuoted(string text, ref int at)
    {
        StringBuilder name = new();
        for (int i = at + 1; i < text.Length; i++)
        {
            if (text[i] == '"' && (i + 1 == text.Length || text[i + 1] != '"'))
            {
                at = i + 1;
                return name.Length > 0 ? name.ToString() : throw Invalid(text, "Quoted identifier must not be empty.");
            }

            i += text[i] == '"' ? 1 : 0;
            name.Append(text[i]);
        }

        throw Invalid(text, "String has unclosed double quotes.");
    }

    private static string? ReadPlain(string text, ref int at)
    {
        int start = at;
        if (at >= text.Length || !Identifiers.IsStart(text[at]))
            return null;
        while (at < text.Length && Identifiers.IsPart(text[at]))
            at++;
        return string.Concat(text[start..at].Select(static each => char.IsAscii(each) ? char.ToLowerInvariant(each) : each));
    }

    /// <summary>
    /// Decodes the escapes <c>\0061</c>, <c>\+000061</c>, <c>\u0061</c> and <c>\U00000061</c>. Two backslashes stand for one.
    /// </summary>
    public static string ReadEscapes(string text)
    {
        StringBuilder result = new(text.Length);
        for (int i = 0; i < text.Length; i++)
        {
            if (text[i] != '\\')
            {
                result.Append(text[i]);
                continue;
            }

            char sign = i + 1 < text.Length ? text[i + 1] : '\0';
            if (sign == '\\')
            {
                result.Append(text[++i]);
                continue;
            }

            (int skipped, int digits) = sign switch { '+' => (2, 6), 'u' => (2, 4), 'U' => (2, 8), _ => (1, 4) };
            int first = i + skipped;
            if (first + digits > text.Length
                || !int.TryParse(text.AsSpan(first, digits), NumberStyles.AllowHexSpecifier, null, out int code))
            {
                throw new SqlException(SqlState.SyntaxError, "invalid Unicode escape")
                {
                    Hint = "Unicode escapes must be \\XXXX, \\+XXXXXX, \\uXXXX, or \\UXXXXXXXX.",
                };
            }

            Append(result, code);
            i = first + digits - 1;
        }

        return result.Length > 0 && char.IsHighSurrogate(result[^1]) ? throw InvalidPair() : result.ToString();
    }

    /// <summary>Appends a code point. The two halves of a surrogate pair may come from separate escapes.</summary>
    private static void Append(StringBuilder result, int code)
    {
        bool isInPair = result.Length > 0 && char.IsHighSurrogate(result[^1]);
        if (code is <= 0 or > 0x10FFFF)
            throw new SqlException(SqlState.InvalidParameterValue, "invalid Unicode code point");
        if (isInPair != (code <= char.MaxValue && char.IsLowSurrogate((char)code)))
            throw InvalidPair();
        if (code <= char.MaxValue)
            result.Append((char)code);
        else
            result.Append(char.ConvertFromUtf32(code));
    }

    private static SqlException InvalidPair() => new(SqlState.SyntaxError, "invalid Unicode surrogate pair");
}
