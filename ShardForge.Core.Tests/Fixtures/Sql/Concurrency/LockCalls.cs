using System.Globalization;
using ShardForge.Sql;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.Concurrency;

/// <summary>Helpers for tests in which one session waits for another.</summary>
internal static class LockCalls
{
    public static async Task<int> PidAsync(this ShardForgeConnection session) =>
        int.Parse(await session.RunAsync("select pg_backend_pid()"), CultureInfo.InvariantCulture);

    public static Task UntilBlockedAsync(this ShardForgeCluster node, int waiter, int blocker) => SqlCalls.UntilAsync(
        async () => await node.RunAsync($"select {blocker} = any (pg_blocking_pids({waiter}))") == "t", $"{blocker} to block {waiter}");
}
