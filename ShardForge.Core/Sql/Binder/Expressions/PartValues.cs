using System.Globalization;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Json;

namespace ShardForge.Sql.Binder.Expressions;

/// <summary>The bounds of an array slice in one dimension. A null bound means the array's own bound.</summary>
internal sealed record ArrayBounds(BoundExpression? Lower, BoundExpression? Upper);

/// <summary>An array slice, as in <c>a[2:3]</c>. The result's lower bounds are 1.</summary>
internal sealed class ArraySliceValue(BoundExpression array, IReadOnlyList<ArrayBounds> bounds)
    : BoundExpression(array.DeclaredType.Underlying)
{
    public IReadOnlyList<ArrayBounds> Bounds { get; } = bounds;

    protected override IReadOnlyList<BoundExpression> Children { get; } =
        [array, .. bounds.SelectMany(static each => new[] { each.Lower, each.Upper }).OfType<BoundExpression>()];

    public override SqlValue Evaluate(SqlValue[] row, EvaluationRun run)
    {
        SqlValue value = Operands[0].Evaluate(row, run);
        if (value.IsNull)
            return value;
        SqlArray whole = value.Array;
        int dimensions = whole.Lengths.Length;
        int[] firsts = new int[dimensions];
        int[] lengths = [.. whole.Lengths];
        for (int i = 0; i < Bounds.Count; i++)
        {
            SqlValue lower = Bounds[i].Lower?.Evaluate(row, run) ?? SqlValue.From((long)int.MinValue);
            SqlValue upper = Bounds[i].Upper?.Evaluate(row, run) ?? SqlValue.From((long)int.MaxValue);
            if (lower.IsNull || upper.IsNull)
                return SqlValue.Null;
            if (i >= dimensions)
                return SqlValue.From(SqlArray.Empty(whole.ElementType));
            long first = Math.Max(lower.Integer - whole.LowerBounds[i], 0);
            long end = Math.Min(upper.Integer - whole.LowerBounds[i] + 1, whole.Lengths[i]);
            if (first >= end)
                return SqlValue.From(SqlArray.Empty(whole.ElementType));
            (firsts[i], lengths[i]) = ((int)first, (int)(end - first));
        }

        return dimensions == 0 ? value : SqlValue.From(Cut(whole, firsts, lengths));
    }

    private static SqlArray Cut(SqlArray whole, int[] firsts, int[] lengths)
    {
        SqlValue[] elements = new SqlValue[lengths.Aggregate(1, static (product, length) => product * length)];
        int[] place = new int[lengths.Length];
        for (int i = 0; i < elements.Length; i++)
        {
            int at = 0;
            for (int dimension = 0; dimension < place.Length; dimension++)
                at = (at * whole.Lengths[dimension]) + firsts[dimension] + place[dimension];
            elements[i] = whole.Elements[at];
            for (int dimension = place.Length - 1; dimension >= 0 && ++place[dimension] == lengths[dimension]; dimension--)
                place[dimension] = 0;
        }

        return new SqlArray(whole.ElementType, lengths, [.. lengths.Select(static _ => 1)], elements);
    }

    protected override bool HasSameData(BoundExpression other) => ((ArraySliceValue)other).Bounds.Zip(Bounds).All(static pair =>
        pair.First.Lower is null == pair.Second.Lower is null && pair.First.Upper is null == pair.Second.Upper is null);
}

/// <summary>Subscripting of jsonb, as in <c>json['a'][1]</c>. The result is NULL if the path does not exist.</summary>
internal sealed class JsonElementValue(BoundExpression json, IReadOnlyList<BoundExpression> keys) : BoundExpression(SqlTypes.Jsonb)
{
    protected override IReadOnlyList<BoundExpression> Children { get; } = [json, .. keys];

    public override SqlValue Evaluate(SqlValue[] row, EvaluationRun run)
    {
        SqlValue value = Operands[0].Evaluate(row, run);
        JsonValue? current = value.IsNull ? null : value.Json;
        for (int i = 1; i < Operands.Count && current is not null; i++)
        {
            SqlValue key = Operands[i].Evaluate(row, run);
            string? text = key.IsNull ? null
                : Operands[i].Type == SqlTypes.Text ? key.Text : key.Integer.ToString(CultureInfo.InvariantCulture);
            current = text is null ? null : current.Step(text);
        }

        return current is null ? SqlValue.Null : SqlValue.From(current);
    }
}
