using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Planner;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Session;

/// <summary>The parameter types and result columns of a statement, as known before it runs.</summary>
/// <remarks>
/// <paramref name="ParameterTypes"/> are declared or inferred. <paramref name="Columns"/> is null if no rows are returned.
/// </remarks>
internal sealed record StatementDescription(IReadOnlyList<SqlType> ParameterTypes, IReadOnlyList<ResultColumn>? Columns)
{
    /// <summary>Describes a utility statement, which has no plan.</summary>
    public static StatementDescription OfUnplanned(Statement statement, IReadOnlyList<SqlType> parameterTypes) => new(
        parameterTypes,
        statement switch
        {
            Explain => [TextColumn("QUERY PLAN")],
            ShowVariable { Name: { } name } => [TextColumn(SessionSettings.ProperName(name))],
            ShowVariable => [TextColumn("name"), TextColumn("setting"), TextColumn("description")],
            _ => null,
        });

    private static ResultColumn TextColumn(string name) => new(name, SqlTypes.Text, TypeModifier.None);

    /// <exception cref="SqlException">The columns differ from those described to the client. Drivers then prepare the statement
    /// again.</exception>
    public void RequireSame(IReadOnlyList<ResultColumn> columns)
    {
        if (Matches(columns))
            return;
        throw new SqlException(SqlState.FeatureNotSupported, "cached plan must not change result type")
        {
            Routine = "RevalidateCachedQuery",
        };
    }

    private bool Matches(IReadOnlyList<ResultColumn> columns)
    {
        if (Columns is null || Columns.Count != columns.Count)
            return Columns is null && columns.Count == 0;
        for (int i = 0; i < columns.Count; i++)
        {
            if (columns[i].Type != Columns[i].Type || columns[i].Name != Columns[i].Name)
                return false;
        }

        return true;
    }
}
