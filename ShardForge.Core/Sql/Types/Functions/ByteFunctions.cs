using System.Buffers;
using System.Numerics;
using System.Security.Cryptography;
using System.Text;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types.Formats;
using ShardForge.Sql.Types.Overloads;
using ShardForge.Sql.Types.Patterns;

namespace ShardForge.Sql.Types.Functions;

/// <summary>The binary string functions (section 9.5 of PostgreSQL's manual), including hashes and encoding conversions.</summary>
internal static class ByteFunctions
{
    /// <summary>Counts the bytes of a text or a binary string. A large value need not be read for that.</summary>
    public static FunctionBody OctetLength { get; } = PartialRead.OfSize(static (arguments, _) => SqlValue.From(SizeOf(arguments[0])));

    public static FunctionBody BitLength { get; } = PartialRead.OfSize(static (arguments, _) => SqlValue.From(8 * SizeOf(arguments[0])));

    public static void AddTo(FunctionCatalog catalog)
    {
        AddParts(catalog);
        AddPlaces(catalog);
        AddEncodings(catalog);
        AddHashes(catalog);
        AddBinaryForms(catalog);
    }

    /// <summary>
    /// Registers the send functions such as <c>int8send</c>. Common recipes for UUIDs and hashes use them to get a number's bytes.
    /// </summary>
    private static void AddBinaryForms(FunctionCatalog catalog)
    {
        (string Name, SqlType Type)[] functions =
        [
            ("boolsend", SqlTypes.Boolean), ("int2send", SqlTypes.Int2), ("int4send", SqlTypes.Int4), ("int8send", SqlTypes.Int8),
            ("float4send", SqlTypes.Float4), ("float8send", SqlTypes.Float8), ("numeric_send", SqlTypes.Numeric),
            ("uuid_send", SqlTypes.Uuid), ("date_send", SqlTypes.Date), ("textsend", SqlTypes.Text),
            ("timestamp_send", SqlTypes.Timestamp), ("timestamptz_send", SqlTypes.TimestampTz),
        ];
        foreach ((string name, SqlType type) in functions)
        {
            catalog.Add($"{name}({type.Name}) bytea", (arguments, _) =>
            {
                ArrayBufferWriter<byte> bytes = new();
                type.Format.Write(arguments[0], bytes);
                return SqlValue.From(bytes.WrittenSpan.ToArray());
            });
        }
    }

    // ---- whole strings and parts

    private static void AddParts(FunctionCatalog catalog)
    {
        catalog.AddOperator("||(bytea, bytea) bytea",
            static (arguments, _) => SqlValue.From(Concat(arguments[0].Bytes, arguments[1].Bytes)));
        catalog.Add("length(bytea) int4", OctetLength);
        catalog.Add("octet_length(bytea) int4", OctetLength);
        catalog.Add("bit_length(bytea) int4", BitLength);
        catalog.Add("bit_count(bytea) int8",
            static (arguments, _) => SqlValue.From(arguments[0].Bytes.Sum(static each => (long)BitOperations.PopCount(each))));
        catalog.Add("position(bytea, bytea) int4",
            static (arguments, _) => SqlValue.From(Texts.IndexOf<byte>(arguments[0].Bytes, arguments[1].Bytes) + 1L));
        foreach (string name in new[] { "substr", "substring" })
        {
            catalog.Add($"{name}(bytea, int4, int4?) bytea", PartialRead.OfBytes(
                static (arguments, size) => Texts.Clip(size, arguments[1].Integer, arguments is [_, _, var n] ? n.Integer : long.MaxValue),
                static (part, _) => SqlValue.From(part.ToArray())));
        }

        catalog.Add("overlay(bytea, bytea, int4, int4?) bytea", static (arguments, _) =>
        {
            (byte[] bytes, byte[] replacement, long start) = (arguments[0].Bytes, arguments[1].Bytes, arguments[2].Integer);
            long length = arguments.Length > 3 ? arguments[3].Integer : replacement.Length;
            return start > 0
                ? SqlValue.From((byte[])[.. Slice(bytes, 1, start - 1), .. replacement, .. Slice(bytes, start + length, long.MaxValue)])
                : throw new SqlException(SqlState.SubstringError, "negative substring length not allowed");
        });
        (string Name, bool AtStart, bool AtEnd)[] trims = [("btrim", true, true), ("ltrim", true, false), ("rtrim", false, true)];
        foreach ((string name, bool atStart, bool atEnd) in trims)
        {
            catalog.Add($"{name}(bytea, bytea) bytea", (arguments, _) =>
            {
                ReadOnlySpan<byte> left = arguments[0].Bytes;
                SearchValues<byte> removed = SearchValues.Create(arguments[1].Bytes);
                if (atStart)
                    left = left.IndexOfAnyExcept(removed) is >= 0 and int first ? left[first..] : [];
                return SqlValue.From((atEnd ? left[..(left.LastIndexOfAnyExcept(removed) + 1)] : left).ToArray());
            });
        }

        catalog.AddOperator("~~(bytea, bytea) bool", static (arguments, _) => SqlValue.From(IsLike(arguments)));
        catalog.AddOperator("!~~(bytea, bytea) bool", static (arguments, _) => SqlValue.From(!IsLike(arguments)));
        catalog.Add("like_escape(bytea, bytea) bytea", static (arguments, _) => SqlValue.From(System.Text.Encoding.Latin1.GetBytes(
            LikePattern.Escape(ToCharacters(arguments[0].Bytes), ToCharacters(arguments[1].Bytes)))));
    }

