using ShardForge.Sql.Language;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Formats;

namespace ShardForge.Sql.Session;

/// <summary>A value that comes with a statement.</summary>
/// <remarks><paramref name="Type"/>: <see cref="SqlTypes.Unknown"/>: the statement says it; the value is text then, or NULL.</remarks>
internal readonly record struct StatementParameter(SqlType Type, SqlValue Value)
{
    /// <summary>The type is known, and the value is its text still, which is read with the settings of the statement.</summary>
    public bool IsText { get; init; }

    private bool IsBinary { get; init; }

    /// <summary>A user-defined type may have changed since the statement was prepared, so its value is read with the plan's
    /// catalog.</summary>
    public static StatementParameter OfBytes(SqlType type, ReadOnlySpan<byte> bytes) =>
        new(type, SqlValue.From(bytes.ToArray())) { IsBinary = true };

    /// <summary>The values in the types that a plan has found for them.</summary>
    public static SqlValue[] ConvertAll(StatementParameter[] given, SqlType[] types, EvaluationContext context)
    {
        SqlValue[] values = types.Length == 0 ? [] : new SqlValue[types.Length];
        ConvertAll(given, types, context, values);
        return values;
    }

    public static void ConvertAll(StatementParameter[] given, SqlType[] types, EvaluationContext context, SqlValue[] values)
    {
        if (values.Length > given.Length)
            throw new SqlException(SqlState.UndefinedParameter, $"there is no parameter ${given.Length + 1}");
        for (int i = 0; i < values.Length; i++)
            values[i] = given[i].ConvertTo(types[i], context);
    }

    /// <summary>Whether the text of a value of one of these types may be 'now' or its like.</summary>
    public static bool MayReadClock(IReadOnlyList<SqlType> types) => !types.All(
        static type => type.Format is BooleanFormat or IntegerFormat or FloatFormat or NumericFormat or TextFormat or UuidFormat);

    public SqlValue ConvertTo(SqlType type, EvaluationContext context) =>
        IsBinary ? type.Format.Read(Value.Bytes)
        : (Type != SqlTypes.Unknown && !IsText) || Value.IsNull ? Value : type.Format.Parse(Value.Text, context);
}
