using ShardForge.Sql;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.Execution;

/// <summary>What <c>Returning.txt</c> cannot show: concurrent changes, and the programs that were written before OLD and NEW.</summary>
public sealed class ReturningTests
{
    private const string Table = "create table t (id int primary key, n int); insert into t values (1, 1)";

    [TestCase("update t set n = n + 1 returning old.n || ' ' || new.n", "5 6")]
    [TestCase("insert into t values (1, 0) on conflict (id) do update set n = t.n + 1 returning old.n || ' ' || new.n", "5 6")]
    [TestCase("""
        with m as (merge into t using (values (1)) v (n) on t.n = v.n when matched then update set n = 0
            when not matched then insert values (2, v.n) when not matched by source then delete returning merge_action() || t.n as done)
        select done from m order by done
        """, "DELETE5 INSERT1")]
    public async Task A_statement_that_has_waited_returns_the_version_that_it_has_changed(string statement, string expected)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false });
        await node.RunAsync(Table);
        await using ShardForgeConnection other = await node.OpenAsync("begin; update t set n = 5");
        Task<string> waiting = node.RunAsync(statement);
        await SqlCalls.UntilAsync(async () => await node.RunAsync("select count(*) from pg_locks where not granted") != "0", "the wait");
        await other.RunAsync("commit");
        Assert.That(await waiting, Is.EqualTo(expected));
    }

    [Test]
    public async Task A_merge_into_a_published_table_returns_its_actions()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false });
        await node.RunAsync($"{Table}; create publication p for table t");
        Assert.That(await node.RunAsync("""
            with m as (merge into t using (values (1), (2)) v (id) on t.id = v.id when matched then update set n = 7
                when not matched then insert values (v.id, 8) returning merge_action() || new.n as done)
            select done from m order by done
            """), Is.EqualTo("INSERT8 UPDATE7"));
    }

    [Test]
    public async Task In_the_function_of_a_trigger_NEW_stays_the_row_of_the_trigger()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false });
        await node.RunAsync($"""
            {Table}; create table log (n int); create function f() returns trigger language plpgsql as
                $$begin insert into log values (100) returning new.n + log.n into new.n; return new; end$$;
            create trigger f before update on t for each row execute function f()
            """);
        Assert.That(await node.RunAsync("update t set n = 2 returning n"), Is.EqualTo("102"));
    }

    [TestCase("update t set n = 2 returning old.n")]
    [TestCase("merge into t using (select) s on true when matched then delete returning n")]
    public async Task A_stored_body_refuses_what_a_rename_could_not_follow(string body)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false });
        Assert.That(await node.RunAsync($"{Table}; create function f() returns int begin atomic {body}; end").StateAsync(),
            Is.EqualTo("0A000"));
    }
}