    private static long SizeOf(SqlValue value) => value.Reference switch
    {
        byte[] bytes => bytes.Length,
        string text => Encoding.UTF8.GetByteCount(text),
        var unread => ((ILargeValue)unread!).StoredBytes,
    };

    private static byte[] Concat(byte[] left, byte[] right)
    {
        Texts.CheckSize(((long)left.Length + right.Length) / 4);
        return [.. left, .. right];
    }

    private static byte[] Slice(byte[] bytes, long start, long length)
    {
        (int first, int end) = Texts.Clip(bytes.Length, start, length);
        return bytes[first..end];
    }

    private static bool IsLike(ReadOnlySpan<SqlValue> arguments) =>
        LikePattern.Matches(ToCharacters(arguments[0].Bytes), ToCharacters(arguments[1].Bytes));

    /// <summary>Maps each byte to one character, so that the text LIKE matcher can be used.</summary>
    private static string ToCharacters(byte[] bytes) => System.Text.Encoding.Latin1.GetString(bytes);

    // ---- single bytes and bits

    private static void AddPlaces(FunctionCatalog catalog)
    {
        catalog.Add("get_byte(bytea, int4) int4", PartialRead.OfBytes(
            static (arguments, size) => ByteAt(CheckIndex(arguments[1].Integer, size)), static (part, _) => SqlValue.From((long)part[0])));
        catalog.Add("set_byte(bytea, int4, int4) bytea", static (arguments, _) =>
        {
            byte[] bytes = [.. arguments[0].Bytes];
            bytes[CheckIndex(arguments[1].Integer, bytes.Length)] = (byte)arguments[2].Integer;
            return SqlValue.From(bytes);
        });
        catalog.Add("get_bit(bytea, int8) int4", PartialRead.OfBytes(
            static (arguments, size) => ByteAt(CheckIndex(arguments[1].Integer, size * 8L) / 8),
            static (part, arguments) => SqlValue.From((part[0] >> (int)(arguments[1].Integer % 8)) & 1L)));
        catalog.Add("set_bit(bytea, int8, int4) bytea", static (arguments, _) =>
        {
            byte[] bytes = [.. arguments[0].Bytes];
            long index = CheckIndex(arguments[1].Integer, bytes.Length * 8L);
            int mask = 1 << (int)(index % 8);
            bytes[index / 8] = (byte)(BitStrings.CheckBit(arguments[2].Integer) == 1 ? bytes[index / 8] | mask : bytes[index / 8] & ~mask);
            return SqlValue.From(bytes);
        });
    }

