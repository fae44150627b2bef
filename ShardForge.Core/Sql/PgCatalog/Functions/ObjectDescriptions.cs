using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Formats;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.PgCatalog.Functions;

/// <summary>Implements <c>pg_describe_object</c>, which names an object by its catalog and oid, as <c>pg_depend</c> has them.</summary>
internal sealed class ObjectDescriptions(ServerView server, EvaluationContext context)
{
    public static void AddTo(FunctionCatalog catalog) => ServerFunctions.Add(catalog, "pg_describe_object(oid, oid, int4) text",
        static (arguments, server, context) => arguments[0].Integer == 0 && arguments[1].Integer == 0 ? SqlValue.Null
            : Cell.Text(new ObjectDescriptions(server, context).Describe(
                SystemRelation.All.FirstOrDefault(each => each.Oid == arguments[0].Integer), arguments[1].Integer, arguments[2].Integer)));

    /// <returns>The description, or null if there is no such object.</returns>
    private string? Describe(SystemRelation? catalog, long oid, long column) => catalog?.Name switch
    {
        "pg_class" => DescribeRelation(oid, column),
        "pg_type" => Named("type", NamedKind.Type, oid),
        "pg_proc" => Named("function", NamedKind.Procedure, oid),
        "pg_collation" => Named("collation", NamedKind.Collation, oid),
        "pg_namespace" => Listed(catalog, oid, static row => $"schema {row("nspname").Text}"),
        "pg_authid" => server.Catalog.Security.Find((uint)oid) is { } role ? $"role {role.Name}" : null,
        "pg_extension" => Listed(catalog, oid, static row => $"extension {row("extname").Text}"),
        "pg_event_trigger" => Listed(catalog, oid, static row => $"event trigger {row("evtname").Text}"),
        "pg_language" => Listed(catalog, oid, static row => $"language {row("lanname").Text}"),
        "pg_attrdef" => Listed(catalog, oid, row => $"default value for {DescribeRelation(row("adrelid").Integer, row("adnum").Integer)}"),
        "pg_constraint" => Listed(catalog, oid, row => row("conrelid").Integer == 0 ? $"constraint {row("conname").Text}"
            : $"constraint {row("conname").Text} on {DescribeRelation(row("conrelid").Integer)}"),
        "pg_rewrite" => Listed(catalog, oid, row => $"rule {row("rulename").Text} on {DescribeRelation(row("ev_class").Integer)}"),
        "pg_trigger" => Listed(catalog, oid, row => $"trigger {row("tgname").Text} on {DescribeRelation(row("tgrelid").Integer)}"),
        "pg_policy" => Listed(catalog, oid, row => $"policy {row("polname").Text} on {DescribeRelation(row("polrelid").Integer)}"),
        _ => throw SqlException.NotSupported($"pg_describe_object for {catalog?.Name ?? "this catalog"}"),
    };

    private string? Named(string word, NamedKind kind, long oid) =>
        server.Names.Write(kind, (uint)oid, context) is { } name ? $"{word} {name}" : null;

    private string? DescribeRelation(long oid, long column = 0)
    {
        if (!server.Objects.TryGetRelation((uint)oid, out RelationEntry? relation))
            return null;
        string word = relation.Kind == 'c' ? "composite type" : NamedObject.WordOf(NamedObject.Of(relation).Kind);
        string? whole = Named(word, NamedKind.Relation, oid);
        return column == 0 ? whole
            : relation.Columns.FirstOrDefault(each => each.Number == column) is { } found ? $"column {found.Name} of {whole}" : null;
    }

    /// <summary>Finds an object's row in its catalog, and describes it by its cells.</summary>
    private string? Listed(SystemRelation catalog, long oid, Func<Func<string, SqlValue>, string> describe)
    {
        (SystemRows rows, int key) = (catalog.Rows, catalog.IndexOf("oid"));
        return rows.Read(server).FirstOrDefault(row => rows.Get(row, key, context).Integer == oid) is { } found
            ? describe(name => rows.Get(found, catalog.IndexOf(name), context)) : null;
    }
}
