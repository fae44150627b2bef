using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows.Encodings;
using ShardForge.Sql.Rows.Feed;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.PgWire.Streaming;

/// <summary>A table as subscribers know it: what its Relation message says.</summary>
internal sealed class PublishedRelation
{
    public PublishedRelation(Table table, ReplicaIdentityKind identity)
    {
        (Table, Identity, Columns) = (table, identity, [.. table.Columns.Where(Publication.IsSent)]);
        IReadOnlyList<IndexColumn> key = Publication.FindIdentityIndex(table)?.Columns ?? [];
        IsKey = Array.ConvertAll(Columns, column => IsFull || key.Any(part => part.ColumnId == column.Id));
    }

    public Table Table { get; }

    public uint Oid => Oids.Of(Table.Id);

    public ReplicaIdentityKind Identity { get; }

    public bool IsFull => Identity == ReplicaIdentityKind.Full;

    public Column[] Columns { get; }

    /// <summary>Whether each column belongs to the replica identity.</summary>
    public bool[] IsKey { get; }

    /// <summary>The relation for an update or a delete, which is described as FULL if it has no identity.</summary>
    /// <remarks>Statements refuse such a change, but its transaction may drop the key later, or commit after the table was published.
    /// </remarks>
    public PublishedRelation Identified => field ??= Publication.HasIdentity(Table) ? this : new(Table, ReplicaIdentityKind.Full);
}

/// <summary>A published table that holds rows, and the relation as whose changes they are sent.</summary>
internal sealed class PublishedTable(Table table, PublishedRelation relation, PublishedActions actions)
{
    public Table Table => table;

    public PublishedRelation Relation => relation;

    public PublishedActions Actions => actions;

    /// <summary>A number that is higher than those of the tables which its foreign keys reference, unless they form a cycle.</summary>
    public int Rank { get; init; }

    public PlacedRange Rows { get; } = RowSnapshot.RowsOf(table);

    /// <summary>The ordinal in the table of each column of the relation.</summary>
    public int[] Ordinals => field ??= Array.ConvertAll(relation.Columns, column => table.FindColumn(column.Name));

    /// <summary>The indexes by which a subscriber may refuse a row because of another one, besides the primary key.</summary>
    public TableIndex[] Constraints =>
        field ??= [.. table.Indexes.Where(static index => !index.IsPrimary && (index.IsUnique || index.IsCheckedAfterwards))];

    /// <summary>Whether subscribers find a row by its primary key, which no update of a stored row changes.</summary>
    /// <remarks>That excludes types whose equal values can differ: a citext key can change from 'bob' to 'Bob' in place.</remarks>
    public bool IsFoundByKey { get; } =
        Publication.HasIdentity(relation.Table) && Publication.FindIdentityIndex(relation.Table) is { IsPrimary: true }
        && !table.Columns.Any(column => KeyEncoding.IsLossy(column.Type) && table.PrimaryKey.DependsOn(column));

    public bool IsIdentity(int ordinal) => Array.IndexOf(Ordinals, ordinal) is >= 0 and int column && relation.Identified.IsKey[column];
}

/// <summary>The tables of some publications in one version of the catalog. Immutable.</summary>
internal sealed class PublishedTables
{
    private const int RangesMax = 16;

    private readonly Dictionary<long, PublishedTable> _byStorage = [];

    public PublishedTables(CatalogImage catalog, IReadOnlyList<Publication> publications)
    {
        (Catalog, Journals) = (catalog, JournalKeys.RangeOf(catalog));
        Dictionary<long, PublishedRelation> relations = [];
        Dictionary<long, int> ranks = Rank(catalog);
        foreach (Table table in catalog.Tables.Where(static each => !each.IsPartitioned))
        {
            if (Publish(catalog, publications, table, relations, ranks[table.Id]) is { } published)
                ById.Add(table.Id, _byStorage[table.StorageId] = published);
        }
    }

    public CatalogImage Catalog { get; }

    public PlacedRange Journals { get; }

    public Dictionary<long, PublishedTable> ById { get; } = [];

    /// <summary>Returns a table as some publications send it, or null if they do not. Its relation is shared with its siblings.</summary>
    public static PublishedTable? Publish(CatalogImage catalog, IEnumerable<Publication> publications, Table table,
        Dictionary<long, PublishedRelation> relations, int rank = 0)
    {
        (Table? As, PublishedActions Actions)[] found =
            [.. publications.Select(each => (As: each.FindPublishedAs(catalog, table), each.Actions)).Where(each => each.As is not null)];
        if (found.Select(static each => each.As!).MinBy(each => catalog.LineOf(each).Count()) is not { } top)
            return null;
        if (!relations.TryGetValue(top.Id, out PublishedRelation? relation))
            relations.Add(top.Id, relation = new PublishedRelation(top, top.ReplicaIdentity));
        PublishedActions actions = found.Aggregate(PublishedActions.None, static (all, each) => all | each.Actions);
        return new PublishedTable(table, relation, actions) { Rank = rank };
    }

    public static long StorageOf(byte[] key)
    {
        ReadOnlySpan<byte> bytes = NamespaceKey.BytesOf(key);
        return KeyEncoding.ReadInteger(ref bytes);
    }

    /// <summary>Returns the table whose row has a key, or null for any other key.</summary>
    public PublishedTable? Find(byte[] key) =>
        _byStorage.TryGetValue(StorageOf(key), out PublishedTable? table) && table.Rows.Contains(key) ? table : null;

    public bool HasRangesOf(PublishedTables other) => Journals.Slots == other.Journals.Slots
        && _byStorage.Count == other._byStorage.Count && _byStorage.Keys.All(other._byStorage.ContainsKey);

    /// <summary>Returns disjoint ranges with all rows. Each is polled apart, so many tables share a few wider ones.</summary>
    public IEnumerable<PlacedRange> ListRanges() => _byStorage.OrderBy(static each => each.Key)
        .GroupBy(static each => each.Key < 0, static each => each.Value.Rows)      // The system tables lie between the two groups.
        .SelectMany(group => group.Chunk((_byStorage.Count + RangesMax - 1) / RangesMax))
        .Select(static some => some.Aggregate(static (all, next) =>
            new PlacedRange(NamespaceKey.Between(KeyNamespace.Tables, all.Keys.Start.Span[NamespaceKey.HeadBytes..],
                next.Keys.End.Span[NamespaceKey.HeadBytes..]), all.Slots!.Value.Union(next.Slots!.Value))));

    // Numbers the tables in the order in which a depth-first search along their foreign keys leaves them.
    private static Dictionary<long, int> Rank(CatalogImage catalog)
    {
        Dictionary<long, int> ranks = [];
        HashSet<long> entered = [];
        Stack<(Table Table, bool IsLeft)> open = new(catalog.Tables.Reverse().Select(static table => (table, false)));
        while (open.TryPop(out (Table Table, bool IsLeft) next))
        {
            if (next.IsLeft)
                ranks[next.Table.Id] = ranks.Count;
            if (!entered.Add(next.Table.Id))
                continue;
            open.Push((next.Table, true));
            foreach (Table parent in next.Table.ForeignKeys.SelectMany(key => catalog.TreeOf(catalog.GetTable(key.ReferencedTable))))
                open.Push((parent, false));
        }

        return ranks;
    }
}
