using System.Runtime.CompilerServices;
using System.Text;
using System.Text.Unicode;

namespace ShardForge;

/// <summary>Strict UTF-8 encoding for text that is stored: keys, values and names.</summary>
/// <remarks>
/// Different strings must give different bytes. <see cref="Encoding.UTF8"/> writes U+FFFD for an unpaired surrogate, so two keys truncated
/// inside different emoji would collide.
/// </remarks>
internal static class Utf8Text
{
    private static readonly UTF8Encoding s_strict = new(encoderShouldEmitUTF8Identifier: false, throwOnInvalidBytes: true);

    /// <exception cref="ArgumentException">The text is not valid UTF-16; the message says where.</exception>
    public static byte[] ToBytes(string text, [CallerArgumentExpression(nameof(text))] string? parameterName = null)
    {
        ArgumentNullException.ThrowIfNull(text, parameterName);
        try
        {
            return s_strict.GetBytes(text);
        }
        catch (EncoderFallbackException error)
        {
            throw new ArgumentException($"The text {DescribeInvalid(text)}. Pass binary data as bytes. Nothing was read or written.",
                parameterName, error);
        }
    }

    /// <summary>Describes the first unpaired surrogate in the text, or returns null if the text is valid UTF-16.</summary>
    public static string? DescribeInvalid(string text) => Utf16.IndexOfInvalidSubsequence(text) is not (>= 0 and int i) ? null
        : $"of {text.Length:N0} chars has half of a surrogate pair (U+{(int)text[i]:X4}) at index {i}: it was cut inside a "
            + "character, or is not text";
}
