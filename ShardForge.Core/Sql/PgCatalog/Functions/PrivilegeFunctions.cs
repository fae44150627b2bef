using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Security;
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

/// <summary><c>has_table_privilege</c> and the related functions, each for a role name, a role oid, or the current user.</summary>
internal static class PrivilegeFunctions
{
    private const string GrantOption = " with grant option";

    public static void AddTo(FunctionCatalog catalog)
    {
        foreach (string role in (string[])["", "name, ", "oid, "])
        {
            foreach (string thing in (string[])["text", "oid"])
            {
                foreach (string kind in (string[])["table", "any_column", "sequence", "schema", "database", "function", "type"])
                    AddCheck(catalog, kind, role, thing, column: "");
                AddCheck(catalog, "column", role, thing, "text, ");
                AddCheck(catalog, "column", role, thing, "int2, ");
                foreach (string kind in (string[])["language", "tablespace", "server", "foreign_data_wrapper"])
                    AddFixedCheck(catalog, kind, role, thing);
            }

            foreach (string other in (string[])["name", "oid"])
            {
                bool isOid = other == "oid";
                catalog.Add($"pg_has_role({role}{other}, text) bool", (arguments, context) =>
                {
                    ServerView server = ServerOf(context);
                    return Flag(HasRole(RoleOf(arguments, role, server), GetRole(arguments[^2], isOid, server), arguments[^1].Text,
                        server.Catalog.Security));
                }, Volatility.Stable);
            }
        }
    }

    // A policy calls this for each row.
    private static bool HasRole(Role role, Role group, string modes, SecurityImage security)
    {
        bool has = false;
        foreach (Range part in modes.AsSpan().Split(','))
        {
            ReadOnlySpan<char> mode = modes.AsSpan(part).Trim();
            has |= mode.Equals("member", StringComparison.OrdinalIgnoreCase) ? security.IsMember(role, group)
                : mode.Equals("usage", StringComparison.OrdinalIgnoreCase) ? security.HasPrivilegesOf(role, group.Oid)
                : mode.Equals("set", StringComparison.OrdinalIgnoreCase) ? security.CanSetRole(role, group)
                : mode.ToString().ToLowerInvariant().Split(' ') is ["usage" or "member" or "set", "with", "admin" or "grant", "option"]
                    ? security.IsAdminOf(role, group)
                : throw new SqlException(SqlState.InvalidParameterValue, $"unrecognized privilege type: \"{mode}\"");
        }

        return has;
    }

    private static void AddCheck(FunctionCatalog catalog, string kind, string role, string thing, string column) =>
        Add(catalog, $"has_{kind}_privilege({role}{thing}, {column}text) bool", (arguments, server, context) =>
        {
            Role asked = RoleOf(arguments, role, server);
            if (Find(kind, arguments[role.Length == 0 ? 0 : 1], thing == "oid", server, context) is not { } item)
                return SqlValue.Null;
            int[] columns = column switch
            {
                "text, " => [item.Relation!.GetColumn(arguments[^2].Text).Id],
                "int2, " => [.. item.Relation!.Columns.Where(each => each.Number == arguments[^2].Integer).Select(static each => each.Id)],
                _ => [0, .. kind == "any_column" ? item.Relation!.Columns.Select(static each => each.Id) : []],
            };
            Privileges valid = AccessList.AllOf(kind is "table" or "any_column" or "column" ? ObjectKind.Table : item.Kind);
            return columns.Length == 0 ? SqlValue.Null
                : Flag(columns.Any(id =>
                    arguments[^1].Text.Split(',').Any(name => Has(server.Catalog.Security.HeldBy(asked, item, id), name.Trim(), valid))));
        });

    /// <summary>Adds the check for objects that take no grants. Languages are public, and the rest is for superusers.</summary>
    private static void AddFixedCheck(FunctionCatalog catalog, string kind, string role, string thing) =>
        Add(catalog, $"has_{kind}_privilege({role}{thing}, text) bool", (arguments, server, _) =>
        {
            Role asked = RoleOf(arguments, role, server);
            SqlValue item = arguments[^2];
            (uint Oid, string Name)[] known = kind switch
            {
                "language" => [.. TypeRelations.Languages],
                "tablespace" => [(ServerRelations.DefaultTablespace, "pg_default"), (ServerRelations.GlobalTablespace, "pg_global")],
                _ => [],
            };
            bool exists = System.Array.Exists(known, each => thing == "oid" ? each.Oid == OidOf(item) : each.Name == item.Text);
            if (!exists && thing != "oid")
            {
                throw new SqlException(SqlState.UndefinedObject,
                    $"{(kind == "foreign_data_wrapper" ? "foreign-data wrapper" : kind)} \"{item.Text}\" does not exist");
            }

            Privileges valid = kind == "tablespace" ? Privileges.Create : Privileges.Usage;
            Privileges all = asked.IsSuperuser ? valid : Privileges.None;
            bool has = arguments[^1].Text.Split(',').Any(name => Has((kind == "language" ? valid : all, all), name.Trim(), valid));
            return exists ? Flag(has) : SqlValue.Null;
        });

    private static bool Has((Privileges Privileges, Privileges Grantable) held, string name, Privileges valid)
    {
        bool isOption = name.EndsWith(GrantOption, StringComparison.OrdinalIgnoreCase);
        Privileges wanted = PrivilegeText.Parse(isOption ? name[..^GrantOption.Length] : name, SqlState.InvalidParameterValue);
        return valid.HasFlag(wanted) ? (isOption ? held.Grantable : held.Privileges).HasFlag(wanted)
            : throw new SqlException(SqlState.InvalidParameterValue, $"unrecognized privilege type: \"{name}\"");
    }

    private static Role RoleOf(ReadOnlySpan<SqlValue> arguments, string role, ServerView server) =>
        role.Length == 0 ? server.User : GetRole(arguments[0], role == "oid, ", server);

    private static Role GetRole(SqlValue value, bool isOid, ServerView server) =>
        isOid ? server.Catalog.Security.Find(OidOf(value)) ?? new Role(OidOf(value), "")
        : value.Text == "public" ? new Role(Role.Public, "") : server.GetRole(value.Text);

    /// <returns>The object, or null for an unknown oid.</returns>
    private static NamedObject? Find(string kind, SqlValue value, bool isOid, ServerView server, EvaluationContext context)
    {
        return kind switch
        {
            "database" => DatabaseRelations.Find(server, value, isOid) is { } found ? NamedObject.Database(found.Id, found.Name) : null,
            "function" => new NamedObject(ObjectKind.Function, Get(NamedKind.Procedure), null, ""),
            "type" => new NamedObject(ObjectKind.Type, Get(NamedKind.Type) & ~UserTypes.ArrayBit, null, ""),
            "schema" => server.Objects.Schemas.Where(each => each.Oid == Get(NamedKind.Schema)).Select(NamedObject.Of).FirstOrDefault(),
            _ => server.Objects.TryGetRelation(Get(NamedKind.Relation), out RelationEntry? relation) ? NamedObject.Of(relation) : null,
        };

        uint Get(NamedKind named) => isOid
            ? OidOf(value) : server.Names.Get(named, named == NamedKind.Schema ? Identifiers.Quote(value.Text) : value.Text, context);
    }
}
