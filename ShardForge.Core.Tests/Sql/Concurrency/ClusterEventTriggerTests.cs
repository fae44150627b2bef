using ShardForge.Sql;
using ShardForge.Testing;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.Concurrency;

/// <summary>Event triggers beside other sessions.</summary>
public sealed class ClusterEventTriggerTests
{
    [Category("Slow")]
    [Test]
    public async Task DDL_that_waits_for_a_lock_on_another_node_is_logged_once_and_without_the_changes_of_others()
    {
        await using ShardForgeTestCluster cluster = await TestSettings.StartHealthyClusterAsync(nodes: 3);
        await TestContext.Out.WriteLineAsync($"seed {cluster.Seed}");
        await cluster[0].RunAsync("""
            create table t (a int, b int, c int); create table log (n serial, line text);
            create function started() returns event_trigger language plpgsql as $$ begin insert into log (line) values (tg_tag); end $$;
            create function dropped() returns event_trigger language plpgsql as $$
            begin insert into log (line) select object_identity from pg_event_trigger_dropped_objects(); end $$;
            create event trigger started on ddl_command_start execute function started();
            create event trigger dropped on sql_drop execute function dropped()
            """);
        await using ShardForgeConnection holder = await cluster[1].OpenAsync("begin; alter table t drop column b");
        await using ShardForgeConnection waiter = await cluster[2].OpenAsync("select 1");
        (int waiting, int holding) = (await waiter.PidAsync(), await holder.PidAsync());
        Task<string> altering = waiter.RunAsync("alter table t drop column c");
        await cluster[0].UntilBlockedAsync(waiting, holding);
        await holder.RunAsync("commit");
        await altering;

        Assert.That(await holder.RunAsync("select string_agg(line, ', ' order by line) from log"),
            Is.EqualTo("ALTER TABLE, ALTER TABLE, public.t.b, public.t.c"));
    }

    [Test]
    public async Task A_new_event_trigger_commits_beside_other_DDL()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await node.RunAsync("create function nothing() returns event_trigger language plpgsql as 'begin end'");
        await using ShardForgeConnection creator =
            await node.OpenAsync("begin; create event trigger e on sql_drop execute function nothing()");
        await node.RunAsync("create table t (a int)");
        await creator.RunAsync("commit");

        Assert.That(await node.RunAsync("select count(*) from pg_event_trigger"), Is.EqualTo("1"));
    }
}
