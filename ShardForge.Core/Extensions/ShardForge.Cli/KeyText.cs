using System.Globalization;
using System.Text;

namespace ShardForge.Cli;

/// <summary>
/// Keys and values as text: what is printable text is itself, everything else is <c>\x</c> and hexadecimal digits, as a whole.
/// </summary>
/// <remarks>
/// What is shown is taken back exactly, so a text that reads like the hexadecimal form is shown in that form, too: <c>\x41</c>, stored as
/// four characters, is shown as <c>\x5c783431</c>.
/// </remarks>
internal static class KeyText
{
    private const string Prefix = "\\x";

    private static readonly UTF8Encoding s_strict = new(encoderShouldEmitUTF8Identifier: false, throwOnInvalidBytes: true);

    /// <summary>For a line of a terminal or a pipe: without tabs and ends of lines.</summary>
    public static string Show(ReadOnlySpan<byte> bytes) => Show(bytes, mayHaveLines: false);

    /// <summary>For JSON and quoted cells, which can hold several lines.</summary>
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
            // No text.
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
