using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.Execution;

/// <summary>Tests deep plans in a function that is computed in place, which must not block a thread for each call.</summary>
[Spread]
public sealed class SynchronousPlanTests
{
    [Category("Slow")]
    [Test]
    public async Task A_recursion_through_a_deep_plan_returns_its_result_or_ends_at_the_stack_limit()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 2 });
        string query = Enumerable.Range(0, 60).Aggregate("select case when n = 0 then 0 else deep(n - 1) + 1 end as a",
            static (inner, _) => $"select a from ({inner}) s limit 1");
        await node.RunAsync($"create function deep(n int) returns int language plpgsql immutable as $$ begin return ({query}); end $$");

        Assert.That(await node.RunAsync("select deep(2)"), Is.EqualTo("2"));
        Assert.That(await node.RunAsync("select deep(-1)").StateAsync(), Is.EqualTo("54001"));
    }
}
