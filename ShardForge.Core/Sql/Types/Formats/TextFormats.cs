using System.Buffers;
using System.Text;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types.Json;

namespace ShardForge.Sql.Types.Formats;

/// <summary>The formats of text and varchar.</summary>
internal class TextFormat : TypeFormat
{
    private static readonly UTF8Encoding s_strict = new(encoderShouldEmitUTF8Identifier: false, throwOnInvalidBytes: true);

    public override SqlValue Parse(string text, EvaluationContext context) => SqlValue.From(text);

    public override string Format(SqlValue value, EvaluationContext context) => value.Text;

    public override void Write(SqlValue value, IBufferWriter<byte> output)
    {
        // Most texts fit into the room that is left, and then need not be measured first.
        if (Encoding.UTF8.TryGetBytes(value.Text, output.GetSpan(value.Text.Length), out int written))
            output.Advance(written);
        else
            Encoding.UTF8.GetBytes(value.Text, output);
    }

    public override SqlValue Read(ReadOnlySpan<byte> bytes) => SqlValue.From(ReadText(bytes));

    public override int Compare(SqlValue left, SqlValue right) => Texts.Compare(left.Text, right.Text);

    public override int Hash(SqlValue value) => value.Text.GetHashCode(StringComparison.Ordinal);

    public static string ReadText(ReadOnlySpan<byte> bytes)
    {
        try
        {
            if (!bytes.Contains((byte)0))
                return s_strict.GetString(bytes);
        }
        catch (DecoderFallbackException error)
        {
            string shown = string.Join(' ', (error.BytesUnknown ?? []).Select(each => $"0x{each:x2}"));
            throw new SqlException(SqlState.CharacterNotInRepertoire, $"invalid byte sequence for encoding \"UTF8\": {shown}");
        }

        throw new SqlException(SqlState.CharacterNotInRepertoire, "invalid byte sequence for encoding \"UTF8\": 0x00");
    }
}

/// <summary>The formats of char(n), whose trailing spaces are ignored in comparisons.</summary>
internal sealed class PaddedTextFormat : TextFormat
{
    // Most values differ in their first character, which decides without a search for the padding.
    public override int Compare(SqlValue left, SqlValue right) =>
        left.Text is [> ' ' and < '\uD800' and var first, ..] && right.Text is [> ' ' and < '\uD800' and var second, ..] && first != second
            ? first - second : Texts.Compare(Trim(left), Trim(right));

    public override int Hash(SqlValue value) => string.GetHashCode(Trim(value), StringComparison.Ordinal);

    private static ReadOnlySpan<char> Trim(SqlValue value) => value.Text.AsSpan(0, value.Text.AsSpan().LastIndexOfAnyExcept(' ') + 1);
}

/// <summary>The formats of the catalog's name type, which is text of at most 63 bytes.</summary>
internal sealed class NameFormat : TextFormat
{
    public override SqlValue Parse(string text, EvaluationContext context) => SqlValue.From(Identifiers.Truncate(text));
}

/// <summary>The formats of the catalog's single-byte <c>"char"</c> type.</summary>
internal sealed class InternalCharFormat : TextFormat
{
    public override SqlValue Parse(string text, EvaluationContext context) => SqlValue.From(text.Length > 1 ? text[..1] : text);

    public override void Write(SqlValue value, IBufferWriter<byte> output) =>
        output.Write([value.Text.Length == 0 ? (byte)0 : (byte)value.Text[0]]);

    public override SqlValue Read(ReadOnlySpan<byte> bytes)
    {
        CheckLength(bytes, 1);
        return SqlValue.From(bytes[0] == 0 ? "" : ((char)bytes[0]).ToString());
    }
}

/// <summary>The formats of json, which is validated and then kept exactly as written.</summary>
internal sealed class JsonFormat : TextFormat
{
    public override bool HasOrder => false;

    public override SqlValue Parse(string text, EvaluationContext context)
    {
        JsonParser.Check(text);
        return SqlValue.From(text);
    }

    public override SqlValue Read(ReadOnlySpan<byte> bytes) => Parse(ReadText(bytes), EvaluationContext.Default);
}

internal sealed class JsonbFormat : TypeFormat
{
    private const byte Version = 1;

    public override SqlValue Parse(string text, EvaluationContext context) => SqlValue.From(JsonParser.Parse(text));

    public override string Format(SqlValue value, EvaluationContext context) => value.Json.ToString();

    public override void Write(SqlValue value, IBufferWriter<byte> output)
    {
        output.Write([Version]);
        value.Json.WriteUtf8(output);
    }

    public override SqlValue Read(ReadOnlySpan<byte> bytes) => bytes.Length > 0 && bytes[0] == Version
        ? SqlValue.From(JsonParser.Parse(TextFormat.ReadText(bytes[1..])))
        : throw new SqlException(SqlState.InvalidBinary, $"unsupported jsonb version number {(bytes.Length == 0 ? 0 : bytes[0])}");

    // In PostgreSQL, an empty array sorts before all other values, unless it is inside a document.
    public override int Compare(SqlValue left, SqlValue right) => left.Json.IsEmptyArray || right.Json.IsEmptyArray
        ? right.Json.IsEmptyArray.CompareTo(left.Json.IsEmptyArray) : left.Json.CompareTo(right.Json);

    public override int Hash(SqlValue value) => HashOf(value.Json);

    // Values that compare as equal have equal hashes: 1.0 and 1.00 do, and an object's members are sorted by name.
    private static int HashOf(JsonValue value) => StackGuard.Descend(value) switch
    {
        JsonString text => SqlTypes.Text.Format.Hash(SqlValue.From(text.Value)),
        JsonNumber number => SqlTypes.Numeric.Format.Hash(SqlValue.From(number.Value)),
        JsonBoolean flag => flag.Value ? 1 : 2,
        JsonArray array => array.Items.Aggregate(3, static (hash, item) => (hash * 31) + HashOf(item)),
        JsonObject members => members.Members.Aggregate(
            4, static (hash, member) => (((hash * 31) + SqlTypes.Text.Format.Hash(SqlValue.From(member.Key))) * 31) + HashOf(member.Value)),
        _ => 0,
    };
}
