using ShardForge.Sql;
using ShardForge.Sql.Planner;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Testing;
using ShardForge.Tests.Sql.Concurrency;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.LargeTransactions;

/// <summary>Large statements keep nothing in memory for each of their rows, and lose no answer by that.</summary>
[Parallelizable(ParallelScope.All)]
public sealed class BoundedMemoryTests
{
    private const string Move = "update t set id = id + 100;";

    [TestCase(Move, "105")]
    [TestCase(Move + Move + Move, "305")]
    [TestCase(Move + "update t set v = 1;" + Move, "205")]
    [TestCase(Move + "delete from t where id = 105", "")]
    [TestCase(Move + "savepoint s;" + Move + Move + "rollback to s; update t set id = -id", "-105")]
    [TestCase(Move + "update t set id = 500 where id = 105; insert into t values (105, 0, 0); update t set id = 600 where id = 105", "500")]
    [TestCase(Move + "update t set id = 5 where id = 106; update t set id = 500 where id = 5", "105")]
    public async Task R61_A_waiter_follows_a_row_whose_moves_were_staged(string moves, string id)
    {
        await using ShardForgeTestCluster cluster = await StagingCalls.StartAsync(nodes: 1);
        await using ShardForgeConnection large = await cluster[0].OpenAsync($"begin; {moves}");
        await using ShardForgeConnection waiter = await cluster[0].OpenAsync("select 1");
        await large.StageAsync();
        Assert.That(large.Session.Transaction.Store!.Rows.Traces.Origins, Is.Null, "no origin is left in memory");

        (int holderId, int waiterId) = (await large.PidAsync(), await waiter.PidAsync());
        Task<string> waiting = waiter.RunAsync("update t set v = 9 where code = 5 returning id");
        await cluster[0].UntilBlockedAsync(waiterId, holderId);
        await large.RunAsync("commit");
        Assert.That(await waiting, Is.EqualTo(id));
    }

    [Test]
    public async Task R61_An_autocommit_statement_stages_the_traces_of_its_moves_but_no_origins()
    {
        await using ShardForgeTestCluster cluster = await StagingCalls.StartAsync(nodes: 1);
        cluster[0].PausePublishing();
        await cluster[0].RunAsync("update t set id = id + 100");

        // A row has its old and new key, its trace, its unique entry, and its old and new entry in the other index.
        Assert.That(cluster[0].CountStaged(), Is.EqualTo(40 * 6));
        Assert.That(await cluster[0].RunAsync("select id from t where code = 5"), Is.EqualTo("105"));
    }

    [Test]
    public async Task The_result_of_a_statement_with_a_data_modifying_CTE_spills()
    {
        const string Text = "with u as (update t set v = v + 1) update other set n = n + 1";
        await using ShardForgeTestCluster cluster = await StagingCalls.StartAsync(nodes: 1);
        await using ShardForgeConnection session = await cluster[0].OpenAsync(
            "create table other as select i, 0 as n from generate_series(1, 3000) i; set work_mem = '64kB'");
        Assert.That(await session.RunAsync($"explain analyze {Text}"), Does.Contain("Temporary Files"));
        Assert.That((await session.RunAsync($"{Text} returning n")).Split(' '), Has.Length.EqualTo(3000).And.All.EqualTo("2"));
        Assert.That(await session.RunAsync("select sum(v) from t"), Is.EqualTo("80"));
    }

    [TestCase("with d as (delete from t returning *) insert into other select id from d", false, "0 40")]
    [TestCase("with u as (update t set v = 1 returning id) insert into other select id from u", false, "40 40")]
    [TestCase("with u as (update t set v = 1 returning id) delete from t using u where t.id = u.id", true, "40 0")]
    [TestCase("with u as (update leaf set v = 1 returning id) delete from tree using u where tree.id = u.id", true, "40 0")]
    public async Task A_statement_remembers_its_rows_only_if_it_can_change_one_twice(string text, bool remembers, string counts)
    {
        await using ShardForgeTestCluster cluster = await StagingCalls.StartAsync(nodes: 1);
        await using ShardForgeConnection session = await cluster[0].OpenAsync("""
            create table other (id int primary key);
            create table tree (id int primary key, v int) partition by range (id); create table leaf partition of tree default;
            insert into tree values (1, 0)
            """);
        await session.RunAsync("begin");
        await session.RunAsync(text);
        Assert.That(await session.RunAsync("select count(*) from t; select count(*) from other; table tree"),
            Does.StartWith($"{counts} 1|"));

        StatementPlan plan = CachedPlans.Of(session, text);
        StoreView view = (StoreView)session.Session.Transaction.Store!.ViewFor(plan);
        view.NoteWritten([1], value: null);
        Assert.That(view.HasWritten([1]), Is.EqualTo(remembers));
    }
}
