using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.PgCatalog.Relations;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Formats;
using ShardForge.Sql.Types.Overloads;
using static ShardForge.Sql.PgCatalog.Functions.ServerFunctions;
using static ShardForge.Sql.Types.Cell;

namespace ShardForge.Sql.PgCatalog.Functions;

/// <summary>
/// The functions that map between oids and names, such as <c>format_type</c>, and that test visibility on the search path.
/// </summary>
internal static class NameFunctions
{
    public static void AddTo(FunctionCatalog catalog)
    {
        catalog.AddNullable("format_type(oid, int4) text", static (arguments, context) => arguments[0].IsNull
            ? SqlValue.Null
            : Text(arguments[1].IsNull ? FormatType(OidOf(arguments[0]), TypeModifier.None, context)
                : FormatColumnType(OidOf(arguments[0]), (int)arguments[1].Integer, context)), Volatility.Stable);
        Add(catalog, "oidvectortypes(oidvector) text", static (arguments, _, context) =>
            Text(string.Join(", ", arguments[0].Array.Elements.Select(type => FormatType(OidOf(type), TypeModifier.None, context)))));
        Add(catalog, "pg_get_userbyid(oid) name", static (arguments, server, _) =>
            Text(server.Catalog.Security.Find(OidOf(arguments[0]))?.Name ?? $"unknown (OID={arguments[0].Integer})"));
        catalog.Add("pg_encoding_to_char(int4) name", static (arguments, _) => Text(arguments[0].Integer switch
        {
            0 => "SQL_ASCII",
            ServerRelations.Utf8 => "UTF8",
            var id => ClientEncoding.Find(id)?.Name ?? "",
        }), Volatility.Stable);
        catalog.Add("pg_char_to_encoding(name) int4", static (arguments, _) => Number(
            arguments[0].Text.Replace("-", "", StringComparison.Ordinal).Equals("utf8", StringComparison.OrdinalIgnoreCase)
                ? ServerRelations.Utf8 : ClientEncoding.Find(arguments[0].Text)?.Id ?? -1),
            Volatility.Stable);
        AddVisibility(catalog);
        TextSearchRelations.AddTo(catalog);
        AddSearch(catalog);
    }

    private static string FormatType(uint oid, int modifier, EvaluationContext context) =>
        oid == 0 ? "-" : SqlTypes.TryGet(oid, out SqlType? type)
            ? modifier < 0 ? type.NameIn(context) : TypeModifier.Format(type, modifier)
            : context.Server?.Catalog.Types.Find(oid) is { } defined ? TypeModifier.FormatDefined(defined, modifier, context) : "???";

    // In a definition, "character" and "bit" mean a length of 1, so a column without a length needs the type's other name.
    private static string FormatColumnType(uint oid, int modifier, EvaluationContext context) => FormatType(oid, modifier, context) switch
    {
        "character" => "bpchar",
        "character[]" => "bpchar[]",
        "bit" => "\"bit\"",
        "bit[]" => "\"bit\"[]",
        var name => name,
    };

    private static void AddVisibility(FunctionCatalog catalog)
    {
        Add(catalog, "pg_table_is_visible(oid) bool", static (arguments, server, context) =>
            server.Objects.TryGetRelation(OidOf(arguments[0]), out RelationEntry? relation)
                ? Flag(server.Objects.IsVisible(relation, context)) : SqlValue.Null);
        Add(catalog, "pg_type_is_visible(oid) bool",
            static (arguments, server, context) => server.Catalog.Types.Find(OidOf(arguments[0])) is { } type
            ? Flag(server.Catalog.Types.Find(new ObjectName(0, null, type.Name), context.SearchPath) == type)
            : SqlValue.Null);
        Add(catalog, "pg_function_is_visible(oid) bool", static (arguments, server, context) =>
            server.Catalog.Defined.Routines.TryGetValue(OidOf(arguments[0]), out Routine? routine)
                ? Flag(context.SearchPath.Contains(routine.Schema))
            : BuiltInFunction.Find(OidOf(arguments[0])) is null ? SqlValue.Null : Flag(true));
        foreach (string kind in (
            string[])["operator", "opclass", "opfamily", "conversion", "statistics_obj",
            "ts_parser", "ts_template"])
            AddConstant(catalog, $"pg_{kind}_is_visible(oid) bool", Flag(true));
    }

    /// <summary>
    /// Adds <c>to_regclass</c> and its relatives, which work like <c>'users'::regclass</c> but return NULL for a missing object.
    /// </summary>
    private static void AddSearch(FunctionCatalog catalog)
    {
        (string Type, NamedKind Kind)[] kinds =
        [
            ("regclass", NamedKind.Relation), ("regtype", NamedKind.Type), ("regnamespace", NamedKind.Schema), ("regrole", NamedKind.Role),
            ("regproc", NamedKind.Function), ("regprocedure", NamedKind.Procedure), ("regcollation", NamedKind.Collation),
        ];
        foreach ((string type, NamedKind kind) in kinds)
        {
            Add(catalog, $"to_{type}(text) {type}", (arguments, server, context) =>
            {
                try
                {
                    return server.Names.Find(kind, arguments[0].Text, context) is { } oid ? Number(oid) : SqlValue.Null;
                }
                catch (SqlException error) when (error.SqlState == SqlState.InvalidName)
                {
                    return SqlValue.Null;
                }
            });
        }
    }

    /// <summary>Resolves a relation name that was passed to a function.</summary>
    /// <exception cref="SqlException">42P01: the relation does not exist.</exception>
    public static RelationEntry GetRelation(string name, ServerView server, EvaluationContext context) =>
        server.Objects.TryGetRelation(server.Names.Get(NamedKind.Relation, name, context), out RelationEntry? relation)
            ? relation : throw new SqlException(SqlState.UndefinedTable, $"relation \"{name}\" does not exist");
}
