using System.Globalization;
using System.Text.Json;

namespace ShardForge.Sql;

/// <summary>What a caller may ask for instead of the type that a value has: other numbers, other types of time.</summary>
internal static class ClrConversions
{
    /// <exception cref="InvalidCastException">There is no such conversion.</exception>
    /// <exception cref="OverflowException">The number does not fit.</exception>
    public static object Convert(object value, Type type)
    {
        if (type.IsEnum)
            return value is string name ? Enum.Parse(type, name, ignoreCase: true) : Enum.ToObject(type, value);
        return (value, type) switch
        {
            (DateOnly date, _) when type == typeof(DateTime) => date.ToDateTime(TimeOnly.MinValue),
            (DateTime time, _) when type == typeof(DateTimeOffset) && time.Kind == DateTimeKind.Utc => new DateTimeOffset(time),
            (DateTime time, _) when type == typeof(DateOnly) => DateOnly.FromDateTime(time),
            (TimeOnly time, _) when type == typeof(TimeSpan) => time.ToTimeSpan(),
            (string text, _) when type == typeof(JsonDocument) => JsonDocument.Parse(text),
            (string text, _) when type == typeof(JsonElement) => JsonElement.Parse(text),
            (Array { Rank: 1 } array, { IsSZArray: true }) => ConvertAll(array, type),
            (string text, _) when type == typeof(char) && text.Length == 1 => text[0],
            (short or int or long or uint or float or double or decimal, _) when IsNumber(type) =>
                System.Convert.ChangeType(value, type, CultureInfo.InvariantCulture),
            _ => throw new InvalidCastException($"A value of type {value.GetType().Name} cannot be read as {type.Name}."),
        };
    }

    // An array has nullable elements only where one is NULL, so who expects NULLs asks for another type.
    private static Array ConvertAll(Array values, Type arrayType)
    {
        Type element = arrayType.GetElementType()!, plain = Nullable.GetUnderlyingType(element) ?? element;
        Array converted = Array.CreateInstanceFromArrayType(arrayType, values.Length);
        for (int i = 0; i < values.Length; i++)
        {
            if (values.GetValue(i) is { } value)
                converted.SetValue(plain.IsInstanceOfType(value) ? value : Convert(value, plain), i);
            else if (element.IsValueType && plain == element)
                throw new InvalidCastException($"An array with a NULL cannot be read as {arrayType.Name}.");
        }

        return converted;
    }

    private static bool IsNumber(Type type) => Type.GetTypeCode(type) is >= TypeCode.SByte and <= TypeCode.Decimal;
}
