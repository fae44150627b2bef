using System.Buffers;
using ShardForge.Sql.Types.JsonPaths;

namespace ShardForge.Sql.Types.Formats;

/// <summary>The formats of jsonpath. The binary format is a version byte followed by the text.</summary>
internal sealed class JsonPathFormat : UnorderedFormat
{
    private const byte Version = 1;

    public override SqlValue Parse(string text, EvaluationContext context) => SqlValue.From(PathParser.Parse(text));

    public override string Format(SqlValue value, EvaluationContext context) => value.JsonPath.ToString();

    public override void Write(SqlValue value, IBufferWriter<byte> output)
    {
        output.Write([Version]);
        output.Write(Texts.ToUtf8(value.JsonPath.ToString()));
    }

    public override SqlValue Read(ReadOnlySpan<byte> bytes) => bytes.Length > 0 && bytes[0] == Version
        ? SqlValue.From(PathParser.Parse(TextFormat.ReadText(bytes[1..])))
        : throw InvalidBinary("unsupported jsonpath version number");
}
