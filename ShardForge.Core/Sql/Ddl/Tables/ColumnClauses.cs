using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;

namespace ShardForge.Sql.Ddl.Tables;

/// <summary>Rejects a column definition whose clauses contradict each other.</summary>
internal static class ColumnClauses
{
    public static void RequireFreeName(string name, int position)
    {
        if (name is "xmin" or "xmax" or "cmin" or "cmax" or "ctid" or "tableoid")
            throw new SqlException(SqlState.DuplicateColumn, $"column name \"{name}\" conflicts with a system column name", position);
    }

    /// <summary>Checks the clauses. <paramref name="isSerial"/> is true for a serial type, which implies a default and NOT NULL.</summary>
    public static void Check(ColumnDefinition column, bool isSerial, string table)
    {
        RequireFreeName(column.Name, column.Position);
        int defaults = column.Constraints.OfType<DefaultConstraint>().Count() + (isSerial ? 1 : 0);
        int identities = column.Constraints.OfType<IdentityConstraint>().Count();
        int expressions = column.Constraints.OfType<GeneratedConstraint>().Count();
        bool isNullable = column.Constraints.Any(static each => each is NullConstraint { IsNullable: true });
        bool isNotNull = isSerial || identities > 0 || column.Constraints.Any(static each => each is NullConstraint { IsNullable: false });
        string? contradiction = (defaults, identities, expressions) switch
        {
            ( > 1, _, _) => "multiple default values specified",
            (_, > 1, _) => "multiple identity specifications",
            (_, _, > 1) => "multiple generation clauses specified",
            (1, 1, _) => "both default and identity specified",
            (1, _, 1) => "both default and generation expression specified",
            (_, 1, 1) => "both identity and generation expression specified",
            _ => isNullable && isNotNull ? "conflicting NULL/NOT NULL declarations" : null,
        };
        if (contradiction is not null)
            throw new SqlException(SqlState.SyntaxError, $"{contradiction} for column \"{column.Name}\" of table \"{table}\"", column.Position);
    }
}
