using ShardForge.Metadata;
using ShardForge.Metadata.Rebalancing;
using ShardForge.Routing;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows.CatalogStore;
using ShardForge.Sql.Types;
using ShardForge.Transactions;

namespace ShardForge.Sql.Rows;

/// <summary>Chooses the homes of databases and tables: the ranges of slots into which their keys are hashed (R120). Thread-safe.</summary>
/// <remarks>
/// A colocated database gets one of the <see cref="HomeCells"/> within a shard, so its commits are single Raft entries. When it outgrows
/// a shard, it is distributed over both halves without a key changing. The home of a spread database is all slots.
/// </remarks>
internal sealed class Homes(TransactionContext context, bool colocates)
{
    // A home cannot be split into more shards than it has slots, so a narrower shard gets no new database while others are wider.
    private const int RoomySlots = 256;

    /// <summary>Asked once by each node that opens. Only tests change it, to run their statements on spread tables.</summary>
    public static Func<bool> ColocatesByDefault { get; set; } = static () => true;

    private ShardMap Map => context.Router.Maps.Current!;

    /// <summary>Returns the slot of the sequences and advisory locks of a database with this home.</summary>
    public static Slot SystemSlotOf(SlotRange home) => home.Contains(SystemTables.Slot) ? SystemTables.Slot : new Slot(home.First);

    /// <summary>Returns a database's home without decoding its catalog, or null for a built-in one that has none yet.</summary>
    public static SlotRange? Of(CatalogImage cluster, DatabaseEntry database) =>
        database.Id.IsDefault ? cluster.Home : database.Home ?? (database.Id.IsBuiltIn ? null : SlotRange.All);

    /// <summary>Lists the colocated databases with their homes. One that is being moved is also listed with its former home.</summary>
    /// <remarks>In a cluster of one shard, the default database has all slots unless it was given a home.</remarks>
    public static IEnumerable<(DatabaseEntry Database, SlotRange Home)> InUse(CatalogImage cluster, int shardCount) =>
        from database in cluster.Databases.All
        from home in new[] { Of(cluster, database), database.FormerHome }.OfType<SlotRange>()
        where home != SlotRange.All || (shardCount == 1 && database.Id.IsDefault && (database.Home is null || database.FormerHome == home))
        select (database, home);

    /// <summary>Returns the home of a table in a database. Without an option, that is the database's home.</summary>
    public SlotRange ForTable(CatalogImage catalog, bool? colocation = null) => colocation switch
    {
        null => catalog.Home ?? ForTable(catalog, colocates),
        false => SlotRange.All,
        true when catalog.Home is { } home && home != SlotRange.All => home,

        // The colocated tables of a spread database stay together.
        true => catalog.Tables.FirstOrDefault(static table => table.Home != SlotRange.All)?.Home
            ?? ForDatabase(catalog, catalog.Database, colocation: true),
    };

    /// <summary>Chooses a home for a database that has none. The catalog may be that of any database.</summary>
    public SlotRange ForDatabase(CatalogImage catalog, DatabaseId database, bool? colocation)
    {
        if (!(colocation ?? colocates))
            return SlotRange.All;
        ShardMap map = Map;
        SlotRange ofDefault = map.Shards.Count > 1 ? LargestPart(map, HomeCells.OfDefault) : map.Shards[0].Slots;
        if (database.IsBuiltIn)
            return ofDefault;
        SlotRange[] taken = Taken(catalog, ofDefault);
        return Choose(map, database.Number, taken, HomeCells.In)
            ?? Choose(map, database.Number, taken, slots => HasRoom(map, map.Find(new Slot(slots.First))) ? [slots] : [])!.Value;
    }

