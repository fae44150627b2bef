using System.Buffers;
using System.Text;
using ShardForge.Sql.Syntax;

namespace ShardForge.Sql.Types.Formats;

/// <summary>
/// The input, output, comparison and hash functions of one type. Values have a text format and PostgreSQL's binary wire format.
/// </summary>
/// <remarks>These methods are never called with NULL. Binary formats are big-endian.</remarks>
internal abstract class TypeFormat
{
    // Simply adding the two halves of a 64-bit number would give many collisions for numbers that pack two values.
    private const int HighHalfFactor = unchecked((int)0x9E37_79B1);

    public abstract SqlValue Parse(string text, EvaluationContext context);

    /// <summary>
    /// Parses text with a type modifier. Only interval overrides this, because its modifier changes the meaning, as in <c>interval '5'
    /// day</c>.
    /// </summary>
    public virtual SqlValue Parse(string text, int modifier, EvaluationContext context) => Parse(text, context);

    public abstract string Format(SqlValue value, EvaluationContext context);

    /// <summary>Writes the text format as UTF-8. The most common types override this to avoid an intermediate string.</summary>
    public virtual void WriteText(SqlValue value, IBufferWriter<byte> output, EvaluationContext context) =>
        Encoding.UTF8.GetBytes(Format(value, context), output);

    public abstract void Write(SqlValue value, IBufferWriter<byte> output);

    public abstract SqlValue Read(ReadOnlySpan<byte> bytes);

    /// <summary>Whether two values, which may be NULL, have the same binary form. 1.0 equals 1.00, but is not identical to it.</summary>
    public bool AreIdentical(SqlValue left, SqlValue right)
    {
        if (left.IsIdentical(right) || left.IsNull || right.IsNull)
            return left.IsIdentical(right);
        ArrayBufferWriter<byte> lefts = new(32), rights = new(32);
        Write(left, lefts);
        Write(right, rights);
        return lefts.WrittenSpan.SequenceEqual(rights.WrittenSpan);
    }

    /// <summary>Whether the type can be compared, and so sorted and grouped.</summary>
    public virtual bool HasOrder => true;

    /// <summary>The character between values of this type in the text of an array.</summary>
    public virtual char Delimiter => ',';

    public virtual int Compare(SqlValue left, SqlValue right) => left.Integer.CompareTo(right.Integer);

    /// <summary>Returns a hash code that is equal for values that <see cref="Compare"/> finds equal.</summary>
    public virtual int Hash(SqlValue value) => unchecked((int)value.Integer + ((int)(value.Integer >> 32) * HighHalfFactor));

    protected static SqlException InvalidText(string typeName, string text) =>
        new(SqlState.InvalidText, $"invalid input syntax for type {typeName}: \"{text}\"");

    protected static void CheckLength(ReadOnlySpan<byte> bytes, int length)
    {
        if (bytes.Length != length)
            throw InvalidBinary($"expected {length} bytes, but got {bytes.Length}");
    }

    protected static SqlException InvalidBinary(string detail) =>
        new(SqlState.InvalidBinary, "incorrect binary data format") { Detail = detail };
}
