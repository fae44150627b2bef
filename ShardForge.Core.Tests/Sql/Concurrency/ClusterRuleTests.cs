using ShardForge.Sql;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.Concurrency;

/// <summary>Rules beside other sessions, on three nodes. Each test has a schema of its own.</summary>
public sealed class ClusterRuleTests() : SchemaPerTestFixture(Tables)
{
    private const string Tables = """
        create table t (id serial primary key, n int); create table log (n int); create view v as select * from t;
        insert into t (n) values (0);
        create function add() returns void language plpgsql as $$ begin insert into t (n) values (1); end $$
        """;

    [TestCase("insert", "insert into t (n) values (1)")]
    [TestCase("insert", "insert into v (n) values (1)")]
    [TestCase("insert", "select add()")]
    [TestCase("update", "update t set n = n + 1 where id = 1")]
    [TestCase("delete", "delete from t where id = 0")]
    public async Task A_cached_plan_on_another_node_follows_a_new_and_a_dropped_rule(string operation, string change)
    {
        await using ShardForgeConnection writer = await OpenAsync(1);
        await using ShardForgeConnection owner = await OpenAsync(2);
        await RepeatAsync();
        await owner.RunAsync("insert into t values (0, 0)");
        await owner.RunAsync($"create rule logged as on {operation} to t do instead insert into log values (1)");
        await RepeatAsync();
        await owner.RunAsync("drop rule logged on t");
        await RepeatAsync();

        Assert.That(await owner.RunAsync("select count(*) from log"), Is.EqualTo("3"));

        async Task RepeatAsync()
        {
            for (int i = 0; i < 3; i++)
                await writer.RunAsync(change);
        }
    }

    [Test]
    public async Task A_statement_that_waited_for_a_new_rule_obeys_it([Values("t", "v")] string relation)
    {
        await using ShardForgeConnection writer = await OpenAsync(1);
        await using ShardForgeConnection owner = await OpenAsync(2);
        await owner.RunAsync($"begin; create rule kept as on delete to {relation} do instead nothing");
        (int waiting, int holding) = (await writer.PidAsync(), await owner.PidAsync());
        Task<string> deleting = writer.RunAsync("delete from v where id = 1");
        await Cluster[0].UntilBlockedAsync(waiting, holding);
        await owner.RunAsync("commit");
        await deleting;

        Assert.That(await owner.RunAsync("select count(*) from t"), Is.EqualTo("1"));
    }

    // As in PostgreSQL, the action has logged the row of the snapshot before the statement waits for the newer one.
    [Test]
    public async Task An_action_runs_once_although_its_statement_waits_for_a_row()
    {
        await using ShardForgeConnection writer = await OpenAsync(1);
        await using ShardForgeConnection holder = await OpenAsync(2);
        await holder.RunAsync("create rule logged as on update to t where new.n < 10 do insert into log values (new.n)");
        await holder.RunAsync("begin; update t set n = 10 where id = 1");
        (int waiting, int holding) = (await writer.PidAsync(), await holder.PidAsync());
        Task<string> changing = writer.RunAsync("update t set n = n + 1 where id = 1");
        await Cluster[0].UntilBlockedAsync(waiting, holding);
        await holder.RunAsync("commit");
        await changing;

        Assert.That(await holder.RunAsync("select string_agg(t.n || ' ' || log.n, ',') from t, log"), Is.EqualTo("11 1"));
    }

    [Test]
    public async Task An_action_gets_only_the_rows_that_the_policies_show_to_the_user()
    {
        await using ShardForgeConnection session = await OpenAsync(1);
        await session.RunAsync($"""
            create role limited; grant usage on schema {Schema} to limited; grant select, delete on t to limited;
            insert into t (n) values (1); alter table t enable row level security; create policy shown on t using (n = 0);
            create rule logged as on delete to t do also insert into log values (old.n)
            """);
        await session.RunAsync("set role limited; delete from t; reset role");

        Assert.That(await session.RunAsync("select string_agg(n::text, ',') from log"), Is.EqualTo("0"));
    }

    [Test]
    public async Task A_natural_join_is_refused_because_a_new_column_would_change_it()
    {
        await using ShardForgeConnection owner = await OpenAsync(1);

        Assert.That(await owner.RunAsync("create rule r as on insert to t do also select from t natural join log").StateAsync(),
            Is.EqualTo("0A000"));
    }
}
