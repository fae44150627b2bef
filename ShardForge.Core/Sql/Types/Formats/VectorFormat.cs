using System.Buffers;
using System.Globalization;

namespace ShardForge.Sql.Types.Formats;

/// <summary>
/// The formats of int2vector and oidvector, the catalog's lists of columns and types. They are zero-based arrays that are written as <c>1 2
/// 3</c>.
/// </summary>
internal sealed class VectorFormat(string typeName, SqlType element) : TypeFormat
{
    private readonly string _typeName = typeName;
    private readonly SqlType _element = element;
    private readonly ArrayFormat _array = new(element);

    /// <summary>Creates a vector. Its lower bound is 0, unlike that of an ordinary array.</summary>
    public static SqlArray Create(SqlType element, params SqlValue[] elements) => new(element, [elements.Length], [0], elements);

    public override SqlValue Parse(string text, EvaluationContext context)
    {
        string[] words = text.Split((char[])[' ', '\t', '\n', '\r'], StringSplitOptions.RemoveEmptyEntries);
        return Array.TrueForAll(words, static word => long.TryParse(word, CultureInfo.InvariantCulture, out _))
            ? SqlValue.From(Create(_element, [.. words.Select(word => _element.Format.Parse(word, context))]))
            : throw InvalidText(_typeName, text);
    }

    public override string Format(SqlValue value, EvaluationContext context) =>
        string.Join(' ', value.Array.Elements.Select(each => _element.Format.Format(each, context)));

    public override void Write(SqlValue value, IBufferWriter<byte> output) => _array.Write(value, output);

    public override SqlValue Read(ReadOnlySpan<byte> bytes) => _array.Read(bytes);

    public override int Compare(SqlValue left, SqlValue right) => _array.Compare(Rebase(left), Rebase(right));

    public override int Hash(SqlValue value) => _array.Hash(Rebase(value));

    // A vector that was cast from an array has that array's lower bound, which comparisons ignore.
    private SqlValue Rebase(SqlValue value) =>
        value.Array.LowerBounds is [0] ? value : SqlValue.From(Create(_element, value.Array.Elements));
}
