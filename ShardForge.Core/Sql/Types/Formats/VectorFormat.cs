using System.Buffers;
using System.Globalization;

namespace ShardForge.Sql.Types.Formats;

/// <summary>int2vector and oidvector, in which the catalog keeps lists of columns and types: arrays that count from 0 and are written
/// <c>1 2 3</c>.</summary>
internal sealed class VectorFormat(string typeName, SqlType element) : TypeFormat
{
    private readonly string _typeName = typeName;
    private readonly SqlType _element = element;
    private readonly ArrayFormat _array = new(element);

    /// <summary>Counted from 0, unlike an array.</summary>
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

    public override int Compare(SqlValue left, SqlValue right) => _array.Compare(left, right);

    public override int Hash(SqlValue value) => _array.Hash(value);
}
