using System.Numerics;
using System.Runtime.CompilerServices;
using System.Runtime.InteropServices;
using System.Runtime.Intrinsics;
using System.Runtime.Intrinsics.X86;
using System.Text;

namespace ShardForge.Sql.Types.Json;

/// <summary>
/// Scans the canonical text that a <see cref="JsonValue"/> writes, in UTF-8, without parsing or validating it. It always has this form:
/// </summary>
/// <remarks><code>{"a": 1, "bc": {"d": ["x\"y", null]}}</code>
/// The text is classified 64 bytes at a time into bit masks, as in simdjson (Langdale and Lemire, 2019), so the time of a search does not
/// depend on how many members it passes.
/// </remarks>
internal static class JsonText
{
    /// <summary>The longest key or string that is searched for in the text.</summary>
    public const int NeedleBytesMax = 256;

    /// <summary>A text of up to this length is searched as fast from its start as from its end.</summary>
    public const int ShortBytesMax = 256;

    private const int BlockBytes = 64, SeparatorBytes = 2, SmallNumberBytesMax = 18;

    /// <summary>Returns whether a string needs no escaping between quotes.</summary>
    public static bool IsPlain(ReadOnlySpan<char> text) =>
        !text.ContainsAny('"', '\\') && !text.ContainsAnyInRange('\0', '\u001F') && !text.ContainsAnyInRange('\uD800', '\uDFFF');

    /// <summary>Encodes a string as it stands between its quotes. Returns -1 if it is too long or needs escapes.</summary>
    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public static int TryEncode(string text, Span<byte> bytes)
    {
        if (text.Length > bytes.Length)
            return -1;
        for (int i = 0; i < text.Length; i++)
        {
            if (text[i] is < ' ' or > '~' or '"' or '\\')
                return IsPlain(text) && Encoding.UTF8.TryGetBytes(text, bytes, out int length) ? length : -1;
            bytes[i] = (byte)text[i];
        }

        return text.Length;
    }

    /// <summary>Returns the text of a member's value, or an empty span. The key comes from <see cref="TryEncode"/>.</summary>
    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    public static ReadOnlySpan<byte> FindMember(ReadOnlySpan<byte> text, scoped ReadOnlySpan<byte> key)
    {
        Block block = default;
        (int depth, int span, ulong quotesBefore) = (0, key.Length + 1, 0);
        byte last = key.IsEmpty ? (byte)'"' : key[^1];
        for (int at = 0; at < text.Length; at += BlockBytes)
        {
            // A candidate is the closing quote of a string that has the key's length and its last byte.
            block.Read(text, at, last);
            ulong ends = block.Quotes & ~block.InString & ((block.Marks << 1) | 1);
            if (span < BlockBytes)
                ends &= (block.Quotes << span) | (quotesBefore >> (BlockBytes - span));
            for (; ends != 0; ends &= ends - 1)
            {
                int end = at + BitOperations.TrailingZeroCount(ends), start = end - span;
                if (depth + block.DepthChange((ends - 1) & ~ends) == 1 && start > 0 && text[end + 1] == ':' && text[start] == '"'
                    && text[start - 1] != '\\' && text[(start + 1)..end].SequenceEqual(key))
                {
                    return FirstValueOf(text[(end + 1 + SeparatorBytes)..]);
                }
            }

            (depth, quotesBefore) = (depth + block.DepthChange(ulong.MaxValue), block.Quotes);
        }

        return [];
    }

    /// <summary>Like <see cref="FindMember"/>, in a time that grows with the member's distance from the end.</summary>
    /// <returns>False if the last place with the key's bytes is something else than the member.</returns>
    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    public static bool TryFindMemberFromEnd(ReadOnlySpan<byte> text, scoped ReadOnlySpan<byte> key, out ReadOnlySpan<byte> value)
    {
        value = [];
        if (key is [] or [(byte)':' or (byte)',' or (byte)'}' or (byte)']', ..] || key.Length > NeedleBytesMax)
            return false;
        int start = text.LastIndexOf(key);
        if (start < 0)
            return true;

        // A quote after a space is not escaped, and it opens a string, because one of the excluded bytes follows each closing quote.
        ReadOnlySpan<byte> rest = text[(start + key.Length)..];
        if (!text[..start].EndsWith(" \""u8) || !rest.StartsWith("\": "u8))
            return false;
        rest = rest[(1 + SeparatorBytes)..];
        (Block block, int depth) = (default, 1);
        for (int at = 0; at < rest.Length; at += BlockBytes)
        {
            block.Read(rest, at, mark: 0);
            depth += block.DepthChange(ulong.MaxValue);
        }

        if (depth == 0)
            value = FirstValueOf(rest);
        return depth == 0;
    }

