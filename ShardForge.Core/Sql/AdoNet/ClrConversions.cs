using System.Globalization;
using System.Text.Json;

namespace ShardForge.Sql;

/// <summary>
/// Converts a column value from its default .NET type to the type that the caller asks for, such as another numeric type.
/// </summary>
internal static class ClrConversions
{
    /// <exception cref="InvalidCastException">The value cannot be converted to that type.</exception>
    /// <exception cref="OverflowException">The number is out of the type's range.</exception>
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
            (ReadOnlyMemory<float> numbers, _) when type == typeof(float[]) => numbers.ToArray(),
            (Array { Rank: 1 } array, { IsSZArray: true }) => ConvertAll(array, type),
            (string text, _) when type == typeof(char) && text.Length == 1 => text[0],
            (float number, _) when type == typeof(decimal) => ToDecimal(number, "G7"),
            (double number, _) when type == typeof(decimal) => ToDecimal(number, "G15"),
            (short or int or long or uint or ulong or float or double or decimal, _) when IsNumber(type) =>
                System.Convert.ChangeType(value, type, CultureInfo.InvariantCulture),
            _ => throw new InvalidCastException($"A value of type {value.GetType().Name} cannot be read as {type.Name}."),
        };
    }

    // An array is read as int?[] only if it contains a NULL, so a caller that always asks for int?[] needs this conversion.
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

    // The framework's conversion is exact, so 0.1 would become 0.1000000000000000055511151231.
    private static decimal ToDecimal(double number, string digits) => double.IsFinite(number)
        ? decimal.Parse(number.ToString(digits, CultureInfo.InvariantCulture), NumberStyles.Float, CultureInfo.InvariantCulture)
        : throw new OverflowException("A float that is not finite cannot be read as Decimal.");

    private static bool IsNumber(Type type) => Type.GetTypeCode(type) is >= TypeCode.SByte and <= TypeCode.Decimal;
}
