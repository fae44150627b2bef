using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.PgCatalog.Functions;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Overloads;
using static ShardForge.Sql.Types.Cell;

namespace ShardForge.Sql.PgCatalog.Relations;

/// <summary>The catalogs and functions in which subscribers and <c>pg_dump</c> look publications up.</summary>
internal static class PublicationRelations
{
    private sealed record Member(Publication Publication, long Id, long Target);

    private sealed record Entry(Publication Publication, Table Table);

    public static IReadOnlyDictionary<string, SystemRows> All { get; } = new Dictionary<string, SystemRows>(StringComparer.Ordinal)
    {
        ["pg_publication"] = new SystemRows<Publication>(static server => server.Catalog.Defined.Publications)
        {
            ["oid"] = static each => Number(each.Oid),
            ["pubname"] = static each => Text(each.Name),
            ["puballtables"] = static each => Flag(each.IsOfAllTables),
            ["pubinsert"] = static each => Flag(each.Actions.HasFlag(PublishedActions.Insert)),
            ["pubupdate"] = static each => Flag(each.Actions.HasFlag(PublishedActions.Update)),
            ["pubdelete"] = static each => Flag(each.Actions.HasFlag(PublishedActions.Delete)),
            ["pubtruncate"] = static each => Flag(each.Actions.HasFlag(PublishedActions.Truncate)),
            ["pubviaroot"] = static each => Flag(each.IsViaRoot),
        }.With("pubowner", static (each, context) => Number(context.Server!.Catalog.Security.OwnerOf(each.Oid))),
        ["pg_publication_rel"] = new SystemRows<Member>(static server =>
            MembersOf(server, static each => each.Tables).Where(member => server.Catalog.FindTable(member.Target) is not null))
        {
            ["oid"] = static each => Number(Oids.Of(each.Id)),
            ["prpubid"] = static each => Number(each.Publication.Oid),
            ["prrelid"] = static each => Number(Oids.Of(each.Target)),
        },
        ["pg_publication_namespace"] = new SystemRows<Member>(static server =>
            MembersOf(server, static each => each.Schemas).Where(member => server.Catalog.Objects.Exists((uint)member.Target)))
        {
            ["oid"] = static each => Number(Oids.Of(each.Id)),
            ["pnpubid"] = static each => Number(each.Publication.Oid),
            ["pnnspid"] = static each => Number(each.Target),
        },
        ["pg_publication_tables"] = new SystemRows<Entry>(static server => EntriesOf(server.Catalog, server.Catalog.Defined.Publications))
        {
            ["pubname"] = static each => Text(each.Publication.Name),
            ["schemaname"] = static each => Text(each.Table.Schema),
            ["tablename"] = static each => Text(each.Table.Name),
            ["attnames"] = static each => ServerFunctions.Names(each.Table.Columns.Where(Publication.IsSent).Select(column => column.Name)),
        },
    };

    public static void AddTo(FunctionCatalog catalog)
    {
        // The second overload takes the call with VARIADIC.
        foreach (string parameter in (string[])["variadic text", "text[]"])
        {
            catalog.AddRows($"pg_get_publication_tables({parameter}) record",
                static types => (arguments, context) =>
                    ListTables(ServerFunctions.ServerOf(context).Catalog, types[0].IsArray ? arguments[0].Array.Elements : arguments),
                [("pubid", SqlTypes.Oid), ("relid", SqlTypes.Oid), ("attrs", SqlTypes.Int2Vector), ("qual", SqlTypes.NodeTree)]);
        }

        ServerFunctions.Add(catalog, "pg_get_replica_identity_index(regclass) regclass", static (arguments, server, _) =>
            server.Objects.TryGetRelation(ServerFunctions.OidOf(arguments[0]), out RelationEntry? relation)
            && relation is { Index: null, Table: { } table } && Publication.FindIdentityIndex(table) is { } index
                ? Number(Oids.Of(index.Oid)) : SqlValue.Null);
    }

    public static Publication Get(CatalogImage catalog, string? name) =>
        catalog.Defined.Publications.FirstOrDefault(each => each.Name == name)
        ?? throw new SqlException(SqlState.UndefinedObject, $"publication \"{name}\" does not exist");

    private static IEnumerable<Member> MembersOf(ServerView server, Func<Publication, IReadOnlyDictionary<long, long>> members) =>
        server.Catalog.Defined.Publications.SelectMany(members, static (each, member) => new Member(each, member.Value, member.Key));

    private static IEnumerable<Entry> EntriesOf(CatalogImage catalog, IEnumerable<Publication> publications) =>
        publications.SelectMany(each => each.ListTables(catalog), static (each, table) => new Entry(each, table));

    // A partition is left out if another of the publications sends its changes as those of an ancestor.
    private static IEnumerable<SqlValue[]> ListTables(CatalogImage catalog, SqlValue[] names)
    {
        Entry[] entries = [.. EntriesOf(catalog, names.Select(name => Get(catalog, name.Text)))];
        HashSet<long> listed = [.. entries.Select(static each => each.Table.Id)];
        foreach ((Publication publication, Table table) in entries)
        {
            if (catalog.LineOf(table).Skip(1).Any(ancestor => listed.Contains(ancestor.Id)))
                continue;
            IEnumerable<SqlValue> numbers = table.Columns.Index().Where(static each => Publication.IsSent(each.Item))
                .Select(each => Number(table.NumberOfColumn(each.Index)));
            yield return [Number(publication.Oid), Number(Oids.Of(table.Id)), Vector(SqlTypes.Int2, numbers), SqlValue.Null];
        }
    }
}