    /// <summary>Reads the elements of an array. The objects among them stay unparsed.</summary>
    public static List<JsonValue> ReadElements(ReadOnlySpan<byte> array)
    {
        List<JsonValue> items = [];
        for (ReadOnlySpan<byte> rest = array[1..], item; rest.Length > 1; rest = After(rest, item))
        {
            // An unparsed array in each level of a deep one would scan the innermost text once for each level.
            item = FirstValueOf(rest);
            items.Add(item[0] == '[' ? JsonParser.Parse(Texts.FromUtf8(item)) : Read(item));
        }

        return items;
    }

    /// <summary>Returns the rest of an array from its next element on, or an empty span.</summary>
    public static ReadOnlySpan<byte> After(ReadOnlySpan<byte> rest, ReadOnlySpan<byte> first) =>
        rest[Math.Min(first.Length + SeparatorBytes, rest.Length)..];

    /// <summary>Reads a value. An object or an array keeps a copy of its text, and is parsed only as far as it is used.</summary>
    public static JsonValue Read(ReadOnlySpan<byte> text) => text switch
    {
        [(byte)'{', ..] => new JsonObject(text.ToArray()),
        [(byte)'[', ..] => new JsonArray(text.ToArray()),
        _ => ReadScalar(text),
    };

    public static JsonValue ReadScalar(ReadOnlySpan<byte> text) => text switch
    {
        [(byte)'"', ..] => new JsonString(ReadString(text)),
        [(byte)'t', _, _, _] => JsonValue.True,
        [(byte)'f', _, _, _, _] => JsonValue.False,
        [(byte)'n', _, _, _] => JsonValue.Null,
        _ => TryReadSmallNumber(text, out SqlNumeric number) ? new JsonNumber(number) : JsonParser.Parse(Texts.FromUtf8(text)),
    };

    /// <summary>Converts a value for <c>->></c>: a string loses its quotes, and JSON null or no value gives null.</summary>
    public static string? ReadAsText(ReadOnlySpan<byte> text) =>
        text is [] or [(byte)'n', ..] ? null : text[0] == '"' ? ReadString(text) : Texts.FromUtf8(text);

    private static string ReadString(ReadOnlySpan<byte> quoted) =>
        quoted.Contains((byte)'\\') ? ((JsonString)JsonParser.Parse(Texts.FromUtf8(quoted))).Value : Texts.FromUtf8(quoted[1..^1]);

    /// <returns>False for a number of more than 18 bytes, and for any other value.</returns>
    public static bool TryReadSmallNumber(ReadOnlySpan<byte> text, out SqlNumeric number)
    {
        number = default;
        if (text.Length is 0 or > SmallNumberBytesMax)
            return false;
        (long digits, int places) = (0, 0);
        for (int i = text[0] == '-' ? 1 : 0; i < text.Length; i++)
        {
            if (text[i] == '.')
                places = text.Length - i - 1;
            else if (char.IsAsciiDigit((char)text[i]))
                digits = (10 * digits) + (text[i] - '0');
            else
                return false;
        }

        number = SqlNumeric.Create(text[0] == '-' ? -digits : digits, places);
        return true;
    }

    /// <summary>Returns the value with which the rest of an object or an array begins.</summary>
    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    public static ReadOnlySpan<byte> FirstValueOf(ReadOnlySpan<byte> text)
    {
        if (text[0] == '"')
        {
            int end = 1;
            while (text[end += Require(text[end..].IndexOfAny((byte)'"', (byte)'\\'))] == '\\')
                end += 2;
            return text[..(end + 1)];
        }

        if (text[0] is not ((byte)'{' or (byte)'['))
            return text[..Require(text.IndexOfAny((byte)',', (byte)'}', (byte)']'))];
        Block block = default;
        for (int at = 0, depth = 0; at < text.Length; at += BlockBytes)
        {
            block.Read(text, at, mark: 0);
            for (ulong closes = BitOperations.PopCount(block.Closes) < depth ? 0 : block.Closes; closes != 0; closes &= closes - 1)
            {
                if (depth + block.DepthChange(closes ^ (closes - 1)) == 0)
                    return text[..(at + BitOperations.TrailingZeroCount(closes) + 1)];
            }

            depth += block.DepthChange(ulong.MaxValue);
        }

        throw Corrupt();
    }

