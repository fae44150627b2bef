using System.Text;
using ShardForge.Sql.Syntax;

namespace ShardForge.Sql.Types;

/// <summary>
/// Converts text to and from other character encodings, identified by their PostgreSQL names. The server encoding is always UTF-8.
/// </summary>
internal static class ServerEncoding
{
    private const int Latin1 = 28591;

    private static readonly Dictionary<string, int> s_codePages = new(StringComparer.Ordinal)
    {
        ["latin1"] = 28591,
        ["iso88591"] = 28591,
        ["latin2"] = 28592,
        ["iso88592"] = 28592,
        ["latin3"] = 28593,
        ["iso88593"] = 28593,
        ["latin4"] = 28594,
        ["iso88594"] = 28594,
        ["latin5"] = 28599,
        ["iso88599"] = 28599,
        ["latin7"] = 28603,
        ["iso885913"] = 28603,
        ["latin9"] = 28605,
        ["iso885915"] = 28605,
        ["iso88595"] = 28595,
        ["iso88596"] = 28596,
        ["iso88597"] = 28597,
        ["iso88598"] = 28598,
        ["win1250"] = 1250,
        ["windows1250"] = 1250,
        ["win1251"] = 1251,
        ["win"] = 1251,
        ["windows1251"] = 1251,
        ["win1252"] = 1252,
        ["windows1252"] = 1252,
        ["win1253"] = 1253,
        ["windows1253"] = 1253,
        ["win1254"] = 1254,
        ["windows1254"] = 1254,
        ["win1255"] = 1255,
        ["windows1255"] = 1255,
        ["win1256"] = 1256,
        ["windows1256"] = 1256,
        ["win1257"] = 1257,
        ["windows1257"] = 1257,
        ["win1258"] = 1258,
        ["windows1258"] = 1258,
        ["win866"] = 866,
        ["alt"] = 866,
        ["windows866"] = 866,
        ["win874"] = 874,
        ["windows874"] = 874,
        ["koi8"] = 20866,
        ["koi8r"] = 20866,
        ["koi8u"] = 21866,
        ["eucjp"] = 51932,
        ["euckr"] = 51949,
        ["euccn"] = 51936,
        ["sjis"] = 932,
        ["shiftjis"] = 932,
        ["mskanji"] = 932,
        ["windows932"] = 932,
        ["win932"] = 932,
        ["gbk"] = 936,
        ["windows936"] = 936,
        ["win936"] = 936,
        ["big5"] = 950,
        ["windows950"] = 950,
        ["win950"] = 950,
        ["uhc"] = 949,
        ["windows949"] = 949,
        ["win949"] = 949,
        ["gb18030"] = 54936,
    };

    /// <summary>Decodes bytes. <paramref name="role"/> is "source" or "destination" and appears in the error message.</summary>
    /// <exception cref="SqlException">The encoding is unknown (22023), or the bytes are invalid in it (22021).</exception>
    public static string Read(byte[] bytes, string name, string role)
    {
        try
        {
            string text = Find(name, role).GetString(bytes);
            return text.Contains('\0', StringComparison.Ordinal) ? throw Invalid(name, null) : text;
        }
        catch (DecoderFallbackException error)
        {
            throw Invalid(name, error);
        }
    }

    public static SqlException Invalid(string name, Exception? cause) =>
        new(SqlState.CharacterNotInRepertoire, $"invalid byte sequence for encoding \"{name.ToUpperInvariant()}\"", innerException: cause);

    /// <exception cref="SqlException">The encoding is unknown (22023), or it cannot represent one of the characters (22P05).</exception>
    public static byte[] Write(string text, string name, string role)
    {
        try
        {
            return Find(name, role).GetBytes(text);
        }
        catch (EncoderFallbackException error)
        {
            throw new SqlException(SqlState.UntranslatableCharacter,
                $"a character of encoding \"UTF8\" has no equivalent in encoding \"{name.ToUpperInvariant()}\"", innerException: error);
        }
    }

    public static bool IsKnown(string name) => Plain(name) is var plain && (IsOwn(plain) || s_codePages.ContainsKey(plain));

    /// <summary>Returns the code page of an encoding, or 0 for UTF-8 and for an unknown name.</summary>
    public static int FindCodePage(string name) => s_codePages.GetValueOrDefault(Plain(name));

    private static string Plain(string name) => string.Concat(name.Where(char.IsAsciiLetterOrDigit)).ToLowerInvariant();

    private static bool IsOwn(string plainName) => plainName is "utf8" or "unicode" or "sqlascii";

    public static System.Text.Encoding Find(string name, string role)
    {
        string plain = Plain(name);
        if (IsOwn(plain))
            return new UTF8Encoding(encoderShouldEmitUTF8Identifier: false, throwOnInvalidBytes: true);
        if (!s_codePages.TryGetValue(plain, out int codePage))
            throw new SqlException(SqlState.InvalidParameterValue, $"invalid {role} encoding name \"{name}\"");
        (EncoderFallback encoder, DecoderFallback decoder) = (EncoderFallback.ExceptionFallback, DecoderFallback.ExceptionFallback);
        return codePage == Latin1
            ? System.Text.Encoding.GetEncoding(codePage, encoder, decoder)
            : CodePagesEncodingProvider.Instance.GetEncoding(codePage, encoder, decoder)
                ?? throw SqlException.NotSupported($"Encoding {name}");
    }
}
