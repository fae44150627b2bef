using ShardForge.Sql;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.Concurrency;

internal static class BlockedStatements
{
    /// <summary>Runs a statement in a new session until it waits for <paramref name="holder"/>, which then commits.</summary>
    public static async Task<string> RunAfterCommitOfAsync(this ShardForgeCluster node, ShardForgeConnection holder, string statement)
    {
        await using ShardForgeConnection waiter = await node.OpenAsync("select 1");
        (int waiting, int holding) = (await waiter.PidAsync(), await holder.PidAsync());
        Task<string> result = waiter.RunAsync(statement);
        await node.UntilBlockedAsync(waiting, holding);
        await holder.RunAsync("commit");
        return await result;
    }
}
