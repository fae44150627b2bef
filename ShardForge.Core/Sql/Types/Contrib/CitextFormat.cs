using System.Buffers;
using System.Text;
using ShardForge.Sql.Types.Formats;
using ShardForge.Sql.Types.Unicode;

namespace ShardForge.Sql.Types.Contrib;

/// <summary>The formats of citext, which keeps its case but is compared in lower case.</summary>
/// <remarks>It is no <see cref="TextFormat"/>, because sorting and keys take the characters of such a value for its order.</remarks>
internal sealed class CitextFormat : TypeFormat, IKeyedFormat
{
    public override SqlValue Parse(string text, EvaluationContext context) => SqlValue.From(text);

    public override string Format(SqlValue value, EvaluationContext context) => value.Text;

    public override void Write(SqlValue value, IBufferWriter<byte> output) => Encoding.UTF8.GetBytes(value.Text, output);

    public override SqlValue Read(ReadOnlySpan<byte> bytes) => SqlValue.From(TextFormat.ReadText(bytes));

    public override int Compare(SqlValue left, SqlValue right)
    {
        (string first, string second) = (left.Text, right.Text);
        int common = Math.Min(first.Length, second.Length);
        for (int i = 0; i < common; i++)
        {
            if (!char.IsAscii(first[i]) || !char.IsAscii(second[i]))
                return Texts.Compare(Characters.ToLower(first), Characters.ToLower(second));
            if (Characters.ToLower(first[i]) - Characters.ToLower(second[i]) is not 0 and int order)
                return order;
        }

        return first.Length - second.Length;
    }

    public override int Hash(SqlValue value) => Characters.ToLower(value.Text).GetHashCode(StringComparison.Ordinal);

    public byte[] KeyOf(SqlValue value) => Texts.ToUtf8(Characters.ToLower(value.Text));
}
