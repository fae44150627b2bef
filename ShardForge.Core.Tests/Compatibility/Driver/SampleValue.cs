using System.IO.Hashing;
using System.Text;

namespace ShardForge.Tests.Compatibility;

/// <summary>
/// Converts keys and values to and from their manifest form, which has one character for each byte. <c>#bytes:seed</c> stands for a long
/// value that repeats a pseudorandom block.
/// </summary>
internal static class SampleValue
{
    private const int BlockBytes = 509, ShownBytes = 64;

    public static string Long(int bytes, int seed) => FormattableString.Invariant($"#{bytes}:{seed}");

    public static string Text(ReadOnlySpan<byte> bytes) => Encoding.Latin1.GetString(bytes);

    /// <summary>Formats a value for printing and comparing. A long value is shown as its length and hash.</summary>
    public static string Show(ReadOnlySpan<byte> value) =>
        value.Length <= ShownBytes ? Text(value) : FormattableString.Invariant($"{value.Length} bytes, {XxHash3.HashToUInt64(value):x16}");

    public static byte[] Bytes(string text)
    {
        if (!text.StartsWith('#'))
            return Encoding.Latin1.GetBytes(text);

        string[] parts = text[1..].Split(':');
        byte[] value = new byte[int.Parse(parts[0], System.Globalization.CultureInfo.InvariantCulture)];
        uint state = uint.Parse(parts[1], System.Globalization.CultureInfo.InvariantCulture) | 1;
        for (int at = 0; at < value.Length; at++)
        {
            // A linear congruential generator (Numerical Recipes): the same bytes with every runtime, which System.Random does not promise.
            state = (state * 1_664_525) + 1_013_904_223;
            value[at] = at < BlockBytes ? (byte)(state >> 24) : value[at - BlockBytes];
        }

        return value;
    }
}
