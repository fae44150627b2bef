using ShardForge.Sql.Types;

namespace ShardForge.Sql.Rows.Encodings;

/// <summary>Tells which types can be compared and hashed by each other's keys.</summary>
internal static class KeyTypes
{
    /// <summary>
    /// Returns whether equal values of the two types have the same key encoding, and key order agrees with the comparison operator.
    /// </summary>
    public static bool HaveSameKeys(SqlType column, SqlType value) => Collation.HaveSameOrder(column.Collation, value.Collation)
        && (column == value || (IsInteger(column) && IsInteger(value)) || (IsFloat(column) && IsFloat(value))
            || (IsText(column) && IsText(value)));

    public static bool IsInteger(SqlType type) => type == SqlTypes.Int2 || type == SqlTypes.Int4 || type == SqlTypes.Int8;

    public static bool IsFloat(SqlType type) => type == SqlTypes.Float4 || type == SqlTypes.Float8;

    public static bool IsText(SqlType type) => type == SqlTypes.Text || type == SqlTypes.VarChar || type == SqlTypes.Name;
}
