using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Collating;
using ShardForge.Sql.Types.Cubes;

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

    /// <summary>Returns whether equal values of a type are known to be identical. 1.0 and 1.00 are not.</summary>
    public static bool HasOneForm(SqlType type) => StackGuard.Descend(type.Base) switch
    {
        var whole when (whole.Element ?? whole.RangeElement ?? whole.MemberRange) is { } part => HasOneForm(part),
        { IsRow: true, Fields: var fields } => fields?.All(static field => HasOneForm(field.Type)) == true,
        { Format: CollatedFormat format } collated => format.KeepsEquality && HasOneForm(collated.WithCollation(null)),
        { Category: TypeCategory.Enum } => true,

        // A key is the same for equal values, so one from which the value can be read back shows that they have one form.
        var plain => !KeyEncoding.IsLossy(plain) && plain.Format is not CubeFormat && !plain.IsPseudo,
    };

    public static bool IsInteger(SqlType type) => type == SqlTypes.Int2 || type == SqlTypes.Int4 || type == SqlTypes.Int8;

    public static bool IsFloat(SqlType type) => type == SqlTypes.Float4 || type == SqlTypes.Float8;

    public static bool IsText(SqlType type) => type == SqlTypes.Text || type == SqlTypes.VarChar || type == SqlTypes.Name;
}
