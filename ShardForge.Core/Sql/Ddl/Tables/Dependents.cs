using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Ddl.Tables;

/// <summary>Builds PostgreSQL's error for an object that cannot be dropped because other objects depend on it.</summary>
internal static class Dependents
{
    public static SqlException StillNeeded(string what, IEnumerable<string> dependents) =>
        new(SqlState.DependentObjectsStillExist, $"cannot drop {what} because other objects depend on it")
        {
            Detail = string.Join('\n', dependents),
            Hint = "Use DROP ... CASCADE to drop the dependent objects too.",
        };

    public static SqlException TypeInUse(string where, string user, string column) =>
        new(SqlState.FeatureNotSupported, $"cannot alter type of a column used {where}")
        { Detail = $"{user} depends on column \"{column}\"" };

    /// <summary>Returns the dependent objects in the lines of that error's detail.</summary>
    public static string[] NamesIn(IEnumerable<string> lines) =>
        [.. lines.Select(static line => line[..line.LastIndexOf(" depends on ", StringComparison.Ordinal)])];

    /// <summary>Sends the notice of CASCADE. As in PostgreSQL, it lists at most a hundred objects.</summary>
    public static void NoteCascade(DdlContext context, IReadOnlyList<string> dropped)
    {
        const int ListedMax = 100;
        string list = string.Join('\n', dropped.Take(ListedMax).Select(static each => $"drop cascades to {each}"))
            + (dropped.Count > ListedMax ? $"\nand {dropped.Count - ListedMax} other objects" : "");
        if (dropped.Count == 1)
            context.Notice(list);
        else if (dropped.Count > 1)
            context.Notice($"drop cascades to {dropped.Count} other objects", detail: list);
    }

    public static string Describe(Reference reference, EvaluationContext evaluation) =>
        $"constraint {reference.Key.Name} on table {SearchPaths.Qualify(reference.Table.Schema, reference.Table.Name, evaluation)}";
}
