using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Catalog.Security;

/// <summary>Resolves <c>search_path</c> to a list of schemas for a given role.</summary>
internal static class SearchPaths
{
    /// <summary>A schema that does not exist, or that the user may not use, is left out.</summary>
    public static string[] Resolve(IReadOnlyList<string> names, Role user, string? temporarySchema, CatalogImage catalog) =>
    [
        .. (names.Contains("pg_temp") ? names : names.Prepend("pg_temp"))
            .Select(name => name == "$user" ? user.Name : name == "pg_temp" ? temporarySchema ?? name : name)
            .Where(name => name is "pg_catalog" or "information_schema"
                || (catalog.HasSchema(name) && (user.IsSuperuser || name == temporarySchema
                || catalog.Security.May(user, NamedObject.Of(catalog.Objects.FindSchema(name)!), Privileges.Usage)))),
    ];

    /// <summary>Quotes a name, and qualifies it if its schema is not on the search path.</summary>
    public static string Qualify(string schema, string name, EvaluationContext evaluation) => evaluation.SearchPath.Contains(schema)
        ? Identifiers.Quote(name) : $"{Identifiers.Quote(schema)}.{Identifiers.Quote(name)}";
}
