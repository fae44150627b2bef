using ShardForge.Consensus;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows;
using ShardForge.Sql.Rows.CatalogStore;
using ShardForge.Sql.Rows.Encodings;
using ShardForge.Sql.Types;
using ShardForge.Transactions;

namespace ShardForge.Sql.Session.Databases;

/// <summary>Finds a database's leader: the node that leads the shard of its sequences and, until that splits, of all its rows.</summary>
/// <remarks>The answer only places sessions, which work on any node. So it may be out of date.</remarks>
internal static class DatabaseLeader
{
    /// <summary>Whether this node leads the engine's database, as far as it knows without I/O.</summary>
    public static bool IsHere(SqlEngine engine)
    {
        CatalogImage cluster = engine.Catalogs.Versions.Last?.Item2 ?? CatalogImage.Empty;
        TransactionContext context = engine.Client.Context;
        return cluster.Databases.Find(engine.Database) is { } database && context.Router.Maps.Current is { } map
            && context.FindLocalReplica?.Invoke(map.Find(SlotOf(cluster, database)).Shard) is { Status.Role: RaftRole.Leader };
    }

    /// <summary>Returns the hash that places the rows of a tenant.</summary>
    public static Slot HashOf(SqlType type, SqlValue tenant) => TableKey.SlotOf([type], [tenant]);

    /// <summary>Finds the leader of the tenant with a hash in a database.</summary>
    /// <returns>The node, or null if there is no such database or the shard has no leader.</returns>
    public static async Task<string?> FindAsync(SqlEngine engine, string name, Slot tenant, CancellationToken cancellationToken)
    {
        try
        {
            CatalogImage cluster = await engine.Catalogs.Versions.ReadLatestAsync(engine.Client, cancellationToken).ConfigureAwait(false);
            if (cluster.Databases.Find(name, engine.ClusterName) is not { } database)
                return null;

            // A node without a replica of the shard learns its leader from the answer to a read of any key there.
            TransactionContext context = engine.Client.Context;
            Slot slot = (Homes.Of(cluster, database) ?? SlotRange.All).Place(tenant);
            byte[] key = NamespaceKey.Create(KeyNamespace.Tables, NamespaceKey.BytesOf(CatalogRows.VersionKey), slot);
            await context.Reads.AskAsync(key, readAt: null, cancellationToken).ConfigureAwait(false);
            return context.Router.GetLeader(context.Router.Maps.Current!.Find(slot).Shard);
        }
        catch (ShardForgeException)
        {
            return null;
        }
    }

    private static Slot SlotOf(CatalogImage cluster, DatabaseEntry database) =>
        Homes.SystemSlotOf(Homes.Of(cluster, database) ?? SlotRange.All);
}
