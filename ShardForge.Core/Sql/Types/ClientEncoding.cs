using System.Buffers;
using System.Buffers.Binary;
using System.Text;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types.Formats;

namespace ShardForge.Sql.Types;

/// <summary>A single-byte <c>client_encoding</c>. Sessions with UTF-8 have none, and convert nothing.</summary>
internal sealed class ClientEncoding(int id, string name, int codePage)
{
    private static readonly ClientEncoding[] s_all =
    [
        new(8, "LATIN1", 28591), new(9, "LATIN2", 28592), new(16, "LATIN9", 28605),
        new(29, "WIN1250", 1250), new(23, "WIN1251", 1251), new(24, "WIN1252", 1252),
    ];

    /// <summary>The number by which PostgreSQL knows the encoding.</summary>
    public int Id => id;

    public string Name => name;

    private int CodePage => codePage;

    // The character of each byte, or zero if it has none. .NET maps the gaps of the Windows code pages to control characters.
    private char[] Characters => field ??= [.. ServerEncoding.Find(name, "source").GetChars([.. Enumerable.Range(0, 256).Select(
        static each => (byte)each)]).Select(each => name[0] == 'W' && each is >= '\u0080' and <= '\u009F' ? '\0' : each)];

    private Dictionary<int, byte> Bytes => field ??=
        Characters.Index().Where(static each => each.Item != 0)
            .ToDictionary(static each => (int)each.Item, static each => (byte)each.Index);

    /// <summary>Finds an encoding by any of its names, such as <c>ISO-8859-1</c>.</summary>
    public static ClientEncoding? Find(string name) => Array.Find(s_all, each => each.CodePage == ServerEncoding.FindCodePage(name));

    public static ClientEncoding? Find(long id)
    {
        foreach (ClientEncoding each in s_all)
        {
            if (each.Id == id)
                return each;
        }

        return null;
    }

    /// <exception cref="SqlException">22021 for a zero byte, or 22P05 for a byte that stands for no character.</exception>
    public string Read(ReadOnlySpan<byte> bytes)
    {
        char[] text = new char[bytes.Length];
        for (int i = 0; i < text.Length; i++)
        {
            text[i] = Characters[bytes[i]] is not '\0' and char known ? known
                : throw (bytes[i] == 0 ? ServerEncoding.Invalid(name, cause: null) : Untranslatable(bytes.Slice(i, 1), name, "UTF8"));
        }

        return new string(text);
    }

    /// <summary>Converts UTF-8. With <paramref name="replaces"/>, a character that the encoding lacks becomes a question mark.</summary>
    /// <exception cref="SqlException">22P05: the encoding lacks a character.</exception>
    public void Write(ReadOnlySpan<byte> utf8, IBufferWriter<byte> output, bool replaces = false)
    {
        while (utf8.IndexOfAnyInRange((byte)0x80, byte.MaxValue) is >= 0 and int at)
        {
            output.Write(utf8[..at]);
            Rune.DecodeFromUtf8(utf8[at..], out Rune character, out int length);
            output.Write([Bytes.TryGetValue(character.Value, out byte found) ? found
                : replaces ? (byte)'?' : throw Untranslatable(utf8.Slice(at, length), "UTF8", name)]);
            utf8 = utf8[(at + length)..];
        }

        output.Write(utf8);
    }

    /// <summary>Converts the texts inside a value's binary form, to the client's encoding or from it.</summary>
    /// <remarks><paramref name="findType"/> resolves the OIDs that the fields of a record carry.</remarks>
    public byte[] ConvertBinary(SqlType type, ReadOnlySpan<byte> bytes, bool isToClient, Func<uint, SqlType?> findType)
    {
        StackGuard.Check();
        type = type.Base;
        ArrayBufferWriter<byte> output = new();
        if (type.IsString || type.Format is (TextFormat and not InternalCharFormat) or EnumFormat or JsonbFormat or JsonPathFormat
            || type.Template?.Name is "ltree" or "lquery" or "ltxtquery")
        {
            // A leading version byte is ASCII, and stays as it is.
            if (!isToClient)
                return Texts.ToUtf8(Read(bytes));
            Write(bytes, output);
        }
        else if (type.IsArray || type.IsRow || type.Template?.Name == "hstore")
        {
            // After the header, each part has its length. That of a record has its type before it.
            int count = Copy(ref bytes, output);
            for (long left = type.IsArray ? 2 + (2L * count) : 0; left > 0; left--)
                Copy(ref bytes, output);
            while (!bytes.IsEmpty)
            {
                SqlType part = type.IsRow ? findType((uint)Copy(ref bytes, output)) ?? throw Malformed() : type.Element ?? SqlTypes.Text;
                int length = Copy(ref bytes, output: null);
                byte[] converted = length < 0 ? []
                    : length <= bytes.Length ? ConvertBinary(part, bytes[..length], isToClient, findType) : throw Malformed();
                BinaryPrimitives.WriteInt32BigEndian(output.GetSpan(sizeof(int)), length < 0 ? length : converted.Length);
                output.Advance(sizeof(int));
                output.Write(converted);
                bytes = bytes[Math.Max(length, 0)..];
            }
        }
        else
        {
            output.Write(type is { IsUserDefined: false, Name: "tsvector" or "tsquery" }
                ? throw SqlException.NotSupported($"The binary form of {type} in encoding {name}") : bytes);
        }

        return output.WrittenSpan.ToArray();
    }

    private static int Copy(ref ReadOnlySpan<byte> bytes, ArrayBufferWriter<byte>? output)
    {
        if (!BinaryPrimitives.TryReadInt32BigEndian(bytes, out int number))
            throw Malformed();
        output?.Write(bytes[..sizeof(int)]);
        bytes = bytes[sizeof(int)..];
        return number;
    }

    private static SqlException Malformed() => new(SqlState.InvalidBinary, "incorrect binary data format");

    private static SqlException Untranslatable(ReadOnlySpan<byte> character, string from, string to) => new(
        SqlState.UntranslatableCharacter,
        $"character with byte sequence {string.Join(' ', character.ToArray().Select(static each => $"0x{each:x2}"))} "
        + $"in encoding \"{from}\" has no equivalent in encoding \"{to}\"");
}
