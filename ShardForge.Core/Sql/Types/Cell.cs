using System.Globalization;
using ShardForge.Sql.Types.Formats;

namespace ShardForge.Sql.Types;

/// <summary>Creates SQL values of the types that system relations use.</summary>
internal static class Cell
{
    public static SqlValue Number(long value) => SqlValue.From(value);

    public static SqlValue Flag(bool value) => SqlValue.From(value);

    public static SqlValue Text(string? value) => value is null ? SqlValue.Null : SqlValue.From(value);

    /// <summary>Returns a value of the SQL standard's <c>yes_or_no</c> domain.</summary>
    public static SqlValue Word(bool value) => SqlValue.From(value ? "YES" : "NO");

    public static SqlValue Digits(long? value) => Text(value?.ToString(CultureInfo.InvariantCulture));

    public static SqlValue Letter(char value) => SqlValue.From(value.ToString());

    public static SqlValue Array(SqlType element, IEnumerable<SqlValue> values) => SqlValue.From(SqlArray.Of(element, [.. values]));

    public static SqlValue Vector(SqlType element, IEnumerable<SqlValue> values) =>
        SqlValue.From(VectorFormat.Create(element, [.. values]));
}
