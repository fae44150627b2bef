using System.Buffers;
using System.Text;
using ShardForge.Sql.Syntax;

namespace ShardForge.Sql.Types;

/// <summary>
/// String helpers with PostgreSQL's semantics: a character is a code point, and strings sort by their UTF-8 bytes (the C collation).
/// </summary>
internal static class Texts
{
    public static readonly SearchValues<char> Letters = SearchValues.Create("abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ");

    /// <summary>The characters that force an array element to be quoted.</summary>
    public static readonly SearchValues<char> ArraySpecialChars = SearchValues.Create("{},\"\\ \t\n\r\f\v");

    /// <summary>The characters that force a record field to be quoted.</summary>
    public static readonly SearchValues<char> RecordSpecialChars = SearchValues.Create("(),\"\\ \t\n\r\f\v");

    public static readonly SearchValues<char> TimeChars = SearchValues.Create("0123456789:.");

    /// <summary>The characters of signed decimal numbers, times of day and year-month pairs.</summary>
    public static readonly SearchValues<char> NumberChars = SearchValues.Create("0123456789.:-+");

    /// <summary>
    /// Rejects a string length that might exceed PostgreSQL's limit of 1 GiB in UTF-8. Call it before allocating the string.
    /// </summary>
    /// <exception cref="SqlException">The length is too large (54000).</exception>
    public static void CheckSize(long length)
    {
        if (length > 0x3FFFFFFF / 4)
            throw new SqlException(SqlState.LimitExceeded, "requested length too large");
    }

    /// <summary>
    /// Checks the size of a growing result and checks for cancellation. Call it in each iteration of a loop that appends.
    /// </summary>
    public static void CheckGrowth(StringBuilder text)
    {
        const int ShortMax = 1 << 20;
        Interrupts.Spend(text.Length > ShortMax ? text.Length : 16);
        CheckSize(text.Length);
    }

    /// <summary>Like <see cref="string.Join(string, IEnumerable{string})"/>, but limited in size and cancellable.</summary>
    public static string Join(string separator, IEnumerable<string> parts)
    {
        StringBuilder text = new();
        foreach ((int index, string part) in parts.Index())
        {
            Interrupts.Spend((long)separator.Length + part.Length);
            CheckGrowth(text.Append(index == 0 ? "" : separator).Append(part));
        }

        return text.ToString();
    }

    public static string Concat(string left, string right)
    {
        CheckSize((long)left.Length + right.Length);
        return left + right;
    }

    public static string Repeat(string text, long count)
    {
        CheckSize(count * text.Length);
        Interrupts.Spend(count * text.Length / 16);
        return string.Create((int)(count * text.Length), text, static (result, text) =>
        {
            text.CopyTo(result);
            for (int filled = text.Length; filled < result.Length; filled *= 2)
                result[..Math.Min(filled, result.Length - filled)].CopyTo(result[filled..]);
        });
    }

    /// <summary>A cancellable substring search. The worst case takes time proportional to the product of the two lengths.</summary>
    public static int IndexOf<T>(ReadOnlySpan<T> whole, ReadOnlySpan<T> part) where T : IEquatable<T>
    {
        const int HeadLength = 32;
        if (part.Length <= HeadLength)
            return whole.IndexOf(part);
        for (int at = 0; whole[at..].IndexOf(part[..HeadLength]) is >= 0 and int skipped; at++)
        {
            at += skipped;
            int same = whole[at..].CommonPrefixLength(part);
            if (same == part.Length)
                return at;
            Interrupts.Spend(same);
        }

        return -1;
    }

    /// <summary>Splits a text at each occurrence of a separator, which must not be empty.</summary>
    public static IEnumerable<string> Split(string text, string separator)
    {
        int start = 0;
        for (int length; (length = IndexOf(text.AsSpan(start), separator.AsSpan())) >= 0; start += length + separator.Length)
        {
            Interrupts.Spend(16);
            yield return text.Substring(start, length);
        }

        yield return text[start..];
    }

    /// <summary>Tests for ASCII white space, the only kind that input functions skip. A no-break space is data.</summary>
    public static bool IsSpace(char character) => character is ' ' or (>= '\t' and <= '\r');

    public static int Compare(ReadOnlySpan<char> left, ReadOnlySpan<char> right)
    {
        int same = left.CommonPrefixLength(right);
        if (same == left.Length || same == right.Length)
            return left.Length.CompareTo(right.Length);
        char first = left[same];
        char second = right[same];
        // Characters above U+FFFF sort last in UTF-8, but their surrogates do not in UTF-16.
        return char.IsSurrogate(first) == char.IsSurrogate(second) ? first.CompareTo(second) : char.IsSurrogate(first) ? 1 : -1;
    }

    public static int CountCharacters(ReadOnlySpan<char> text)
    {
        int count = text.Length;
        if (!text.ContainsAnyInRange('\uDC00', '\uDFFF'))
            return count;
        foreach (char c in text)
        {
            if (char.IsLowSurrogate(c))
                count--;
        }

        return count;
    }

    /// <summary>
    /// Converts a zero-based code point index to a UTF-16 index. Returns the length of the text if it has too few characters.
    /// </summary>
    public static int IndexOfCharacter(string text, int number)
    {
        if (number >= text.Length)
            return text.Length;
        if (!text.AsSpan(0, number + 1).ContainsAnyInRange('\uD800', '\uDFFF'))
            return number;
        int index = 0;
        for (; number > 0 && index < text.Length; number--)
            index += char.IsHighSurrogate(text[index]) ? 2 : 1;
        return index;
    }

    /// <summary>Decodes UTF-8, with a fast path for ASCII.</summary>
    public static string FromUtf8(ReadOnlySpan<byte> bytes) => Ascii.IsValid(bytes)
        ? string.Create(bytes.Length, bytes, static (text, bytes) => Ascii.ToUtf16(bytes, text, out _)) : Encoding.UTF8.GetString(bytes);

    public static byte[] ToUtf8(string text) => Encoding.UTF8.GetBytes(text);

    /// <summary>
    /// Converts the 1-based start and the length of <c>substring</c> to a zero-based range. Positions before 1 count toward the length, so
    /// <c>substring('abc', 0, 2)</c> is <c>a</c>.
    /// </summary>
    public static (int First, int End) Clip(int count, long start, long length)
    {
        if (length < 0)
            throw new SqlException(SqlState.SubstringError, "negative substring length not allowed");
        long end = length == long.MaxValue ? count : start - 1 + length;
        int first = (int)Math.Clamp(start - 1, 0, count);
        return (first, (int)Math.Clamp(end, first, count));
    }
}
