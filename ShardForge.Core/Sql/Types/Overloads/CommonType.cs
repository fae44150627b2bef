using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types.Collating;

namespace ShardForge.Sql.Types.Overloads;

/// <summary>
/// Resolves the common type of several values, such as the branches of CASE, the columns of UNION or the elements of an array.
/// </summary>
internal static class CommonType
{
    /// <summary>
    /// Finds the common type. Untyped literals are ignored. The first type wins, unless it casts implicitly to a later type of the same
    /// category.
    /// </summary>
    /// <returns>The common type, or null if there is none.</returns>
    public static SqlType? Find(IReadOnlyList<SqlType> types) =>
        Choose(types, out _) is { } common && types.All(type => CanBecome(type, common)) ? common : null;

    private static SqlType? Choose(IReadOnlyList<SqlType> types, out SqlType? stranger)
    {
        SqlType? common = null;
        stranger = null;
        foreach (SqlType type in types)
        {
            if (type == SqlTypes.Unknown || type == common)
                continue;
            if (common is not null && common.Category != type.Category)
            {
                stranger = type;
                return null;
            }

            bool widens = common is { IsPreferred: false } && CanBecome(common, type) && !CanBecome(type, common);
            if (common is null || widens)
                common = type;
        }

        return CollationDerivation.Of(types, position: 0).ApplyTo(common ?? SqlTypes.Text);
    }

    private static bool CanBecome(SqlType type, SqlType common) =>
        type == SqlTypes.Unknown || type == common || CastTable.CanCast(type, common, CastContext.Implicit);

    /// <summary>
    /// Returns the common type. <paramref name="construct"/>, such as <c>CASE</c> or <c>UNION</c>, is used in the error message.
    /// </summary>
    /// <exception cref="SqlException">42804 if the types are of different categories, or 42846 if one has no implicit cast to the common
    /// type.</exception>
    public static SqlType Require(string construct, IReadOnlyList<SqlType> types, int position)
    {
        SqlType? common = Choose(types, out SqlType? stranger);
        if (common is null)
        {
            SqlType first = types.First(type => type != SqlTypes.Unknown);
            throw new SqlException(SqlState.DatatypeMismatch, $"{construct} types {first} and {stranger} cannot be matched", position);
        }

        SqlType? other = types.FirstOrDefault(type => !CanBecome(type, common));
        return other is null
            ? common
            : throw new SqlException(SqlState.CannotCoerce, $"{construct} could not convert type {other} to {common}", position);
    }
}