    /// <summary>Finds a cell for a database whose home is in the way of a cut (R281), or returns null if none is better.</summary>
    /// <param name="catalog">The catalog of any database.</param>
    /// <param name="database">The database.</param>
    /// <param name="home">Its present home.</param>
    /// <param name="mustLeave">Whether a cell that as many databases share is better too.</param>
    public SlotRange? FindNarrower(CatalogImage catalog, DatabaseId database, SlotRange home, bool mustLeave)
    {
        ShardMap map = Map;
        SlotRange[] taken = Taken(catalog, HomeCells.OfDefault);
        if (database.IsDefault && home.Contains(SystemTables.Slot))
            return LargestPart(map, HomeCells.OfDefault) is var own && !own.Contains(SystemTables.Slot) ? own : null;
        if (HomeCells.IsWide(home))
            return Choose(map, database.Number, taken, slots => slots.Overlaps(home) ? HomeCells.In(slots.Intersect(home)) : []);
        int sharers = taken.Count(home.Overlaps) - 1;
        return sharers > 0
            && Choose(map, database.Number, taken, slots => HomeCells.In(slots).Where(cell => !cell.Overlaps(home))) is { } cell
            && (mustLeave || taken.Count(other => !HomeCells.IsWide(other) && other.Overlaps(cell)) < sharers) ? cell : null;
    }

    private static SlotRange LargestPart(ShardMap map, SlotRange slots) =>
        map.FindAll(slots).Select(shard => shard.Slots.Intersect(slots)).MaxBy(static part => part.Count);

    private static SlotRange[] Taken(CatalogImage catalog, SlotRange ofDefault) =>
    [
        .. catalog.Databases.All.Select(each => each.Id.IsDefault ? catalog.Cluster.Home ?? ofDefault : each.Home).OfType<SlotRange>()
            .Where(static home => home != SlotRange.All),
    ];

    /// <summary>Returns the least shared home, in the shard with the fewest databases, on the node that leads the fewest.</summary>
    /// <remarks>
    /// A shard without a majority is the last choice, and that of the catalog the one before it (R272). Databases that are created at the
    /// same time do not see each other, so their numbers break the tie.
    /// </remarks>
    /// <returns>Null if <paramref name="offersOf"/> has no home in the slots of any shard.</returns>
    private SlotRange? Choose(ShardMap map, uint number, SlotRange[] taken, Func<SlotRange, IEnumerable<SlotRange>> offersOf)
    {
        Dictionary<ShardId, int> ofShards = [];
        Dictionary<string, int> ofLeaders = new(StringComparer.Ordinal);
        KeyValuePair<SlotRange, int>[] homes = [.. taken.CountBy(static home => home)];
        foreach ((SlotRange home, int count) in homes)
        {
            ArraySegment<ShardRoute> shards = map.FindAll(home);
            foreach (ShardRoute shard in shards)
                ofShards[shard.Shard] = ofShards.GetValueOrDefault(shard.Shard) + count;
            ofLeaders[shards[0].Nodes[0]] = ofLeaders.GetValueOrDefault(shards[0].Nodes[0]) + count;
        }

        // A route lists the shard's preferred leader first. A wide home does not count for the cells in it, because it covers them all.
        SlotRange[]? best = map.Shards.SelectMany(shard => offersOf(shard.Slots), static (shard, offer) => (Shard: shard, Offer: offer))
            .GroupBy(each => (!context.Router.IsLinkedToMajority(each.Shard), each.Shard.Slots.Contains(SystemTables.Slot),
                    homes.Where(home => !HomeCells.IsWide(home.Key) && home.Key.Overlaps(each.Offer)).Sum(static home => home.Value),
                    ofShards.GetValueOrDefault(each.Shard.Shard), ofLeaders.GetValueOrDefault(each.Shard.Nodes[0])),
                static each => each.Offer)
            .MinBy(static equal => equal.Key)?.ToArray();
        return best?[Slot.OfPartitionKey(BitConverter.GetBytes(number)).Value % best.Length];
    }

    private static bool HasRoom(ShardMap map, ShardRoute shard) => shard.Slots.Count >= Math.Min(RoomySlots, Slot.Count / map.Shards.Count);
}
