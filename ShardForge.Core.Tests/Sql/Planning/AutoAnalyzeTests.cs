using ShardForge.Sql;
using ShardForge.Testing;
using ShardForge.Tests.Sql.Monitoring;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.Planning;

/// <summary>Tests that tables are analyzed in the background, and that no statement notices.</summary>
public sealed class AutoAnalyzeTests
{
    private const string Outbox = """
        create table outbox (id int primary key, state text not null, created int not null);
        create index on outbox (state);
        create index on outbox (created);
        insert into outbox select i, case when i > 2995 then 'waiting' else 'sent' end, i from generate_series(1, 3000) i
        """;

    private const string Poll = "select * from outbox where state = 'waiting' order by created limit 10";

    [Test]
    [Category("Slow")]
    public async Task Cached_plans_on_all_nodes_follow_the_data([Values(1, 3)] int nodeCount)
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(new() { Nodes = nodeCount });
        ShardForgeCluster[] nodes = [.. Enumerable.Range(0, nodeCount).Select(i => Hurry(cluster[i]))];
        await nodes[^1].RunAsync(Outbox);
        await UntilFewAsync(Poll);

        // The number of rows stays, so only the count of changes can tell.
        await nodes[0].RunAsync("update outbox set state = case when id > 2995 then 'sent' else 'waiting' end");
        await UntilFewAsync(Poll);
        await UntilFewAsync(Poll.Replace("waiting", "sent", StringComparison.Ordinal));

        async Task UntilFewAsync(string query)
        {
            foreach (ShardForgeCluster node in nodes)
            {
                await using ShardForgeConnection connection = await node.Sql.OpenConnectionAsync();
                await SqlCalls.UntilAsync(async () => (await connection.MeasureAsync(query)).RowsRead < 100, "a plan for the statistics");
            }
        }
    }

    [Test]
    [Category("Slow")]
    public async Task Setting_and_storage_parameter_switch_it_off()
    {
        await using ShardForgeCluster node = Hurry(await MonitoringCalls.OpenNodeAsync());
        await node.Settings.SetAsync("sql.auto-analyze", "off");
        await node.RunAsync("create table left_out (n int) with (autovacuum_enabled = false)");
        await node.RunAsync($"insert into left_out select generate_series(1, 4000); {Outbox}");
        await SqlCalls.UntilAsync(() => Task.FromResult(node.Node.Sql.Monitor.Changes.Find(1).Count == 2), "the changes to be counted");
        Assert.That(await node.RunAsync("select count(*) from pg_stats"), Is.EqualTo("0"));
        await node.Settings.SetAsync("sql.auto-analyze", "on");
        await SqlCalls.UntilAsync(() => Task.FromResult(node.Node.Sql.Monitor.Changes.Find(1).Count == 0), "nothing to be left to do");
        Assert.That(await node.RunAsync("select distinct tablename from pg_stats"), Is.EqualTo("outbox"));
    }

    [Test]
    [Category("Slow")]
    public async Task Open_transaction_commits_although_its_table_was_analyzed(
        [Values("repeatable read", "serializable")] string level, [Values("analyze outbox", "drop table outbox")] string statement)
    {
        await using ShardForgeCluster node = Hurry(await MonitoringCalls.OpenNodeAsync());
        await node.Settings.SetAsync("sql.auto-analyze", "off");
        await node.RunAsync(Outbox);
        await using ShardForgeConnection connection = await node.OpenAsync(
            $"begin isolation level {level}; select count(*) from pg_stats; update outbox set created = 0 where id = 1; {Poll}");
        await node.Settings.SetAsync("sql.auto-analyze", "on");
        await node.UntilAnswerAsync("select reltuples from pg_class where relname = 'outbox'", "3000");
        await connection.RunAsync(statement);
        await connection.RunAsync("commit");
    }

    [Test]
    [Category("Slow")]
    public async Task Changes_count_when_their_transaction_commits()
    {
        await using ShardForgeCluster node = Hurry(await MonitoringCalls.OpenNodeAsync());
        await node.RunAsync("create table late (n int); create table early (n int)");
        await using ShardForgeConnection open = await node.OpenAsync("begin; insert into late select generate_series(1, 900)");
        await node.RunAsync("insert into early select generate_series(1, 600)");
        await node.UntilAnswerAsync("select tablename from pg_stats", "early");
        await open.RunAsync("commit");
        await node.UntilAnswerAsync("select count(*) from pg_stats", "2");
    }

    private static ShardForgeCluster Hurry(ShardForgeCluster node)
    {
        node.Node.Sql.AutoAnalyze.Round = TimeSpan.FromMilliseconds(50);
        return node;
    }
}
