using ShardForge.Sql.Syntax;

namespace ShardForge.Sql.Types.Collating;

/// <summary>The collation that several inputs give to a function or a conditional expression, by PostgreSQL's rules.</summary>
/// <remarks>
/// An explicit collation (a COLLATE clause) wins, and two different ones are an error. Otherwise a collation other than the default wins.
/// Two different ones give <see cref="Collation.Indeterminate"/>, which is an error only if something has to be compared.
/// </remarks>
internal readonly record struct CollationDerivation(Collation? Collation, bool IsExplicit)
{
    /// <exception cref="SqlException">42P21: two explicit collations differ.</exception>
    public static CollationDerivation Of(IEnumerable<SqlType> inputs, int position)
    {
        CollationDerivation found = default;
        foreach (SqlType input in inputs)
        {
            if (input.Collation is not { } next)
                continue;
            if (input.IsCollationExplicit && found.IsExplicit && next != found.Collation)
            {
                throw new SqlException(
                    SqlState.CollationMismatch, $"collation mismatch between explicit collations \"{found.Collation}\" and \"{next}\"",
                        position);
            }

            found = input.IsCollationExplicit ? new(next, IsExplicit: true) : found.IsExplicit ? found
                : new(found.Collation is null || found.Collation == next ? next : Collation.Indeterminate, IsExplicit: false);
        }

        return found;
    }

    /// <summary>Throws unless values of the type can be sorted and grouped.</summary>
    public static SqlType RequireDeterminate(SqlType type, int position) => type.Collation != Collation.Indeterminate ? type
        : throw new SqlException(SqlState.CollationMismatch, "collation mismatch between implicit collations", position)
        {
            Hint = "You can choose the collation by applying the COLLATE clause to one or both expressions.",
        };

    public SqlType ApplyTo(SqlType type) => Collation is null ? type : type.WithCollation(Collation, IsExplicit);
}
