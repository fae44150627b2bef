using System.Buffers;
using ShardForge.Sql.Syntax;

namespace ShardForge.Sql.Types.Formats;

/// <summary>The formats of point, such as <c>(1.5,2)</c>. A value is a zero-based array of its two coordinates.</summary>
internal sealed class PointFormat : UnorderedFormat
{
    private static TypeFormat Coordinates => SqlTypes.Float8.Format;

    public static SqlValue Create(double x, double y) => Cell.Vector(SqlTypes.Float8, [SqlValue.From(x), SqlValue.From(y)]);

    public static (double X, double Y) Of(SqlValue point) => (point.Array.Elements[0].Float, point.Array.Elements[1].Float);

    public override SqlValue Parse(string text, EvaluationContext context)
    {
        string trimmed = text.Trim();
        try
        {
            return (trimmed is ['(', .. var inner, ')'] ? inner : trimmed).Split(',', 3) is [var x, var y]
                ? Create(Coordinates.Parse(x, context).Float, Coordinates.Parse(y, context).Float) : throw InvalidText("point", text);
        }
        catch (SqlException error) when (error.SqlState == SqlState.InvalidText)
        {
            throw InvalidText("point", text);
        }
    }

    public override string Format(SqlValue value, EvaluationContext context) =>
        $"({Coordinates.Format(value.Array.Elements[0], context)},{Coordinates.Format(value.Array.Elements[1], context)})";

    public override void Write(SqlValue value, IBufferWriter<byte> output)
    {
        foreach (SqlValue coordinate in value.Array.Elements)
            Coordinates.Write(coordinate, output);
    }

    public override SqlValue Read(ReadOnlySpan<byte> bytes)
    {
        CheckLength(bytes, 2 * sizeof(double));
        return Create(Coordinates.Read(bytes[..sizeof(double)]).Float, Coordinates.Read(bytes[sizeof(double)..]).Float);
    }
}