    private static (int First, int End) ByteAt(long index) => ((int)index, (int)index + 1);

    private static long CheckIndex(long index, long count) => index >= 0 && index < count
        ? index
        : throw new SqlException(SqlState.ArraySubscriptError, $"index {index} out of valid range, 0..{count - 1}");

    // ---- as text

    private static void AddEncodings(FunctionCatalog catalog)
    {
        catalog.Add("encode(bytea, text) text", static (arguments, _) => SqlValue.From(arguments[1].Text.ToLowerInvariant() switch
        {
            "hex" => Convert.ToHexStringLower(arguments[0].Bytes),
            "base64" => Texts.Join("\n", Convert.ToBase64String(arguments[0].Bytes).Chunk(76).Select(static line => new string(line))),
            "escape" => ByteaFormat.Escape(arguments[0].Bytes, static each => each is 0 or >= 0x80),
            _ => throw UnknownEncoding(arguments[1].Text),
        }));
        catalog.Add("decode(text, text) bytea", static (arguments, context) => arguments[1].Text.ToLowerInvariant() switch
        {
            "hex" => SqlTypes.Bytea.Format.Parse("\\x" + arguments[0].Text, context),
            "base64" => SqlValue.From(DecodeBase64(arguments[0].Text)),
            "escape" => ByteaFormat.ParseEscaped(arguments[0].Text),
            _ => throw UnknownEncoding(arguments[1].Text),
        });
        catalog.Add("convert_from(bytea, name) text",
            static (arguments, _) => SqlValue.From(ServerEncoding.Read(arguments[0].Bytes, arguments[1].Text, "source")));
        catalog.Add("convert_to(text, name) bytea",
            static (arguments, _) => SqlValue.From(ServerEncoding.Write(arguments[0].Text, arguments[1].Text, "destination")));
        catalog.Add("convert(bytea, name, name) bytea", static (arguments, _) => SqlValue.From(ServerEncoding.Write(
            ServerEncoding.Read(arguments[0].Bytes, arguments[1].Text, "source"), arguments[2].Text, "destination")));
        catalog.Add("length(bytea, name) int4", static (arguments, _) =>
            SqlValue.From((long)Texts.CountCharacters(ServerEncoding.Read(arguments[0].Bytes, arguments[1].Text, "source"))));
    }

    private static SqlException UnknownEncoding(string name) => new(SqlState.InvalidParameterValue, $"unrecognized encoding: \"{name}\"");

    private static byte[] DecodeBase64(string text) =>
        Base64Text.TryDecode(text) ?? throw new SqlException(SqlState.InvalidParameterValue, "invalid base64 end sequence");

    // ---- hashes

    private static void AddHashes(FunctionCatalog catalog)
    {
#pragma warning disable CA5351 // The name promises MD5; it guards nothing here.
        catalog.Add("md5(text) text",
            static (arguments, _) => SqlValue.From(Convert.ToHexStringLower(MD5.HashData(Texts.ToUtf8(arguments[0].Text)))));
        catalog.Add("md5(bytea) text", static (arguments, _) => SqlValue.From(Convert.ToHexStringLower(MD5.HashData(arguments[0].Bytes))));
#pragma warning restore CA5351
        catalog.Add("sha224(bytea) bytea", static (arguments, _) => SqlValue.From(Sha224.HashData(arguments[0].Bytes)));
        catalog.Add("sha256(bytea) bytea", static (arguments, _) => SqlValue.From(SHA256.HashData(arguments[0].Bytes)));
        catalog.Add("sha384(bytea) bytea", static (arguments, _) => SqlValue.From(SHA384.HashData(arguments[0].Bytes)));
        catalog.Add("sha512(bytea) bytea", static (arguments, _) => SqlValue.From(SHA512.HashData(arguments[0].Bytes)));
        catalog.Add("gen_random_uuid() uuid", static (_, _) => SqlValue.From(Guid.NewGuid()), Volatility.Volatile);
    }
}
