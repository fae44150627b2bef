using System.Globalization;
using System.Text;

namespace ShardForge.Cli;

/// <summary>
/// Converts keys and values to text and back. Printable text is shown as it is, and anything else as <c>\x</c> followed by all its bytes in
/// hexadecimal.
/// </summary>
/// <remarks>
/// The round trip is exact, so text that looks like the hexadecimal form is itself shown in hexadecimal: the four characters <c>\x41</c>
/// are shown as <c>\x5c783431</c>.
/// </remarks>
internal static class KeyText
{
    private const string Prefix = "\\x";

    private static readonly UTF8Encoding s_strict = new(encoderShouldEmitUTF8Identifier: false, throwOnInvalidBytes: true);

    /// <summary>Formats bytes for a single line of output. Text with tabs or line breaks is shown in hexadecimal.</summary>
    public static string Show(ReadOnlySpan<byte> bytes) => Show(bytes, mayHaveLines: false);

    /// <summary>Formats bytes for JSON or a quoted cell, where tabs and line breaks are allowed.</summary>
    public static string ShowLines(ReadOnlySpan<byte> bytes) => Show(bytes, mayHaveLines: true);

    /// <exception cref="UsageException">The text contains an unpaired surrogate.</exception>
    public static byte[] Parse(string text)
    {
        if (IsHex(text))
            return Convert.FromHexString(text.AsSpan(Prefix.Length));
        try
        {
            return s_strict.GetBytes(text);
        }
        catch (EncoderFallbackException)
        {
            throw new UsageException("A text that was cut inside a character has no bytes of its own. Give \\x and hexadecimal digits.");
        }
    }

    private static string Show(ReadOnlySpan<byte> bytes, bool mayHaveLines)
    {
        try
        {
            string text = s_strict.GetString(bytes);
            if (!IsHex(text) && IsPrintable(text, mayHaveLines))
                return text;
        }
        catch (DecoderFallbackException)
        {
            // The bytes are not valid UTF-8.
        }

        return Prefix + Convert.ToHexStringLower(bytes);
    }

    public static bool IsHex(string text) =>
        text.StartsWith(Prefix, StringComparison.Ordinal) && text.Length % 2 == 0
            && !text.AsSpan(Prefix.Length).ContainsAnyExcept(s_hexDigits);

    private static readonly System.Buffers.SearchValues<char> s_hexDigits = System.Buffers.SearchValues.Create("0123456789abcdefABCDEF");

    private static bool IsPrintable(string text, bool mayHaveLines)
    {
        foreach (Rune rune in text.EnumerateRunes())
        {
            bool isLine = rune.Value is '\t' or '\n' or '\r';
            if (isLine ? !mayHaveLines : Rune.GetUnicodeCategory(rune) is UnicodeCategory.Control or UnicodeCategory.LineSeparator
                or UnicodeCategory.ParagraphSeparator or UnicodeCategory.OtherNotAssigned || TurnsText(rune))
            {
                return false;
            }
        }

        return true;
    }

    /// <summary>
    /// Whether a character is a bidirectional control or byte order mark, which could make a terminal display a different key.
    /// </summary>
    private static bool TurnsText(Rune rune) => rune.Value is (>= 0x202A and <= 0x202E) or (>= 0x2066 and <= 0x2069) or 0xFEFF;
}
