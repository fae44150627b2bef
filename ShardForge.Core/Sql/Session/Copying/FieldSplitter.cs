namespace ShardForge.Sql.Session.Copying;

/// <summary>Splits a text or CSV row into fields, and removes their escapes and quotes.</summary>
internal sealed class FieldSplitter(CopyOptions options)
{
    private const byte Backslash = (byte)'\\';

    private byte[] _value = [];

    /// <summary>
    /// Returns the decoded field at the start of <paramref name="rest"/>, which is valid until the next call. <paramref name="length"/> is
    /// its raw length, up to the delimiter or the end of the row.
    /// </summary>
    public ReadOnlySpan<byte> Read(ReadOnlySpan<byte> rest, out int length)
    {
        length = rest.IndexOfAny(options.Delimiter, options.IsCsv ? options.Quote : Backslash);
        if (length < 0)
            length = rest.Length;
        if (length == rest.Length || rest[length] == options.Delimiter)
            return rest[..length];
        if (_value.Length < rest.Length)
            _value = new byte[rest.Length];
        return _value.AsSpan(0, options.IsCsv ? Unquote(rest, out length) : Unescape(rest, out length));
    }

    public int Count(ReadOnlySpan<byte> line)
    {
        int count = 0;
        for (int at = 0; at <= line.Length; count++)
        {
            Read(line[at..], out int length);
            at += length + 1;
        }

        return count;
    }

    private int Unquote(ReadOnlySpan<byte> rest, out int at)
    {
        int count = 0;
        bool isQuoted = false;
        (byte quote, byte escape) = (options.Quote, options.Escape);
        for (at = 0; CopyUpTo(quote, isQuoted ? escape : options.Delimiter, rest, ref at, ref count); at++)
        {
            if (!isQuoted && rest[at] == options.Delimiter)
                break;
            if (isQuoted && rest[at] == escape && at + 1 < rest.Length && (rest[at + 1] == quote || rest[at + 1] == escape))
                _value[count++] = rest[++at];
            else if (rest[at] == quote)
                isQuoted = !isQuoted;
            else
                _value[count++] = rest[at];
        }

        return isQuoted ? throw RowParser.BadFormat("unterminated CSV quoted field") : count;
    }

    private int Unescape(ReadOnlySpan<byte> rest, out int at)
    {
        int count = 0;
        for (at = 0; CopyUpTo(Backslash, options.Delimiter, rest, ref at, ref count) && rest[at] != options.Delimiter;)
        {
            if (++at < rest.Length)
                _value[count++] = (byte)ReadEscape(rest, ref at);
        }

        return count;
    }

    /// <summary>Copies the bytes before the next of two special ones to the value. Returns false at the end of the row.</summary>
    private bool CopyUpTo(byte one, byte other, ReadOnlySpan<byte> rest, ref int at, ref int count)
    {
        int length = rest[at..].IndexOfAny(one, other) is >= 0 and int found ? found : rest.Length - at;
        rest.Slice(at, length).CopyTo(_value.AsSpan(count));
        (at, count) = (at + length, count + length);
        return at < rest.Length;
    }

    private static int ReadEscape(ReadOnlySpan<byte> rest, ref int at)
    {
        if (DigitOf(rest[at]) < 8)
            return ReadNumber(rest, ref at, radix: 8, digitsMax: 3);
        return (char)rest[at++] switch
        {
            'x' when at < rest.Length && DigitOf(rest[at]) < 16 => ReadNumber(rest, ref at, radix: 16, digitsMax: 2),
            'b' => '\b',
            'f' => '\f',
            'n' => '\n',
            'r' => '\r',
            't' => '\t',
            'v' => '\v',
            '.' => throw RowParser.BadFormat("end-of-copy marker corrupt"),
            char other => other,
        };
    }

    private static int ReadNumber(ReadOnlySpan<byte> rest, ref int at, int radix, int digitsMax)
    {
        int value = 0;
        for (int end = Math.Min(at + digitsMax, rest.Length); at < end && DigitOf(rest[at]) < radix; at++)
            value = (value * radix) + DigitOf(rest[at]);
        return value;
    }

    private static int DigitOf(byte character) => (char)character switch
    {
        >= '0' and <= '9' => character - '0',
        >= 'a' and <= 'f' => character - 'a' + 10,
        >= 'A' and <= 'F' => character - 'A' + 10,
        _ => int.MaxValue,
    };
}
