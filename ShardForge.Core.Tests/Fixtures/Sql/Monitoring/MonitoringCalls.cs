using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.Monitoring;

/// <summary>What the tests of statistics, sizes and events have in common.</summary>
internal static class MonitoringCalls
{
    public static Task<ShardForgeCluster> OpenNodeAsync(Func<ShardForgeConfig, ShardForgeConfig>? change = null)
    {
        ShardForgeConfig config = new() { Durable = false, ShardCount = 2, OperationTimeout = SqlCalls.Limit };
        return ShardForgeCluster.OpenAsync(change?.Invoke(config) ?? config);
    }

    /// <summary>Repeats a query until it has the answer, because a busy node may answer too late to be included.</summary>
    public static async Task UntilAnswerAsync(this ShardForgeCluster node, string query, string expected)
    {
        string? last = null;
        await SqlCalls.UntilAsync(async () =>
        {
            string answer = await node.RunAsync(query);
            if (answer != expected && answer != last)
                await TestContext.Out.WriteLineAsync($"{query}: {last = answer}");
            return answer == expected;
        }, $"the answer {expected} to {query}");
    }
}
