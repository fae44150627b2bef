using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Overloads;
using static ShardForge.Sql.Types.Cell;

namespace ShardForge.Sql.PgCatalog.Functions;

/// <summary>The set-returning system information functions, such as <c>pg_get_keywords</c>.</summary>
internal static class ListFunctions
{
    public static void AddTo(FunctionCatalog catalog)
    {
        catalog.AddRows("pg_get_keywords() record", static _ => static (_, _) => Keywords.All.Select(ToRow),
            ("word", SqlTypes.Text), ("catcode", SqlTypes.InternalChar), ("barelabel", SqlTypes.Boolean), ("catdesc", SqlTypes.Text),
            ("baredesc", SqlTypes.Text));
        foreach (SqlType element in (SqlType[])[SqlTypes.Int2, SqlTypes.Int4, SqlTypes.Oid, SqlTypes.Text])
        {
            string[] vectors = element == SqlTypes.Int2 || element == SqlTypes.Oid ? [$"{element.Name}vector"] : [];
            foreach (string list in vectors.Append($"{element.Name}[]"))
            {
                catalog.AddRows($"_pg_expandarray({list}) record",
                    static _ => static (arguments, _) => arguments[0].Array.Elements.Select(static (x, i) => new[] { x, Number(i + 1) }),
                    ("x", element), ("n", SqlTypes.Int4));
            }
        }

        AddView(catalog, "pg_show_all_settings", "pg_settings");
        AddView(catalog, "pg_timezone_names", "pg_timezone_names");
        AddView(catalog, "pg_timezone_abbrevs", "pg_timezone_abbrevs");
        catalog.AddRows("aclexplode(aclitem[]) record",
            static _ => static (arguments, context) => arguments[0].Array.Elements.SelectMany(
            item => Explode(item, ServerFunctions.ServerOf(context).Catalog.Security)),
            ("grantor", SqlTypes.Oid), ("grantee", SqlTypes.Oid), ("privilege_type", SqlTypes.Text), ("is_grantable", SqlTypes.Boolean));
        catalog.AddRows("pg_options_to_table(text[]) record", static _ => static (arguments, _) =>
            arguments[0].Array.Elements.Select(static option =>
        {
            string[] parts = !option.IsNull ? option.Text.Split('=', 2)
                : throw new SqlException(SqlState.NullNotAllowed, "null array element not allowed in this context");
            return new[] { Text(parts[0]), parts.Length > 1 ? Text(parts[1]) : SqlValue.Null };
        }), ("option_name", SqlTypes.Text), ("option_value", SqlTypes.Text));
    }

    /// <summary>Adds the function on which PostgreSQL builds a system view, and which gives the same rows.</summary>
    private static void AddView(FunctionCatalog catalog, string function, string name)
    {
        SystemRelation view = SystemRelation.All.First(each => each.Name == name);
        catalog.AddRows($"{function}() record", _ => (_, context) => view.Rows.Read(ServerFunctions.ServerOf(context))
            .Select(row => view.Columns.Select((_, i) => view.Rows.Get(row, i, context)).ToArray()),
            [.. view.Columns.Select(static column => (column.Name, column.Type))]);
    }

    private static IEnumerable<SqlValue[]> Explode(SqlValue item, SecurityImage security)
    {
        PrivilegeGrant grant = !item.IsNull ? AccessList.Parse(item.Text, security)
            : throw new SqlException(SqlState.NullNotAllowed, "ACL arrays must not contain null values");
        return Enum.GetValues<Privileges>().Where(one => int.IsPow2((int)one) && grant.Privileges.HasFlag(one)).Select(one => new[]
        {
            Number(grant.Grantor), Number(grant.Grantee), Text(one.ToString().ToUpperInvariant()), Flag(grant.Grantable.HasFlag(one)),
        });
    }

    private static SqlValue[] ToRow(Keyword keyword)
    {
        (char code, string description) = keyword.Kind switch
        {
            KeywordKind.Unreserved => ('U', "unreserved"),
            KeywordKind.ColumnName => ('C', "unreserved (cannot be function or type name)"),
            KeywordKind.FunctionName => ('T', "reserved (can be function or type name)"),
            _ => ('R', "reserved"),
        };
        return [Text(keyword.Word), Letter(code), Flag(keyword.IsBareLabel), Text(description),
            Text(keyword.IsBareLabel ? "can be bare label" : "requires AS")];
    }
}
