using System.Buffers;
using ShardForge.Sql.Types.Contrib;
using ShardForge.Sql.Types.Formats;
using ShardForge.Sql.Types.Unicode;

namespace ShardForge.Sql.Types.Collating;

/// <summary>The formats of a string type under an ICU collation. Only order and equality differ from <paramref name="plain"/>.</summary>
/// <remarks>
/// A deterministic collation breaks ties by the bytes, so only identical texts are equal. Its key is ICU's sort key followed by the text.
/// The key of a nondeterministic one is the sort key alone. As in PostgreSQL, citext always breaks ties.
/// </remarks>
internal sealed class CollatedFormat(Collation collation, TypeFormat plain) : TypeFormat, IKeyedFormat
{
    private readonly bool _breaksTies = collation.IsDeterministic || plain is CitextFormat;

    private IcuCollator Collator => field ??= collation.Refusal is { } refusal ? throw refusal() : IcuCollator.Of(collation.Locale);

    /// <summary>Whether values are equal exactly if they are without the collation.</summary>
    public bool KeepsEquality => _breaksTies && collation.Refusal is null;

    public override SqlValue Parse(string text, EvaluationContext context) => plain.Parse(text, context);

    public override string Format(SqlValue value, EvaluationContext context) => value.Text;

    public override void Write(SqlValue value, IBufferWriter<byte> output) => plain.Write(value, output);

    public override SqlValue Read(ReadOnlySpan<byte> bytes) => plain.Read(bytes);

    public override int Compare(SqlValue left, SqlValue right)
    {
        (string first, string second) = (TextOf(left), TextOf(right));
        if (first == second && collation.Refusal is null)
            return 0;
        return Collator.Compare(first, second) is var order && order == 0 && _breaksTies ? Texts.Compare(first, second) : order;
    }

    public override int Hash(SqlValue value)
    {
        if (KeepsEquality)
            return plain.Hash(value);
        return ByteOrder.Instance.GetHashCode(Collator.KeyOf(TextOf(value)));
    }

    public byte[] KeyOf(SqlValue value) =>
        TextOf(value) is var text && _breaksTies ? [.. Collator.KeyOf(text), .. Texts.ToUtf8(text)] : Collator.KeyOf(text);

    /// <summary>Returns a key that needs no ICU. It serves only equality, and only if <see cref="KeepsEquality"/>.</summary>
    public byte[] PortableKeyOf(SqlValue value) => Texts.ToUtf8(TextOf(value));

    private string TextOf(SqlValue value) =>
        plain is PaddedTextFormat ? value.Text.TrimEnd(' ') : plain is CitextFormat ? Characters.ToLower(value.Text) : value.Text;
}
