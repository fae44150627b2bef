using System.Text;
using ShardForge.Sql.Syntax;

namespace ShardForge.Sql.Types.Functions;

/// <summary>
/// Implements <c>to_ascii</c>, which removes accents. Like PostgreSQL, it maps single bytes of one of four encodings, even if the text is
/// UTF-8.
/// </summary>
internal static class AsciiText
{
    private const char FirstMapped = '\x80';

    /// <summary>The replacement characters for the bytes 80 to FF in each encoding.</summary>
    private static readonly Dictionary<string, string> s_letters = new(StringComparer.OrdinalIgnoreCase)
    {
        ["LATIN1"] =
            "                                  cL Y  \"Ca  -R     'u .,      "
            + "?  AAAAACEEEEIIII NOOOOOxOUUUUYTBaaaaaaaceeeeiiii nooo           ",
        ["LATIN2"] =
            "                                 A L LS \"SSTZ-ZZ a,l'ls ,sstz\""
            + "zz  AAALCCCEEEEIIDDNNOOOOxRUUUUYTBraaaalccceeeeiiddnnoo           ",
        ["LATIN9"] =
            "                                  cL YS sCa  -R     Zu .z   EeY?"
            + "  AAAAACEEEEIIII NOOOOOxOUUUUYTBaaaaaaaceeeeiiii nooo           ",
        ["WIN1250"] =
            "  ' \"    %S<STZZ `'\"\".--  s>stzz   L A  \"CS  -RZ  ,l'u .,as "
            + "L\"lz  AAALCCCEEEEIIDDNNOOOOxRUUUUYTBraaaalccceeeeiiddnnoo           ",
    };

    public static string From(string text, string encoding)
    {
        if (!s_letters.TryGetValue(encoding, out string? letters))
        {
            throw ServerEncoding.IsKnown(encoding)
                ? new SqlException(SqlState.FeatureNotSupported,
                    $"encoding conversion from {encoding.ToUpperInvariant()} to ASCII not supported")
                : new SqlException(SqlState.UndefinedObject, $"{encoding} is not a valid encoding name");
        }

        StringBuilder result = new(text.Length);
        foreach (byte each in Texts.ToUtf8(text))
            result.Append(each < FirstMapped ? (char)each : letters[each - FirstMapped]);
        return result.ToString();
    }
}
