using ShardForge.Sql.Syntax;

namespace ShardForge.Sql.Catalog.Security;

/// <summary>The errors of missing privileges and roles.</summary>
internal static class AccessErrors
{
    public static SqlException Denied(string message, string? detail = null) =>
        new(SqlState.InsufficientPrivilege, message) { Detail = detail };

    public static SqlException MissingRole(string name) => new(SqlState.UndefinedObject, $"role \"{name}\" does not exist");
}
