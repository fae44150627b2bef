using System.Buffers;
using System.Buffers.Binary;
using System.Text;
using ShardForge.Sql.Syntax;

namespace ShardForge.Sql.Types.Formats;

/// <summary>The formats of the geometric types other than point. A value is an array of numbers.</summary>
/// <remarks><code>
/// box   right, top, left, bottom     lseg     x1, y1, x2, y2     line    a, b, c of ax + by + c = 0
/// path  1 if closed, x1, y1, ...     polygon  x1, y1, ...        circle  x, y, radius
/// </code></remarks>
internal sealed class ShapeFormat(string name) : UnorderedFormat
{
    public override char Delimiter => name == "box" ? ';' : ',';

    private static TypeFormat Numbers => SqlTypes.Float8.Format;

    // The number of values before the coordinates.
    private int FlagCount => name == "path" ? 1 : 0;

    private int? FixedCount => name switch { "box" or "lseg" => 4, "line" or "circle" => 3, _ => null };

    public static double[] Of(SqlValue shape) => Array.ConvertAll(shape.Array.Elements, static each => each.Float);

    public static SqlValue Create(IEnumerable<double> numbers) => Cell.Vector(SqlTypes.Float8, numbers.Select(SqlValue.From));

    public static SqlValue CreateBox(double[] corners)
    {
        int right = FloatFormat.Compare(corners[0], corners[2]) < 0 ? 2 : 0, top = FloatFormat.Compare(corners[1], corners[3]) < 0 ? 3 : 1;
        return Create([corners[right], corners[top], corners[2 - right], corners[4 - top]]);
    }

    public override SqlValue Parse(string text, EvaluationContext context)
    {
        List<double> numbers = [];
        string outline = Outline(text, numbers, context);
        if ((name, outline) is ("line", "{p,n}") or ("circle", "<p,n>" or "(p,n)" or "p,n"))
            return TryCreate([.. numbers]) ?? throw InvalidText(name, text);
        bool isOpen = outline is ['[', .., ']'] && name is "lseg" or "line" or "path";
        string[] points = (isOpen || outline is ['(', .., ')'] ? outline[1..^1] : outline).Split(',');
        if (Array.Exists(points, static each => each != "p"))
            throw InvalidText(name, text);
        return name == "line" && points.Length == 2 ? throw SqlException.NotSupported("A line through two points")
            : TryCreate([.. Enumerable.Repeat(isOpen ? 0.0 : 1.0, FlagCount), .. numbers]) ?? throw InvalidText(name, text);
    }

    public override string Format(SqlValue value, EvaluationContext context)
    {
        string[] numbers = Array.ConvertAll(value.Array.Elements, each => Numbers.Format(each, context));
        string points = Texts.Join(",", numbers.Skip(FlagCount).Chunk(2).Select(static pair => pair is [var x, var y] ? $"({x},{y})"
            : pair[0]));
        return name switch
        {
            "box" => points,
            "line" => $"{{{string.Join(',', numbers)}}}",
            "circle" => $"<{points}>",
            _ => name == "lseg" || (name == "path" && numbers[0] == "0") ? $"[{points}]" : $"({points})",
        };
    }

    public override void Write(SqlValue value, IBufferWriter<byte> output)
    {
        SqlValue[] numbers = value.Array.Elements;
        if (FlagCount > 0)
            output.Write([(byte)numbers[0].Float]);
        if (FixedCount is null)
            output.WriteInt32(numbers.Length / 2);
        foreach (SqlValue number in numbers.AsSpan(FlagCount))
            Numbers.Write(number, output);
    }

    public override SqlValue Read(ReadOnlySpan<byte> bytes)
    {
        int header = FixedCount is null ? FlagCount + sizeof(int) : 0;
        long count = FixedCount ?? (bytes.Length < header ? 0 : 2L * BinaryPrimitives.ReadInt32BigEndian(bytes[FlagCount..]));
        if (count <= 0 || header + (count * sizeof(double)) != bytes.Length)
            throw Invalid();
        List<double> numbers = [.. Enumerable.Repeat(bytes[0] == 0 ? 0.0 : 1.0, FlagCount)];
        for (int at = header; at < bytes.Length; at += sizeof(double))
            numbers.Add(BinaryPrimitives.ReadDoubleBigEndian(bytes[at..]));
        return TryCreate([.. numbers]) ?? throw Invalid();

        SqlException Invalid() => new(SqlState.InvalidBinary, $"invalid external \"{name}\" value");
    }

    private SqlValue? TryCreate(double[] numbers) => (name, numbers) switch
    {
        _ when numbers.Length != (FixedCount ?? numbers.Length) => null,
        ("circle", [_, _, < 0]) or ("line", [>= -1e-6 and <= 1e-6, >= -1e-6 and <= 1e-6, _]) => null,
        ("box", _) => CreateBox(numbers),
        _ => Create(numbers),
    };

    /// <summary>Collects the numbers, and returns the punctuation with p for a point and n for another number, as in [p,p].</summary>
    private static string Outline(string text, List<double> numbers, EvaluationContext context)
    {
        StringBuilder outline = new();
        foreach (Range part in text.AsSpan().SplitAny("()[]{}<>,"))
        {
            Interrupts.Spend(16);
            if (!text.AsSpan(part).IsWhiteSpace())
            {
                numbers.Add(Numbers.Parse(text[part], context).Float);
                outline.Append('n');
            }

            if (part.End.Value < text.Length)
                outline.Append(text[part.End]);
        }

        return outline.ToString().Replace("(n,n)", "p", StringComparison.Ordinal).Replace("n,n", "p", StringComparison.Ordinal);
    }
}
