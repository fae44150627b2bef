using System.Buffers;
using System.Text;
using ShardForge.Sql.Language;

namespace ShardForge.Sql.Types.Formats;

/// <summary>How values of one type are read, written and ordered: as text, and in the binary form of PostgreSQL's wire protocol.</summary>
/// <remarks>NULL never gets here. Binary forms are big-endian.</remarks>
internal abstract class TypeFormat
{
    // Numbers that are made of two halves would share few hashes if these were only added.
    private const int HighHalfFactor = unchecked((int)0x9E37_79B1);

    public abstract SqlValue Parse(string text, EvaluationContext context);

    /// <summary>For the one type whose text means something else with another modifier: <c>interval '5' day</c>.</summary>
    public virtual SqlValue Parse(string text, int modifier, EvaluationContext context) => Parse(text, context);

    public abstract string Format(SqlValue value, EvaluationContext context);

    /// <summary>The same in UTF-8. Formats that clients read most write it without a string between.</summary>
    public virtual void WriteText(SqlValue value, IBufferWriter<byte> output, EvaluationContext context) =>
        Encoding.UTF8.GetBytes(Format(value, context), output);

    public abstract void Write(SqlValue value, IBufferWriter<byte> output);

    public abstract SqlValue Read(ReadOnlySpan<byte> bytes);

    /// <summary>Whether the type can be compared, and so sorted and grouped.</summary>
    public virtual bool HasOrder => true;

    public virtual int Compare(SqlValue left, SqlValue right) => left.Integer.CompareTo(right.Integer);

    /// <summary>Equal for values that <see cref="Compare"/> finds equal.</summary>
    public virtual int Hash(SqlValue value) => unchecked((int)value.Integer + ((int)(value.Integer >> 32) * HighHalfFactor));

    protected static SqlException InvalidText(string typeName, string text) =>
        new(SqlState.InvalidText, $"invalid input syntax for type {typeName}: \"{text}\"");

    protected static void CheckLength(ReadOnlySpan<byte> bytes, int length)
    {
        if (bytes.Length != length)
            throw InvalidBinary($"{bytes.Length} bytes where {length} belong");
    }

    protected static SqlException InvalidBinary(string detail) =>
        new(SqlState.InvalidBinary, "incorrect binary data format") { Detail = detail };
}
