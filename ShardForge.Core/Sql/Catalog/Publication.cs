using System.Collections.Immutable;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Catalog;

/// <summary>The kinds of changes that a publication sends. The numbers are stored.</summary>
[Flags]
internal enum PublishedActions
{
    None = 0,
    Insert = 1,
    Update = 2,
    Delete = 4,
    Truncate = 8,
    All = 15,
}

/// <summary>A publication of logical replication. It has no schema in SQL, and like a cast is kept in <c>pg_catalog</c>.</summary>
/// <remarks>It may still list a table or schema that was dropped. That means nothing, because ids are never reused.</remarks>
internal sealed record Publication(long Id, string Name) : SchemaObject(Id, SystemRelation.PgCatalog, Name)
{
    public bool IsOfAllTables { get; init; }

    public PublishedActions Actions { get; init; } = PublishedActions.All;

    /// <summary>Whether the changes of a partition are sent as those of its topmost ancestor in the publication.</summary>
    public bool IsViaRoot { get; init; }

    /// <summary>Maps the id of each listed table to the id of its row in <c>pg_publication_rel</c>.</summary>
    public ImmutableSortedDictionary<long, long> Tables { get; init; } = ImmutableSortedDictionary<long, long>.Empty;

    /// <summary>Maps the OID of each listed schema to the id of its row in <c>pg_publication_namespace</c>.</summary>
    public ImmutableSortedDictionary<long, long> Schemas { get; init; } = ImmutableSortedDictionary<long, long>.Empty;

    public static bool MayHave(CatalogImage catalog, Table table) => table is { IsSystemTable: false, IsUnlogged: false }
        && !SchemaNames.IsTemporary(table.Schema) && catalog.FindMaterialized(table.Id) is null;

    /// <summary>Returns the table under whose name the changes of a table are sent, or null if it is not in the publication.</summary>
    public Table? FindPublishedAs(CatalogImage catalog, Table table) =>
        !MayHave(catalog, table) || catalog.LineOf(table).LastOrDefault(each => IsOfAllTables || Tables.ContainsKey(each.Id)
            || Schemas.ContainsKey(catalog.Objects.FindSchema(each.Schema)!.Oid)) is not { } top ? null
        : IsViaRoot ? top : table;

    /// <summary>Lists the tables that a subscriber copies, which are the rows of <c>pg_publication_tables</c>.</summary>
    public IEnumerable<Table> ListTables(CatalogImage catalog) =>
        catalog.Tables.Where(table => (IsViaRoot || !table.IsPartitioned) && FindPublishedAs(catalog, table)?.Id == table.Id);

    public static bool IsSent(Column column) => column is { IsHidden: false, Generated: null };

    /// <summary>Returns the index by which subscribers find a row, or null if there is none or the identity is FULL.</summary>
    public static TableIndex? FindIdentityIndex(Table table) => table.ReplicaIdentity switch
    {
        ReplicaIdentityKind.Default => table.PrimaryKey.IsHidden ? null : table.PrimaryKey,
        ReplicaIdentityKind.Index => table.Indexes.FirstOrDefault(static index => index.Marks.HasFlag(IndexMarks.ReplicaIdentity)),
        _ => null,
    };

    /// <summary>Whether subscribers can find a row. They cannot by a generated column, which is not sent.</summary>
    public static bool HasIdentity(Table table) => table.ReplicaIdentity == ReplicaIdentityKind.Full
        || FindIdentityIndex(table)?.Columns.All(key => IsSent(table.Columns[table.IndexOfColumn(key.ColumnId)])) == true;

    /// <exception cref="SqlException">55000: the update or delete is published, and a subscriber could not find its row.</exception>
    public static void RequireIdentity(CatalogImage? catalog, Table table, PublishedActions action)
    {
        if (catalog?.Defined.Publications is { Count: > 0 } && !HasIdentity(table))
            RequireUnpublished(catalog, table, action);
    }

    private static void RequireUnpublished(CatalogImage catalog, Table table, PublishedActions action)
    {
        if (!catalog.Defined.Publications.Any(each => each.Actions.HasFlag(action) && each.FindPublishedAs(catalog, table) is not null))
            return;
        (string verb, string noun, string gerund) =
            action == PublishedActions.Update ? ("update", "updates", "updating") : ("delete from", "deletes", "deleting from");
        throw new SqlException(SqlState.NotInRequiredState,
            $"cannot {verb} table \"{table.Name}\" because it does not have a replica identity and publishes {noun}")
        {
            Detail = FindIdentityIndex(table) is null ? null : "A replica identity must not contain generated columns.",
            Hint = $"To enable {gerund} the table, set REPLICA IDENTITY using ALTER TABLE.",
        };
    }
}
