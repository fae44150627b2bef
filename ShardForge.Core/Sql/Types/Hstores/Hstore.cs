using System.Buffers;
using System.Text;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types.Formats;

namespace ShardForge.Sql.Types.Hstores;

/// <summary>An <c>hstore</c> value, read in place. Its bytes are the wire format, in memory and in a row.</summary>
/// <remarks><code>
/// hstore   count 4 | pairs, ordered by the length of their keys and then by their bytes
/// pair     length 4 | key (UTF-8) | length 4, or -1 for NULL | value (UTF-8)
/// </code></remarks>
internal readonly struct Hstore(byte[] bytes)
{
    private static readonly Comparer<string> s_order = Comparer<string>.Create(static (left, right) =>
        Encoding.UTF8.GetByteCount(left) - Encoding.UTF8.GetByteCount(right) is not 0 and int order ? order : Texts.Compare(left, right));

    /// <summary>The keys with their values. Each read decodes them.</summary>
    public (string Key, string? Value)[] Pairs
    {
        get
        {
            ReadOnlySpan<byte> rest = bytes;
            (string Key, string? Value)[] pairs = new (string, string?)[BinaryFields.ReadInt32(ref rest)];
            Interrupts.Spend(rest.Length);
            for (int i = 0; i < pairs.Length; i++)
                pairs[i] = (ReadText(ref rest)!, ReadText(ref rest));
            return pairs;
        }
    }

    public static Hstore Of(SqlValue value) => new(value.Bytes);

    /// <summary>Creates a value. Of pairs with the same key, the first one is kept.</summary>
    public static SqlValue From(IEnumerable<(string Key, string? Value)> pairs)
    {
        (string Key, string? Value)[] distinct = [.. pairs.DistinctBy(static pair => pair.Key, StringComparer.Ordinal)];
        ArrayBufferWriter<byte> output = new();
        output.WriteInt32(distinct.Length);
        foreach ((string key, string? value) in distinct.OrderBy(static pair => pair.Key, s_order))
        {
            Texts.CheckSize((long)output.WrittenCount + key.Length + (value?.Length ?? 0));
            Interrupts.Check();
            WriteText(output, key);
            WriteText(output, value);
        }

        return SqlValue.From(output.WrittenSpan.ToArray());
    }

    public bool TryGet(string key, out string? value)
    {
        ReadOnlySpan<byte> rest = bytes.AsSpan(sizeof(int)), wanted = Texts.ToUtf8(key);
        Interrupts.Spend(rest.Length / 8);
        while (!rest.IsEmpty)
        {
            if (BinaryFields.Take(ref rest, BinaryFields.ReadInt32(ref rest)).SequenceEqual(wanted))
            {
                value = ReadText(ref rest);
                return true;
            }

            BinaryFields.Take(ref rest, Math.Max(BinaryFields.ReadInt32(ref rest), 0));
        }

        value = null;
        return false;
    }

    public static string? ReadText(ref ReadOnlySpan<byte> rest) =>
        BinaryFields.ReadInt32(ref rest) is >= 0 and int length ? TextFormat.ReadText(BinaryFields.Take(ref rest, length)) : null;

    public static SqlException NullKey() => new(SqlState.NullNotAllowed, "null value not allowed for hstore key");

    private static void WriteText(ArrayBufferWriter<byte> output, string? text)
    {
        output.WriteInt32(text is null ? -1 : Encoding.UTF8.GetByteCount(text));
        Encoding.UTF8.GetBytes(text.AsSpan(), output);
    }
}
