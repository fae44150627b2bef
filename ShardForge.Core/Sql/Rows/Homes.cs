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
    /// <summary>The fewest slots of a home, which leaves it room to split.</summary>
    public const int SlotsMin = 4_096;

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
        SlotRange ofCatalog = Widen(map.Find(SystemTables.Slot).Slots);
        return database.IsBuiltIn ? ofCatalog : Choose(map, database.Number,
            catalog.Databases.All.Select(each => each.Id.IsDefault ? catalog.Cluster.Home ?? ofCatalog : each.Home).OfType<SlotRange>());
    }

    /// <summary>Returns the slots of a shard that the fewest databases share.</summary>
    /// <remarks>Databases that are created at the same time do not see each other, so their numbers break the tie.</remarks>
    private static SlotRange Choose(ShardMap map, uint number, IEnumerable<SlotRange> taken)
    {
        KeyValuePair<SlotRange, int>[] counts = [.. taken.CountBy(static home => home)];
        SlotRange[] best = [.. map.Shards.Select(static shard => Widen(shard.Slots)).Distinct()
            .GroupBy(home => (counts.Where(each => each.Key.Overlaps(home)).Sum(static each => each.Value), map.FindAll(home).Count))
            .MinBy(static equal => equal.Key)!];
        return best[Slot.OfPartitionKey(BitConverter.GetBytes(number)).Value % best.Length];
    }

    private static SlotRange Widen(SlotRange shard) =>
        shard.Count >= SlotsMin ? shard : SlotRange.Part(shard.First / SlotsMin, Slot.Count / SlotsMin);
}
