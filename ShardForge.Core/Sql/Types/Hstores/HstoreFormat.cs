using System.Buffers;
using System.Text;
using System.Text.Unicode;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types.Formats;

namespace ShardForge.Sql.Types.Hstores;

/// <summary>The formats of <c>hstore</c>. Its text is <c>"a"=&gt;"1", "b"=&gt;NULL</c>, in which most quotes may be left out.</summary>
internal sealed class HstoreFormat : TypeFormat, IKeyedFormat
{
    public override SqlValue Parse(string text, EvaluationContext context)
    {
        List<(string Key, string? Value)> pairs = [];
        for (int at = 0; SkipSpaces(text, ref at); at++)
        {
            string key = text[at] != '=' ? ReadWord(text, ref at, end: '=') : throw SyntaxError(text, at);
            if (!SkipSpaces(text, ref at) || text[at] != '=' || ++at == text.Length || text[at++] != '>' || !SkipSpaces(text, ref at))
                throw SyntaxError(text, at);
            bool isQuoted = text[at] == '"';
            string value = ReadWord(text, ref at, end: ',');
            pairs.Add((key, !isQuoted && value.Equals("null", StringComparison.OrdinalIgnoreCase) ? null : value));
            if (SkipSpaces(text, ref at) && text[at] != ',')
                throw SyntaxError(text, at);
        }

        return Hstore.From(pairs);
    }

    private static bool SkipSpaces(string text, ref int at)
    {
        while (at < text.Length && Texts.IsSpace(text[at]))
            at++;
        return at < text.Length;
    }

    private static string ReadWord(string text, ref int at, char end)
    {
        StringBuilder word = new();
        bool isQuoted = text[at] == '"';
        for (at += isQuoted ? 1 : 0; at < text.Length; at++)
        {
            if (isQuoted ? text[at] == '"' : word.Length > 0 && (text[at] == end || Texts.IsSpace(text[at])))
                break;
            word.Append(text[at] != '\\' || ++at < text.Length ? text[at] : throw SyntaxError(text, at));
        }

        Interrupts.Spend(16L + word.Length);
        return !isQuoted || at++ < text.Length ? word.ToString() : throw SyntaxError(text, at);
    }

    private static SqlException SyntaxError(string text, int at) => new(SqlState.SyntaxError, at < text.Length
        ? $"syntax error in hstore, near \"{string.Concat(text[at..].EnumerateRunes().Take(1))}\" at position {at}"
        : "syntax error in hstore: unexpected end of string");

    public override string Format(SqlValue value, EvaluationContext context) =>
        Texts.Join(", ", Hstore.Of(value).Pairs.Select(static pair => $"{Quote(pair.Key)}=>{Quote(pair.Value)}"));

    private static string Quote(string? text) => text is null ? "NULL"
        : $"\"{text.Replace("\\", "\\\\", StringComparison.Ordinal).Replace("\"", "\\\"", StringComparison.Ordinal)}\"";

    public override void Write(SqlValue value, IBufferWriter<byte> output) => output.Write(value.Bytes);

    public override SqlValue Read(ReadOnlySpan<byte> bytes)
    {
        if (IsCanonical(bytes))
            return SqlValue.From(bytes.ToArray());
        List<(string Key, string? Value)> pairs = [];
        for (uint left = (uint)BinaryFields.ReadInt32(ref bytes); left > 0; left--)
            pairs.Add((Hstore.ReadText(ref bytes) ?? throw Hstore.NullKey(), Hstore.ReadText(ref bytes)));
        return bytes.IsEmpty ? Hstore.From(pairs) : throw InvalidBinary("there are bytes after the hstore");
    }

    // A stored value is always valid and sorted, which is checked without decoding it.
    private static bool IsCanonical(ReadOnlySpan<byte> rest)
    {
        ReadOnlySpan<byte> previous = [];
        for (uint left = (uint)BinaryFields.ReadInt32(ref rest); left > 0; left--)
        {
            ReadOnlySpan<byte> start = rest;
            int keyLength = BinaryFields.ReadInt32(ref rest);
            if (keyLength < 0 || !IsText(BinaryFields.Take(ref rest, keyLength)))
                return false;
            ReadOnlySpan<byte> withLength = start[..^rest.Length];
            int valueLength = BinaryFields.ReadInt32(ref rest);
            if (withLength.SequenceCompareTo(previous) <= 0 || valueLength < -1
                || !IsText(BinaryFields.Take(ref rest, Math.Max(valueLength, 0))))
                return false;
            previous = withLength;
        }

        return rest.IsEmpty;

        static bool IsText(ReadOnlySpan<byte> text) => Utf8.IsValid(text) && !text.Contains((byte)0);
    }

    public override int Compare(SqlValue left, SqlValue right) =>
        left.Bytes.AsSpan().SequenceEqual(right.Bytes) ? 0 : KeyOf(left).AsSpan().SequenceCompareTo(KeyOf(right));

    public override int Hash(SqlValue value) => ByteOrder.Instance.GetHashCode(value.Bytes);

    /// <summary>Orders as PostgreSQL does: by all keys and values joined together, and then by where each of them ends.</summary>
    public byte[] KeyOf(SqlValue value)
    {
        string?[] texts = [.. Hstore.Of(value).Pairs.SelectMany(static pair => (string?[])[pair.Key, pair.Value])];
        ArrayBufferWriter<byte> key = new();
        key.WriteTerminated(Texts.ToUtf8(string.Concat(texts)));
        key.WriteInt32(texts.Length);
        foreach (string? text in texts)
            key.WriteInt32(text is null ? 1 : 2 * Encoding.UTF8.GetByteCount(text));
        return key.WrittenSpan.ToArray();
    }
}
