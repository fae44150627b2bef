using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Contrib;
using ShardForge.Sql.Types.Overloads;
using static ShardForge.Sql.Types.Cell;

namespace ShardForge.Sql.PgCatalog.Relations;

/// <summary>Extensions and their members in <c>pg_catalog</c>. pg_dump leaves out what <c>pg_depend</c> lists as a member.</summary>
internal static class ExtensionRelations
{
    private const uint OperatorClassClass = 2_616, ExtensionClass = 3_079;

    private static readonly BuiltInExtension s_plPgSql = new("plpgsql", "1.0", "PL/pgSQL procedural language", static _ => { });

    private sealed record Member(uint Class, uint Oid, uint Extension);

    private sealed record OperatorClass(ExtensionOperatorClass Class, uint Oid, uint Schema, uint Type);

    public static KeyValuePair<CommentKey, string> PlPgSqlComment { get; } =
        new(new CommentKey("pg_extension", InstalledExtensions.PlPgSql.Oid), s_plPgSql.Comment);

    public static IReadOnlyDictionary<string, SystemRows> All { get; } = new Dictionary<string, SystemRows>
    {
        ["pg_extension"] = new SystemRows<Extension>(InstalledIn)
        {
            ["oid"] = static extension => Number(extension.Oid),
            ["extname"] = static extension => Text(extension.Name),
            ["extrelocatable"] = static extension => Flag(extension != InstalledExtensions.PlPgSql),
            ["extversion"] = static extension => Text((BuiltInExtensions.Find(extension.Name) ?? s_plPgSql).Version),
        }.With("extowner", static (extension, context) => Number(context.Server!.Catalog.Security.OwnerOf(extension.Oid)))
            .With("extnamespace", static (extension, context) => Number(context.Server!.Objects.FindSchema(extension.Schema)!.Oid)),
        ["pg_available_extensions"] = new SystemRows<BuiltInExtension>(static _ => [s_plPgSql, .. BuiltInExtensions.All])
        {
            ["name"] = static code => Text(code.Name),
            ["default_version"] = static code => Text(code.Version),
            ["comment"] = static code => Text(code.Comment),
        }.With("installed_version",
            static (code, context) => Text(InstalledIn(context.Server!).Any(each => each.Name == code.Name) ? code.Version : null)),
        ["pg_available_extension_versions"] = new SystemRows<BuiltInExtension>(static _ => [s_plPgSql, .. BuiltInExtensions.All])
        {
            ["name"] = static code => Text(code.Name),
            ["version"] = static code => Text(code.Version),
            ["relocatable"] = static code => Flag(code != s_plPgSql),
            ["schema"] = static code => Text(code == s_plPgSql ? SystemRelation.PgCatalog : null),
            ["requires"] = static code => code.Required is { } other ? Cell.Array(SqlTypes.Name, [Text(other.Name)]) : SqlValue.Null,
            ["comment"] = static code => Text(code.Comment),
        }.With("installed", static (code, context) => Flag(InstalledIn(context.Server!).Any(each => each.Name == code.Name))),
        ["pg_depend"] = new SystemRows<Member>(MembersOf)
        {
            IsCached = true,
            ["classid"] = static member => Number(member.Class),
            ["objid"] = static member => Number(member.Oid),
            ["refclassid"] = static _ => Number(ExtensionClass),
            ["refobjid"] = static member => Number(member.Extension),
            ["deptype"] = static _ => Letter('e'),
        },
        ["pg_opclass"] = new SystemRows<OperatorClass>(static server => server.Catalog.Extensions.OperatorClasses.Select(each =>
            new OperatorClass(each.Class, each.Oid, server.Objects.FindSchema(each.Owner.Schema)!.Oid,
                server.Catalog.Extensions.TypeOf(each.Class.Type).Oid)))
        {
            IsCached = true,
            ["oid"] = static each => Number(each.Oid),
            ["opcmethod"] = static each => Number(TypeRelations.OidOfMethod(each.Class.Method)),
            ["opcname"] = static each => Text(each.Class.Name),
            ["opcnamespace"] = static each => Number(each.Schema),
            ["opcowner"] = static _ => Number(Role.Administrator.Oid),
            ["opcintype"] = static each => Number(each.Type),
            ["opcdefault"] = static each => Flag(each.Class.IsDefault),
        },
    };

    public static void AddTo(FunctionCatalog catalog) => catalog.AddRows("pg_available_extensions() record", static _ => static (_, _) =>
        BuiltInExtensions.All.Prepend(s_plPgSql).Select(static code => new[] { Text(code.Name), Text(code.Version), Text(code.Comment) }),
        ("name", SqlTypes.Name), ("default_version", SqlTypes.Text), ("comment", SqlTypes.Text));

    private static IEnumerable<Extension> InstalledIn(ServerView server) =>
        [InstalledExtensions.PlPgSql, .. server.Catalog.Defined.Extensions];

    private static IEnumerable<Member> MembersOf(ServerView server) =>
    [
        .. server.Objects.Defined.Select(NamedObject.Of).Where(static each => each.Extension is not null).Select(each =>
            new Member(DependencyRelations.ClassOf(each), each.Oid, server.Catalog.Extensions.Find(each.Extension!)!.Oid)),
        .. server.Catalog.Extensions.OperatorClasses.Select(static each => new Member(OperatorClassClass, each.Oid, each.Owner.Oid)),
    ];
}
