using ShardForge.Admin;
using ShardForge.Sql;
using ShardForge.Testing;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.Databases;

/// <summary>Finds the home of a database, and disturbs it.</summary>
internal static class HomeCalls
{
    /// <summary>Describes a database, or the default one.</summary>
    public static async Task<DatabaseOverview> HomeAsync(this ShardForgeCluster node, string? database = null) =>
        (await node.Admin.GetDatabasesAsync()).First(each => database is null || each.Name == database);

    public static async Task<string> RunInAsync(this ShardForgeCluster node, string database, string text)
    {
        await using ShardForgeConnection connection = await node.Sql.ForDatabase(database).OpenConnectionAsync();
        return await connection.RunAsync(text);
    }

    /// <summary>Splits a shard of a home that has fewer than four, and moves the leader of one of its shards to another node.</summary>
    public static async Task ShakeHomeAsync(this ShardForgeTestCluster cluster, Random random, string? database = null)
    {
        DatabaseOverview home = await cluster[0].HomeAsync(database);
        int shard = home.Shards[random.Next(home.Shards.Count)];
        string? leader = (await cluster[0].Admin.GetStatusAsync()).Shards.First(each => each.Id == shard).Leader;
        if (home.Nodes.Where(node => node != leader).ToArray() is [_, ..] others)
            await cluster[0].Admin.MoveLeaderAsync(shard, others[random.Next(others.Length)]);
        if (home.Shards.Count < 4)
            await cluster[0].SplitHomeAsync(database, shard);
    }

    /// <summary>Cuts through the middle of a database's slots in one of its shards, by default the first.</summary>
    public static async Task SplitHomeAsync(this ShardForgeCluster node, string? database = null, int? shardId = null)
    {
        DatabaseOverview home = await node.HomeAsync(database);
        ShardGroupStatus shard = node.GetStatus().Shards.First(each => each.ShardId == (shardId ?? home.Shards[0]));
        await node.SplitShardAsync(
            shard.ShardId, ((Math.Max(shard.FirstSlot, home.Home.First) + Math.Min(shard.LastSlot, home.Home.Last)) / 2) + 1);
    }
}
