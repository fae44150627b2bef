using ShardForge.Sql.Language;
using ShardForge.Sql.Language.Syntax;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Session;

/// <summary>What can be said of a statement before it runs.</summary>
/// <remarks><paramref name="ParameterTypes"/>: given or found out. <paramref name="Columns"/>: null: it gives no rows.</remarks>
internal sealed record StatementDescription(IReadOnlyList<SqlType> ParameterTypes, IReadOnlyList<ResultColumn>? Columns)
{
    /// <summary>Of a statement that has no plan.</summary>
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

    /// <exception cref="SqlException">The columns are not those that the client was told. Drivers prepare the statement again.</exception>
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
