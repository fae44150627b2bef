using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Types;
using static ShardForge.Sql.Types.Cell;

namespace ShardForge.Sql.PgCatalog.Relations;

/// <summary>The views that say which relations, types and roles an object uses, and the <c>pg_statio</c> views.</summary>
/// <remarks>Tools join the latter to find relations by name. There are no blocks to count, so the counters are NULL.</remarks>
internal static class UsageRelations
{
    private sealed record Use(RelationEntry View, RelationEntry Source, string? Column);

    private sealed record GeneratedUse(ColumnEntry Generated, string Column);

    public static IReadOnlyDictionary<string, SystemRows> All { get; } = new Dictionary<string, SystemRows>(StringComparer.Ordinal)
    {
        ["information_schema.view_table_usage"] = Uses(static (server, view) => view.View!.Sources
            .Select(id => new Use(view, server.Objects.GetRelation(id), Column: null))),
        ["information_schema.view_column_usage"] = Uses(static (server, view) => view.View!.Reads.Where(static read => read.IsUsed)
            .Select(read => (Source: server.Objects.GetRelation(read.Relation), Id: read.Column))
            .SelectMany(static read => read.Source.Columns.Where(column => column.Id == read.Id))
            .Select(column => new Use(view, column.Relation, column.Name))).With("column_name", static (use, _) => Text(use.Column)),
        ["information_schema.column_udt_usage"] = new SystemRows<ColumnEntry>(
            static server => server.Objects.Relations.Where(InformationTables.HasRows).SelectMany(static table => table.Columns))
        {
            ["udt_schema"] = static column => Text(TypeOf(column).Schema),
            ["udt_name"] = static column => Text(TypeOf(column).Name),
            ["table_schema"] = static column => Text(column.Relation.Schema.Name),
            ["table_name"] = static column => Text(column.Relation.Name),
            ["column_name"] = static column => Text(column.Name),
        }.InDatabase("udt_catalog", "table_catalog"),
        ["information_schema.column_column_usage"] = new SystemRows<GeneratedUse>(static server => server.Objects.ColumnsWithExpression
            .Where(each => each.Column?.Generated is not null && server.Catalog.Security.Owns(server.User, each.Relation.Oid))
            .SelectMany(static each => each.Relation.Columns.Where(read => ExpressionColumns.Mentions(each.Column!.Generated!, read.Name)),
                static (each, read) => new GeneratedUse(each, read.Name)))
        {
            ["table_schema"] = static use => Text(use.Generated.Relation.Schema.Name),
            ["table_name"] = static use => Text(use.Generated.Relation.Name),
            ["column_name"] = static use => Text(use.Column),
            ["dependent_column"] = static use => Text(use.Generated.Name),
        }.InDatabase("table_catalog"),
        ["information_schema.applicable_roles"] = new SystemRows<Membership>(static server => server.Catalog.Security.Members
            .Where(each => server.Catalog.Security.HasPrivilegesOf(server.User, each.Member)))
        {
            ["is_grantable"] = static each => Word(each.Has(MembershipOptions.Admin)),
        }.With("grantee", static (each, context) => Text(context.Server!.Catalog.Security.Find(each.Member)?.Name))
            .With("role_name", static (each, context) => Text(context.Server!.Catalog.Security.Find(each.Role)?.Name)),
        ["pg_group"] = new SystemRows<Role>(
            static server => server.Catalog.Security.Roles.Where(static role => !role.Has(RoleAttributes.Login)))
        {
            ["groname"] = static role => Text(role.Name),
            ["grosysid"] = static role => Number(role.Oid),
        }.With("grolist", static (role, context) => Cell.Array(SqlTypes.Oid,
            context.Server!.Catalog.Security.Members.Where(each => each.Role == role.Oid).Select(static each => Number(each.Member)))),
    }.Concat(BlockViews()).ToDictionary(StringComparer.Ordinal);

    private static SqlType TypeOf(ColumnEntry column) => column.Type.IsDomain ? column.Type.Parent! : column.Type;

    private static SystemRows<Use> Uses(Func<ServerView, RelationEntry, IEnumerable<Use>> list) => new SystemRows<Use>(server =>
        server.Objects.Relations.Where(static each => each is { Kind: 'v', View: not null }).SelectMany(view => list(server, view))
            .Where(use => InformationTables.HasRows(use.Source) && server.Catalog.Security.Owns(server.User, use.Source.Oid)))
    {
        ["view_schema"] = static use => Text(use.View.Schema.Name),
        ["view_name"] = static use => Text(use.View.Name),
        ["table_schema"] = static use => Text(use.Source.Schema.Name),
        ["table_name"] = static use => Text(use.Source.Name),
    }.InDatabase("view_catalog", "table_catalog");

    private static IEnumerable<KeyValuePair<string, SystemRows>> BlockViews()
    {
        foreach (string scope in (string[])["all", "user", "sys"])
        {
            yield return new($"pg_statio_{scope}_tables", Blocks(scope, "rm"));
            yield return new($"pg_statio_{scope}_sequences", Blocks(scope, "S"));
            yield return new($"pg_statio_{scope}_indexes", Blocks(scope, "i")
                .With("indexrelid", static (index, _) => Number(index.Oid)).With("indexrelname", static (index, _) => Text(index.Name)));
        }
    }

    private static SystemRows<RelationEntry> Blocks(string scope, string kinds) => new(server => server.Objects.Relations.Where(each =>
        kinds.Contains(each.Kind, StringComparison.Ordinal) && each.Table?.IsPartitioned != true
        && scope != (CatalogObjects.IsSystem(each.Schema) ? "user" : "sys")))
    {
        ["relid"] = static each => Number((each.Kind == 'i' ? each.Owner! : each).Oid),
        ["schemaname"] = static each => Text(each.Schema.Name),
        ["relname"] = static each => Text((each.Kind == 'i' ? each.Owner! : each).Name),
    };
}
