using ShardForge.Sql;
using ShardForge.Tests.Sql.Concurrency;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.Planning;

/// <summary>A row changes from 1 to 2 while a statement with a subquery waits to lock it. The answers are those of PostgreSQL.</summary>
public sealed class SemiJoinRecheckTests
{
    [TestCase("exists (select from u where u.g = t.g and u.n >= t.n)", "2")]
    [TestCase("exists (select from u where u.g = t.g and u.n > t.n)", "")]
    [TestCase("n + 1 in (select n from u)", "")]
    [TestCase("not exists (select from u where u.g = t.g and u.n <= t.n)", "2")]
    [TestCase("n not in (select n from u)", "")]
    public async Task The_recheck_keeps_the_match_of_a_join_and_evaluates_not_in_again(string condition, string expected)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 1 });
        await node.RunAsync("create table t (g int primary key, n int not null); create table u (g int, n int not null);"
            + "insert into t values (1, 1); insert into u values (1, 2)");
        foreach (string statement in (string[])[
            $"select n from t where {condition} for update", $"update t set n = n where {condition} returning n"])
        {
            await node.RunAsync("update t set n = 1");
            await using ShardForgeConnection writer = await node.OpenAsync("begin; update t set n = 2");
            await using ShardForgeConnection waiter = await node.OpenAsync("begin");
            (int writerId, int waiterId) = (await writer.PidAsync(), await waiter.PidAsync());
            Task<string> waiting = waiter.RunAsync(statement);
            await node.UntilBlockedAsync(waiterId, writerId);
            await writer.RunAsync("commit");
            Assert.That(await waiting, Is.EqualTo(expected), statement);
            await waiter.RunAsync("rollback");
        }
    }
}