    private static int Require(int found) => found >= 0 ? found : throw Corrupt();

    private static CorruptionException Corrupt() => new("a row of a table", 0, "it has an invalid value of type jsonb.");

    /// <summary>A bit for each of 64 bytes of a text. Blocks must be read in order, from a byte that is not in a string.</summary>
    private struct Block
    {
        private ulong _isFirstEscaped;

        /// <summary>The quotes that open and close strings.</summary>
        public ulong Quotes { get; private set; }

        /// <summary>The bytes of strings, with the opening quote and without the closing one.</summary>
        public ulong InString { get; private set; }

        public ulong Opens { get; private set; }

        public ulong Closes { get; private set; }

        /// <summary>The bytes that are equal to the caller's mark.</summary>
        public ulong Marks { get; private set; }

        [MethodImpl(MethodImplOptions.AggressiveInlining)]
        public readonly int DepthChange(ulong bytes) => BitOperations.PopCount(Opens & bytes) - BitOperations.PopCount(Closes & bytes);

        [MethodImpl(MethodImplOptions.AggressiveInlining)]
        public void Read(ReadOnlySpan<byte> text, int at, byte mark)
        {
            // The last block overlaps the one before it, and the bits of that are shifted out.
            Vector256<byte> low, high;
            int overlap = Math.Max(at + BlockBytes - text.Length, 0);
            if (text.Length >= BlockBytes)
            {
                ReadOnlySpan<byte> bytes = text.Slice(at - overlap, BlockBytes);
                (low, high) = (Vector256.Create(bytes), Vector256.Create(bytes[(BlockBytes / 2)..]));
            }
            else
            {
                Vector512<byte> padded = PadAtStart(text);
                (low, high) = (padded.GetLower(), padded.GetUpper());
            }

            ulong escaped = _isFirstEscaped;
            _isFirstEscaped = 0;
            for (ulong slashes = (Find(low, high, (byte)'\\') >> overlap) & ~escaped; slashes != 0;)
            {
                ulong first = slashes & ~(slashes - 1);
                (escaped, _isFirstEscaped) = (escaped | (first << 1), first >> (BlockBytes - 1));
                slashes &= ~(first | (first << 1));
            }

            Quotes = (Find(low, high, (byte)'"') >> overlap) & ~escaped;
            InString = RunningParity(Quotes) ^ (ulong)((long)InString >> (BlockBytes - 1));
            Marks = Find(low, high, mark) >> overlap;

            // A square bracket differs from its curly one only in this bit.
            (low, high) = (low | Vector256.Create((byte)0x20), high | Vector256.Create((byte)0x20));
            Opens = (Find(low, high, (byte)'{') >> overlap) & ~InString;
            Closes = (Find(low, high, (byte)'}') >> overlap) & ~InString;
        }

        [MethodImpl(MethodImplOptions.NoInlining | MethodImplOptions.AggressiveOptimization)]
        private static Vector512<byte> PadAtStart(ReadOnlySpan<byte> text)
        {
            Vector512<byte> padded = default;
            text.CopyTo(MemoryMarshal.AsBytes(new Span<Vector512<byte>>(ref padded))[(BlockBytes - text.Length)..]);
            return padded;
        }

        [MethodImpl(MethodImplOptions.AggressiveInlining)]
        private static ulong Find(Vector256<byte> low, Vector256<byte> high, byte wanted) =>
            Vector256.Equals(low, Vector256.Create(wanted)).ExtractMostSignificantBits()
            | ((ulong)Vector256.Equals(high, Vector256.Create(wanted)).ExtractMostSignificantBits() << (BlockBytes / 2));

        /// <summary>Sets each bit that has an odd number of set bits at or below it.</summary>
        [MethodImpl(MethodImplOptions.AggressiveInlining)]
        private static ulong RunningParity(ulong bits)
        {
            if (Pclmulqdq.IsSupported)
                return Pclmulqdq.CarrylessMultiply(Vector128.CreateScalar(bits), Vector128<ulong>.AllBitsSet, 0).ToScalar();
            for (int shift = 1; shift < BlockBytes; shift *= 2)
                bits ^= bits << shift;
            return bits;
        }
    }
}
