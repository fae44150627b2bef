using ShardForge.Sql.Planner.Costs;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Formats;

namespace ShardForge.Sql.Session;

/// <summary>The value of a statement's parameter.</summary>
/// <remarks>If <paramref name="Type"/> is <see cref="SqlTypes.Unknown"/>, the type is inferred, and the value is text or NULL.</remarks>
internal readonly record struct StatementParameter(SqlType Type, SqlValue Value)
{
    /// <summary>Whether the value has a known type but is still text, to be parsed with the statement's settings.</summary>
    public bool IsText { get; init; }

    private bool IsBinary { get; init; }

    /// <summary>
    /// Creates a parameter in binary format. It is decoded later, with the plan's catalog, because a user-defined type may have changed
    /// since the statement was prepared. The value holds the number of the encoding beside the bytes.
    /// </summary>
    public static StatementParameter OfBytes(SqlType type, ReadOnlySpan<byte> bytes, ClientEncoding? encoding) =>
        new(type, new SqlValue(encoding?.Id ?? 0, bytes.ToArray())) { IsBinary = true };

    public static StatementValues ToValues(StatementParameter[] given, EvaluationContext context) =>
        new(given.Length, (index, type) => given[index].ConvertTo(type, context), context);

    /// <summary>Converts the values to the parameter types of a plan.</summary>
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

    /// <summary>Whether parsing a value of one of these types may read the clock, as <c>'now'</c> does.</summary>
    public static bool MayReadClock(IReadOnlyList<SqlType> types) => !types.All(
        static type => type.Format is BooleanFormat or IntegerFormat or FloatFormat or NumericFormat or TextFormat or UuidFormat);

    /// <summary>Returns the value as text for a log, or null for NULL. Invalid binary data is shown in hexadecimal.</summary>
    public string? Show(EvaluationContext context) => Value.IsNull ? null
        : IsText || (Type == SqlTypes.Unknown && !IsBinary) ? Value.Text
        : TryFormat(context) ?? SqlTypes.Bytea.Format.Format(Value, context);

    private string? TryFormat(EvaluationContext context)
    {
        try
        {
            return Type.Format.Format(ConvertTo(Type, context), context);
        }
        catch (SqlException)
        {
            return IsBinary ? null : "?";
        }
    }

    public SqlValue ConvertTo(SqlType type, EvaluationContext context) =>
        IsBinary ? ClientValues.Read(ClientEncoding.Find(Value.Integer), type, Value.Bytes, context)
        : (Type != SqlTypes.Unknown && !IsText) || Value.IsNull ? Value
        : type.Format.Parse(Value.Text, type.ModifierOr(TypeModifier.None), context);
}
