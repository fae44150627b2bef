using System.Buffers;
using System.Text;

namespace ShardForge.Sql.Types;

/// <summary>Strings as PostgreSQL sees them: characters are code points, and order is that of their UTF-8 bytes (collation C).</summary>
internal static class Texts
{
    public static readonly SearchValues<char> Letters = SearchValues.Create("abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ");

    /// <summary>What makes an element of an array need quotes.</summary>
    public static readonly SearchValues<char> ArraySigns = SearchValues.Create("{},\"\\ \t\n\r\f\v");

    /// <summary>What makes a field of a record need quotes.</summary>
    public static readonly SearchValues<char> RecordSigns = SearchValues.Create("(),\"\\ \t\n\r\f\v");

    public static readonly SearchValues<char> ClockSigns = SearchValues.Create("0123456789:.");

    /// <summary>Of numbers with signs and points, times and year-month pairs.</summary>
    public static readonly SearchValues<char> NumberSigns = SearchValues.Create("0123456789.:-+");

    public static int Compare(ReadOnlySpan<char> left, ReadOnlySpan<char> right)
    {
        int same = left.CommonPrefixLength(right);
        if (same == left.Length || same == right.Length)
            return left.Length.CompareTo(right.Length);
        char first = left[same];
        char second = right[same];
        // Halves of characters beyond U+FFFF come after every other one in UTF-8, but not in UTF-16.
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

    /// <returns>Where the character with this number begins, counted from 0; the text's end if there are fewer.</returns>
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

    /// <summary>Most texts are ASCII, which needs neither counting nor decoding.</summary>
    public static string FromUtf8(ReadOnlySpan<byte> bytes) => Ascii.IsValid(bytes)
        ? string.Create(bytes.Length, bytes, static (text, bytes) => Ascii.ToUtf16(bytes, text, out _)) : Encoding.UTF8.GetString(bytes);

    public static byte[] ToUtf8(string text) => Encoding.UTF8.GetBytes(text);

    /// <summary>What lies before the first character counts for the length, but is not there.</summary>
    public static (int First, int End) Clip(int count, long start, long length)
    {
        if (length < 0)
            throw new Language.SqlException(Language.SqlState.SubstringError, "negative substring length not allowed");
        long end = length == long.MaxValue ? count : start - 1 + length;
        int first = (int)Math.Clamp(start - 1, 0, count);
        return (first, (int)Math.Clamp(end, first, count));
    }
}
