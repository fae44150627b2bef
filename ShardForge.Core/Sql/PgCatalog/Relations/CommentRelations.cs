using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Overloads;
using static ShardForge.Sql.PgCatalog.Functions.ServerFunctions;
using static ShardForge.Sql.Types.Cell;

namespace ShardForge.Sql.PgCatalog.Relations;

/// <summary>The relations and functions that expose comments, such as <c>pg_description</c> and <c>obj_description</c>.</summary>
internal static class CommentRelations
{
    private sealed record Entry(CommentKey Key, int? Column, string Comment);

    // Without this default comment, pg_dump would assume that it was removed and dump that change.
    private static readonly KeyValuePair<CommentKey, string> s_public = new(new("pg_namespace", 2_200), "standard public schema");

    public static IReadOnlyDictionary<string, SystemRows> All { get; } = new Dictionary<string, SystemRows>
    {
        ["pg_description"] = CreateRows(areShared: false).With("objsubid", static (entry, _) => Number(entry.Column!.Value)),
        ["pg_shdescription"] = CreateRows(areShared: true),
    };

    private static SystemRows<Entry> CreateRows(bool areShared) => new(server => server.Objects.Comments
        .UnionBy(server.Catalog.Objects.Exists(s_public.Key.Oid) ? [s_public] : [], static each => each.Key)
        .UnionBy([ExtensionRelations.PlPgSqlComment], static each => each.Key)
        .Where(each => (each.Key.Class is "pg_database" or "pg_authid") == areShared)
        .Select(each => new Entry(each.Key, each.Key.NumberIn(server.Catalog), each.Value))
            .Where(static entry => entry.Column is not null))
    {
        IsCached = true,
        ["objoid"] = static entry => Number(entry.Key.Oid),
        ["classoid"] = static entry =>
            Number(SystemRelation.TryGet(SystemRelation.PgCatalog, entry.Key.Class, out SystemRelation? found) ? found.Oid : 0),
        ["description"] = static entry => Text(entry.Comment),
    };

    public static void AddTo(FunctionCatalog catalog)
    {
        foreach (string name in (string[])["obj_description", "shobj_description"])
            Add(catalog, $"{name}(oid, name) text",
                static (arguments, server, _) => Find(new CommentKey(arguments[1].Text, OidOf(arguments[0])), server));
        Add(catalog, "obj_description(oid) text", static (arguments, server, _) =>
            Find(server.Catalog.Defined.CommentsOn(OidOf(arguments[0])).Keys.FirstOrDefault(static key => key.Column == 0)
                ?? s_public.Key with { Oid = OidOf(arguments[0]) }, server));
        Add(catalog, "col_description(oid, int4) text", static (arguments, server, _) =>
            server.Objects.TryGetRelation(OidOf(arguments[0]), out RelationEntry? relation)
            && (arguments[1].Integer == 0 ? 0 : relation.Columns.FirstOrDefault(each => each.Number == arguments[1].Integer)?.Id) is { } id
                ? Find(new CommentKey("pg_class", relation.Oid, id), server)
                : SqlValue.Null);
    }

    private static SqlValue Find(CommentKey? key, ServerView server) =>
        Text(key is not null && server.Catalog.Defined.FindComment(key) is { } text
            && key.NumberIn(server.Catalog) is not null ? text : key?.Class == "pg_statistic_ext"
                ? ExtendedStatisticsRelations.FindComment(key.Oid, server)
        : key == s_public.Key ? s_public.Value : null);
}
