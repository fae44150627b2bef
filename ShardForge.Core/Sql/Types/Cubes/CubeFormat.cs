using System.Buffers;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types.Formats;

namespace ShardForge.Sql.Types.Cubes;

/// <summary>The formats of cube, such as <c>(1, 2),(3, 4)</c>. <paramref name="check"/> is applied to each value that is read.</summary>
internal sealed class CubeFormat(Func<Cube, Cube> check) : TypeFormat
{
    private const int PointFlag = int.MinValue;

    private static TypeFormat Numbers => SqlTypes.Float8.Format;

    public override SqlValue Parse(string text, EvaluationContext context)
    {
        string trimmed = text.Trim();
        string[] parts = (trimmed is ['[', .. var inner, ']'] ? inner : trimmed).Split(['(', ')'], 6, StringSplitOptions.TrimEntries);
        string brackets = string.Concat(trimmed.Where(static each => each is '(' or ')').Take(5));
        (string first, string second) = (brackets, parts) switch
        {
            ("", [{ Length: > 0 } only]) when trimmed[0] != '[' => (only, only),
            ("()", ["", var only, ""]) when trimmed[0] != '[' => (only, only),
            ("()()", ["", var one, ",", var other, ""]) => (one, other),
            _ => throw Invalid(),
        };
        Cube cube = new(ParseCorner(first, context), ParseCorner(second, context));
        return cube.First.Length == cube.Second.Length && cube.Dimensions <= Cube.DimensionsMax ? check(cube).ToValue() : throw Invalid();
    }

    private static double[] ParseCorner(string text, EvaluationContext context) => text.Length == 0 ? []
        : Array.ConvertAll(text.Split(',', Cube.DimensionsMax + 1), number => Numbers.Parse(number, context).Float);

    private static SqlException Invalid() => new(SqlState.InvalidText, "invalid input syntax for cube");

    public override string Format(SqlValue value, EvaluationContext context)
    {
        Cube cube = Cube.Of(value);
        return cube.IsPoint ? Write(cube.First) : $"{Write(cube.First)},{Write(cube.Second)}";

        string Write(double[] corner) => $"({string.Join(", ", corner.Select(each => Numbers.Format(SqlValue.From(each), context)))})";
    }

    /// <summary><code>dimensions 4, with the highest bit set for a point | 8 for each coordinate of its one or two corners</code></summary>
    public override void Write(SqlValue value, IBufferWriter<byte> output)
    {
        Cube cube = Cube.Of(value);
        output.WriteInt32(cube.Dimensions | (cube.IsPoint ? PointFlag : 0));
        foreach (double coordinate in cube.First.Concat(cube.IsPoint ? [] : cube.Second))
            Numbers.Write(SqlValue.From(coordinate), output);
    }

    public override SqlValue Read(ReadOnlySpan<byte> bytes)
    {
        int head = BinaryFields.ReadInt32(ref bytes), dimensions = head & ~PointFlag;
        double[] all = new double[dimensions <= Cube.DimensionsMax ? dimensions * (head < 0 ? 1 : 2) : throw InvalidBinary("too large")];
        CheckLength(bytes, all.Length * sizeof(double));
        for (int i = 0; i < all.Length; i++)
            all[i] = Numbers.Read(bytes.Slice(i * sizeof(double), sizeof(double))).Float;
        return check(new Cube(all[..dimensions], all[^dimensions..])).ToValue();
    }

    public override int Compare(SqlValue left, SqlValue right) => Cube.Of(left).CompareTo(Cube.Of(right));

    public override int Hash(SqlValue value)
    {
        Cube cube = Cube.Of(value);
        return Enumerable.Range(0, cube.Dimensions).Aggregate(0, (hash, i) => HashCode.Combine(hash, cube.Low(i), cube.High(i)));
    }
}
