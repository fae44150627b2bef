using ShardForge.Sql.Types;
using static ShardForge.Sql.Types.Cell;

namespace ShardForge.Sql.PgCatalog.Relations;

/// <summary>Describes a type's name, length and precision in the SQL standard's terms, for <c>information_schema</c>.</summary>
internal static class TypeFacts
{
    private const int ModifierHeader = 4;
    private const int BytesPerCharacter = 4;
    private const int TextBytesMax = 1 << 30;
    private const int FullPrecision = 6;

    public static SqlValue NameOf(SqlType type) =>
        Text(type.IsArray ? "ARRAY" : type.IsUserDefined ? "USER-DEFINED" : type.NameIn(EvaluationContext.Default));

    public static SqlValue LengthOf(SqlType type, int modifier) =>
        (type == SqlTypes.VarChar || type == SqlTypes.Char) && modifier >= 0 ? Number(modifier - ModifierHeader)
        : (type == SqlTypes.Bit || type == SqlTypes.VarBit) && modifier >= 0 ? Number(modifier) : SqlValue.Null;

    public static SqlValue BytesOf(SqlType type, int modifier)
    {
        if (type.IsString && LengthOf(type, modifier) is { IsNull: false } length)
            return Number(length.Integer * BytesPerCharacter);
        return type == SqlTypes.Text || type == SqlTypes.VarChar || type == SqlTypes.Char ? Number(TextBytesMax) : SqlValue.Null;
    }

    public static SqlValue PrecisionOf(SqlType type, int modifier)
    {
        if (IsWhole(type))
            return Number(type.Length * 8);
        if (type == SqlTypes.Float4)
            return Number(24);
        if (type == SqlTypes.Float8)
            return Number(53);
        return type == SqlTypes.Numeric && modifier >= 0 ? Number((modifier - ModifierHeader) >> 16) : SqlValue.Null;
    }

    public static SqlValue RadixOf(SqlType type) => IsWhole(type) || type == SqlTypes.Float4 || type == SqlTypes.Float8 ? Number(2)
        : type == SqlTypes.Numeric ? Number(10) : SqlValue.Null;

    public static SqlValue ScaleOf(SqlType type, int modifier)
    {
        if (IsWhole(type))
            return Number(0);
        return type == SqlTypes.Numeric && modifier >= 0 ? Number((modifier - ModifierHeader) & 0xFFFF) : SqlValue.Null;
    }

    /// <summary>Returns the fields of an interval type, such as <c>DAY TO SECOND(2)</c>.</summary>
    public static SqlValue IntervalFieldsOf(SqlType type, int modifier) =>
        Text(type == SqlTypes.Interval && TypeModifier.Format(type, modifier).Split(' ', 2) is [_, var fields] ? fields.ToUpperInvariant()
            : null);

    /// <summary>Returns the number of fractional digits of the seconds.</summary>
    public static SqlValue TimePrecisionOf(SqlType type, int modifier)
    {
        if (type == SqlTypes.Date)
            return Number(0);
        if (type == SqlTypes.Interval)
            return Number(modifier < 0 || (modifier & 0xFFFF) == 0xFFFF ? FullPrecision : modifier & 0xFFFF);
        return type.Category == TypeCategory.DateTime ? Number(modifier < 0 ? FullPrecision : modifier) : SqlValue.Null;
    }

    private static bool IsWhole(SqlType type) => type == SqlTypes.Int2 || type == SqlTypes.Int4 || type == SqlTypes.Int8;
}
