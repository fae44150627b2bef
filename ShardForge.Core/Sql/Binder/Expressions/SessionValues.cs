using ShardForge.Sql.Types;

namespace ShardForge.Sql.Binder.Expressions;

/// <summary>A value that depends on the session or the time, such as <c>current_user</c> or <c>current_timestamp</c>.</summary>
internal sealed class ContextValue(SqlType type, int modifier, string name, Func<EvaluationContext, SqlValue> read)
    : BoundExpression(type, modifier)
{
    public string Name { get; } = name;

    /// <summary>Whether the value depends only on the transaction's start time and the time zone.</summary>
    public bool IsTime { get; init; }

    public override SqlValue Evaluate(SqlValue[] row, EvaluationRun run) =>
        TypeModifier.Apply(Type, read(run.Context), Modifier, isExplicit: true);

    protected override bool HasSameData(BoundExpression other) => ((ContextValue)other).Name == Name && other.Modifier == Modifier;
}

/// <summary>The row constructor <c>row(a, b)</c>.</summary>
/// <remarks><paramref name="type"/> is null for an anonymous record, whose fields are called f1, f2 and so on.</remarks>
internal sealed class RowValue(IReadOnlyList<BoundExpression> fields, SqlType? type = null)
    : BoundExpression(type ?? ShapeOf(fields, static i => $"f{i + 1}"))
{
    private readonly SqlType[] _types = [.. fields.Select(static field => field.Type)];
    private readonly string[]? _names = type?.Fields!.Select(static field => field.Name).ToArray();

    /// <summary>
    /// The fields before untyped literals were resolved to text. A cast of the row uses these to give the literals other types.
    /// </summary>
    public IReadOnlyList<BoundExpression>? Written { get; init; }

    /// <summary>The tokens of a row constructor, from one parenthesis to the other.</summary>
    public Range Tokens { get; init; }

    public static RowValue Named(IReadOnlyList<BoundExpression> fields, IReadOnlyList<string> names) =>
        new(fields, ShapeOf(fields, i => names[i]));

    private static SqlType ShapeOf(IReadOnlyList<BoundExpression> fields, Func<int, string> nameOf) =>
        SqlTypes.RecordOf([.. fields.Select((field, i) => new TypeField(nameOf(i), field.Type, field.Modifier))]);

    protected override IReadOnlyList<BoundExpression> Children => fields;

    public override SqlValue Evaluate(SqlValue[] row, EvaluationRun run)
    {
        CheckStack();
        SqlValue[] values = new SqlValue[fields.Count];
        for (int i = 0; i < values.Length; i++)
            values[i] = fields[i].Evaluate(row, run);
        return SqlValue.From(new SqlRecord(_types, values) { Names = _names });
    }

    protected override bool HasSameData(BoundExpression other) => (_names ?? []).SequenceEqual(((RowValue)other)._names ?? []);
}
