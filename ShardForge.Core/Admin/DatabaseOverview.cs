using ShardForge.Routing;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows;
using ShardForge.Sql.Session;

namespace ShardForge.Admin;

/// <summary>Where a SQL database lives: its home, and the shards and nodes that have it.</summary>
public sealed class DatabaseOverview
{
    /// <summary>The database's name. The default database has the cluster's name.</summary>
    public required string Name { get; init; }

    /// <summary>Whether the database is colocated. If not, it is spread over all shards.</summary>
    public bool IsColocated { get; init; }

    /// <summary>Whether the database has <c>colocation by_parent</c>, so that its rows are spread together with their parents.</summary>
    public bool IsByParent { get; init; }

    /// <summary>The hash slots of its new tables. <see cref="TableOverview.Home"/> shows whether a table lives elsewhere.</summary>
    public SlotSpan Home { get; init; }

    /// <summary>The ids of the shards that have a part of the home, in slot order.</summary>
    public IReadOnlyList<int> Shards { get; init; } = [];

    /// <summary>The nodes that lead those shards, as far as the answering node knows, sorted by id.</summary>
    public IReadOnlyList<string> Leaders { get; init; } = [];

    /// <summary>The nodes that have a replica of one of those shards, sorted by id.</summary>
    public IReadOnlyList<string> Nodes { get; init; } = [];

    internal static async Task<IReadOnlyList<DatabaseOverview>> ReadAllAsync(SqlEngine engine, CancellationToken cancellationToken)
    {
        CatalogImage cluster = await engine.Catalogs.Versions.ReadLatestAsync(engine.Client, cancellationToken).ConfigureAwait(false);
        Router router = engine.Client.Context.Router;
        ShardMap map = router.Maps.Current!;
        return
        [
            .. from database in cluster.Databases.All
               let home = Homes.Of(cluster, database) ?? engine.Homes.ForTable(engine.Catalogs.Of(cluster, database.Id))
               let shards = map.FindAll(home)
               select new DatabaseOverview
               {
                   Name = database.Id.IsDefault ? engine.ClusterName : database.Name,
                   IsColocated = home != SlotRange.All || shards.Count == 1,
                   IsByParent = database.IsByParent,
                   Home = new SlotSpan(home.First, home.Last),
                   Shards = [.. shards.Select(static shard => shard.Shard.Value)],
                   Leaders = Sort(shards.Select(shard => router.GetLeader(shard.Shard)).OfType<string>()),
                   Nodes = Sort(shards.SelectMany(static shard => shard.Nodes)),
               },
        ];

        static string[] Sort(IEnumerable<string> nodes) => [.. nodes.Distinct(StringComparer.Ordinal).Order(StringComparer.Ordinal)];
    }
}
