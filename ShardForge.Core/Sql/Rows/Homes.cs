using ShardForge.Routing;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows.CatalogStore;
using ShardForge.Sql.Types;
using ShardForge.Transactions;

namespace ShardForge.Sql.Rows;

/// <summary>Chooses the homes of databases and tables: the ranges of slots into which their keys are hashed (R120). Thread-safe.</summary>
/// <remarks>
/// A colocated database begins with the slots of one shard, so its commits are single Raft entries. When that shard splits, the database
/// is distributed over both halves without a key changing. The home of a spread database is all slots.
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
        SlotRange ofCatalog = map.Shards.Prepend(map.Find(SystemTables.Slot)).First(shard => HasRoom(map, shard)).Slots;
        return database.IsBuiltIn ? ofCatalog : Choose(map, database.Number,
            catalog.Databases.All.Select(each => each.Id.IsDefault ? catalog.Cluster.Home ?? ofCatalog : each.Home).OfType<SlotRange>());
    }

    /// <summary>Returns the slots of a shard that the fewest databases share, on the node that leads the fewest.</summary>
    /// <remarks>
    /// A shard without a majority is the last choice, and that of the catalog the one before it (R272). Databases that are created at the
    /// same time do not see each other, so their numbers break the tie.
    /// </remarks>
    private SlotRange Choose(ShardMap map, uint number, IEnumerable<SlotRange> taken)
    {
        Dictionary<ShardId, int> ofShards = [];
        Dictionary<string, int> ofLeaders = new(StringComparer.Ordinal);
        foreach ((SlotRange home, int count) in taken.Where(static home => home != SlotRange.All).CountBy(static home => home))
        {
            ArraySegment<ShardRoute> shards = map.FindAll(home);
            foreach (ShardRoute shard in shards)
                ofShards[shard.Shard] = ofShards.GetValueOrDefault(shard.Shard) + count;
            ofLeaders[shards[0].Nodes[0]] = ofLeaders.GetValueOrDefault(shards[0].Nodes[0]) + count;
        }

        // A route lists the shard's preferred leader first.
        ShardRoute[] best = [.. map.Shards.Where(shard => HasRoom(map, shard))
            .GroupBy(shard => (!context.Router.IsLinkedToMajority(shard), shard.Slots.Contains(SystemTables.Slot),
                ofShards.GetValueOrDefault(shard.Shard), ofLeaders.GetValueOrDefault(shard.Nodes[0])))
            .MinBy(static equal => equal.Key)!];
        return best[Slot.OfPartitionKey(BitConverter.GetBytes(number)).Value % best.Length].Slots;
    }

    private static bool HasRoom(ShardMap map, ShardRoute shard) => shard.Slots.Count >= Math.Min(RoomySlots, Slot.Count / map.Shards.Count);
}
