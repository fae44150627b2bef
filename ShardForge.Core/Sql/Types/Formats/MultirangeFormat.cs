using System.Buffers;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types.Ranges;

namespace ShardForge.Sql.Types.Formats;

/// <summary>The formats of multiranges, such as <c>{[1,3),[5,8)}</c>.</summary>
internal sealed class MultirangeFormat(SqlType range) : TypeFormat
{
    private const string Empty = "empty";

    private readonly Multirange _sets = new(range);

    public override SqlValue Parse(string text, EvaluationContext context)
    {
        if (text.Trim() is not ['{', .. var inner, '}'])
            throw Malformed(text);
        List<SqlRange> members = [];
        for (ReadOnlySpan<char> rest = inner.AsSpan().Trim(); !rest.IsEmpty;)
        {
            Interrupts.Check();
            int length = rest.StartsWith(Empty, StringComparison.OrdinalIgnoreCase) ? Empty.Length : LengthOfRange(rest);
            members.Add(length > 0 ? range.Format.Parse(rest[..length].ToString(), context).Range : throw Malformed(text));
            rest = rest[length..].TrimStart();
            if (!rest.IsEmpty)
                rest = rest is [',', _, ..] ? rest[1..].TrimStart() : throw Malformed(text);
        }

        return _sets.Create(members);
    }

    /// <summary>Returns the length of the range literal at the start of a text, or 0 if there is none.</summary>
    private static int LengthOfRange(ReadOnlySpan<char> text)
    {
        bool isQuoted = false;
        for (int at = 1; text[0] is '[' or '(' && at < text.Length; at++)
        {
            if (text[at] is ']' or ')' && !isQuoted)
                return at + 1;
            isQuoted ^= text[at] == '"';
            at += text[at] == '\\' ? 1 : 0;
        }

        return 0;
    }

    private static SqlException Malformed(string text) => new(SqlState.InvalidText, $"malformed multirange literal: \"{text}\"");

    public override string Format(SqlValue value, EvaluationContext context) =>
        $"{{{string.Join(',', value.Array.Elements.Select(member => range.Format.Format(member, context)))}}}";

    /// <summary><code>count 4 | length 4, bytes, for each range</code></summary>
    public override void Write(SqlValue value, IBufferWriter<byte> output)
    {
        output.WriteInt32(value.Array.Elements.Length);
        foreach (SqlValue member in value.Array.Elements)
            ArrayFormat.WriteWithLength(output, range, member);
    }

    public override SqlValue Read(ReadOnlySpan<byte> bytes)
    {
        List<SqlRange> members = [];
        for (int count = BinaryFields.ReadInt32(ref bytes); count != 0; count--)
            members.Add(ArrayFormat.ReadWithLength(ref bytes, range).Range ?? throw InvalidBinary("a range is NULL"));
        CheckLength(bytes, 0);
        return _sets.Create(members);
    }

    public override int Compare(SqlValue left, SqlValue right) => range.Array.Format.Compare(left, right);

    public override int Hash(SqlValue value) => range.Array.Format.Hash(value);
}
