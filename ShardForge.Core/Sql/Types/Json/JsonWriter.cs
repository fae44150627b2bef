using System.Text;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types.Formats;
using ShardForge.Sql.Types.Hstores;
using ShardForge.Sql.Types.Times;

namespace ShardForge.Sql.Types.Json;

/// <summary>
/// Converts SQL values to JSON. Numbers and booleans stay as they are, arrays become arrays, records become objects, and everything else
/// becomes a string.
/// </summary>
internal static class JsonWriter
{
    /// <summary>
    /// Converts a value to JSON text. With <paramref name="breaksLines"/>, each top-level element or member starts a new line.
    /// </summary>
    public static string ToJson(SqlType type, SqlValue value, EvaluationContext context, bool breaksLines = false)
    {
        StringBuilder text = new();
        if (!breaksLines || value.IsNull)
            Write(text, type, value, context);
        else if (type.IsRow)
            WriteRecord(text, value.Record, context, ",\n ");
        else
            WriteArray(text, type.Element!, value.Array, context, ",\n ");
        return text.ToString();
    }

    public static void Write(StringBuilder text, SqlType type, SqlValue value, EvaluationContext context)
    {
        StackGuard.Check();
        Texts.CheckGrowth(text);
        if (value.IsNull)
            text.Append("null");
        else if (type.Element is { } element)
            WriteArray(text, element, value.Array, context);
        else if (type.IsRow)
            WriteRecord(text, value.Record, context);
        else if (type == SqlTypes.Boolean)
            text.Append(value.Boolean ? "true" : "false");
        else if (type == SqlTypes.Json || type == SqlTypes.Jsonb)
            text.Append(type.Format.Format(value, context));
        else if (type.Format is HstoreFormat)
            text.Append(HstoreFunctions.ToJson(value));
        else if (type is { Category: TypeCategory.Numeric, Format: not (OidFormat or MoneyFormat) }
            && type.Format.Format(value, context) is var number && char.IsAsciiDigit(number[^1]))
            text.Append(number);
        else
            JsonString.WriteQuoted(text, FormatText(type, value, context));
    }

    /// <summary>Formats a value for a JSON string. Timestamps use ISO 8601, with a T and with minutes in the offset.</summary>
    private static string FormatText(SqlType type, SqlValue value, EvaluationContext context)
    {
        bool isMoment = type == SqlTypes.Date || type == SqlTypes.Timestamp || type == SqlTypes.TimestampTz;
        string text = type.Format.Format(value,
            !isMoment || context.DateStyle == DateStyle.Iso ? context : new EvaluationContext { TimeZone = context.TimeZone });
        if (type != SqlTypes.Timestamp && type != SqlTypes.TimestampTz)
            return text;
        text = text.Replace(' ', 'T').Replace("TBC", " BC", StringComparison.Ordinal);
        int sign = text.LastIndexOfAny(['+', '-']);
        return type == SqlTypes.TimestampTz && sign > 10 && text.Length - sign == 3 ? text + ":00" : text;
    }

    private static void WriteArray(StringBuilder text, SqlType element, SqlArray array, EvaluationContext context, string separator = ",")
    {
        int next = 0;
        WriteLevel(text, element, array, 0, ref next, context, separator);
    }

    private static void WriteLevel(StringBuilder text, SqlType element, SqlArray array, int dimension, ref int next,
        EvaluationContext context, string separator = ",")
    {
        text.Append('[');
        int count = array.Lengths.Length == 0 ? 0 : array.Lengths[dimension];
        for (int i = 0; i < count; i++)
        {
            if (i > 0)
                text.Append(separator);
            if (dimension + 1 < array.Lengths.Length)
                WriteLevel(text, element, array, dimension + 1, ref next, context);
            else
                Write(text, element, array.Elements[next++], context);
        }

        text.Append(']');
    }

    /// <summary>Writes a record as an object. Unnamed fields are called <c>f1</c>, <c>f2</c> and so on.</summary>
    private static void WriteRecord(StringBuilder text, SqlRecord record, EvaluationContext context, string separator = ",")
    {
        text.Append('{');
        for (int i = 0; i < record.Values.Length; i++)
        {
            text.Append(i > 0 ? separator : "");
            JsonString.WriteQuoted(text, record.Names is { } names ? names[i] : $"f{i + 1}");
            text.Append(':');
            Write(text, record.Types[i], record.Values[i], context);
        }

        text.Append('}');
    }

    public static string BuildArray(IReadOnlyList<SqlType> types, ReadOnlySpan<SqlValue> values, EvaluationContext context)
    {
        StringBuilder text = new("[");
        for (int i = 0; i < values.Length; i++)
        {
            text.Append(i > 0 ? ", " : "");
            Write(text, types[i], values[i], context);
        }

        return text.Append(']').ToString();
    }

    /// <summary>Builds an object from alternating keys and values.</summary>
    public static string BuildObject(IReadOnlyList<SqlType> types, ReadOnlySpan<SqlValue> values, EvaluationContext context)
    {
        if (values.Length % 2 != 0)
        {
            throw new SqlException(SqlState.InvalidParameterValue, "argument list must have even number of elements")
            {
                Hint = "The arguments of json_build_object() must consist of alternating keys and values.",
            };
        }

        StringBuilder text = new("{");
        for (int i = 0; i < values.Length; i += 2)
        {
            text.Append(i > 0 ? ", " : "");
            WriteMember(text, types[i], values[i], types[i + 1], values[i + 1], context);
        }

        return text.Append('}').ToString();
    }

    public static void WriteMember(StringBuilder text, SqlType keyType, SqlValue key, SqlType type, SqlValue value,
        EvaluationContext context)
    {
        WriteKey(text, keyType, key, context);
        Write(text.Append(" : "), type, value, context);
    }

    public static void WriteKey(StringBuilder text, SqlType keyType, SqlValue key, EvaluationContext context)
    {
        if (key.IsNull)
            throw new SqlException(SqlState.InvalidParameterValue, "null value not allowed for object key");
        if (keyType.IsArray || keyType.IsRow || keyType == SqlTypes.Json || keyType == SqlTypes.Jsonb)
            throw new SqlException(SqlState.InvalidParameterValue, "key value must be scalar, not array, composite, or json");
        JsonString.WriteQuoted(text, keyType == SqlTypes.Boolean ? key.Boolean ? "true" : "false" : FormatText(keyType, key, context));
    }
}
