using System.Buffers;
using System.Text;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types.Formats;
using ShardForge.Sql.Types.Unicode;

namespace ShardForge.Sql.Types.Ltrees;

/// <summary>The three types of the extension ltree. Their binary format is a version byte followed by the text.</summary>
internal abstract class LabelFormat : TypeFormat
{
    private const byte Version = 1;

    public override string Format(SqlValue value, EvaluationContext context) => value.Reference!.ToString()!;

    public override void Write(SqlValue value, IBufferWriter<byte> output) =>
        output.Write([Version, .. Texts.ToUtf8(Format(value, EvaluationContext.Default))]);

    public override SqlValue Read(ReadOnlySpan<byte> bytes) => bytes is [Version, ..]
        ? Parse(TextFormat.ReadText(bytes[1..]), EvaluationContext.Default) : throw InvalidBinary("unsupported ltree version number");
}

/// <summary>
/// The formats of <c>ltree</c>. A value is its text, such as <c>top.science.astronomy</c>, and is ordered label by label.
/// </summary>
internal sealed class LabelPathFormat : LabelFormat, IKeyedFormat
{
    public const int LabelsMax = 65_535;

    private const int LabelLengthMax = 1_000;

    public override SqlValue Parse(string text, EvaluationContext context)
    {
        CheckCount(text);
        for (int at = 0; text.Length > 0; at++)
        {
            ReadLabel(text, ref at, "ltree");
            if (at == text.Length)
                break;
            if (text[at] != '.')
                throw SyntaxError("ltree", at);
        }

        return SqlValue.From(text);
    }

    public static string CheckCount(string path) => path.AsSpan().Count('.') < LabelsMax ? path
        : throw new SqlException(SqlState.LimitExceeded, $"number of ltree labels exceeds the maximum allowed ({LabelsMax})");

    public static string ReadLabel(string text, ref int at, string type)
    {
        int start = at, length = 0;
        for (; at < text.Length && Rune.TryGetRuneAt(text, at, out Rune next)
            && (next.Value is '_' or '-' || Characters.IsLetterOrDigit(next.Value)); length++)
            at += next.Utf16SequenceLength;
        Interrupts.Spend(16L + length);
        return length == 0 ? throw SyntaxError(type, at)
            : length > LabelLengthMax ? throw new SqlException(SqlState.NameTooLong, "label string is too long") : text[start..at];
    }

    public static SqlException SyntaxError(string type, int at) => new(SqlState.SyntaxError, $"{type} syntax error at character {at + 1}");

    public override int Compare(SqlValue left, SqlValue right) => Texts.Compare(ForOrder(left), ForOrder(right));

    public override int Hash(SqlValue value) => value.Text.GetHashCode(StringComparison.Ordinal);

    /// <summary>
    /// The keys of a path and of its descendants are a range: from its key up to that key followed by an exclamation mark.
    /// </summary>
    public byte[] KeyOf(SqlValue value) => Texts.ToUtf8(ForOrder(value));

    // A space sorts before every character of a label, unlike a dot, which comes after the hyphen.
    private static string ForOrder(SqlValue path) => path.Text.Replace('.', ' ');
}
