using ShardForge.Sql;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.Sessions;

/// <summary>WHERE CURRENT OF changes the row that the cursor has fetched, whatever has become of its primary key.</summary>
public sealed class CurrentRowTests
{
    private const string Table = "create table t (id int primary key, what text); insert into t values (1, 'fetched'), (5, 'other')";
    private const string Mark = "update t set what = what || '!' where current of walk";
    private const string Rows = "select id || what from t order by id";

    private static readonly string[][] s_changes =
    [
        ["update t set id = 2 where id = 1; insert into t values (1, 'new')", "1new 2fetched! 5other"],
        ["update t set id = 2 where id = 1; update t set id = 1 where id = 5; update t set id = 5 where id = 2", "1other 5fetched!"],
        ["update t set id = 2 where id = 1; update t set id = 1 where id = 2", "1fetched! 5other"],
        ["delete from t where id = 1; insert into t values (1, 'new')", "1new 5other"],
        ["delete from t where id = 1; update t set id = 1", "1other"],
        ["update t set id = 2 where id = 1; delete from t where id = 2; insert into t values (2, 'new'), (1, 'new')", "1new 2new 5other"],
        ["insert into t values (1, '') on conflict (id) do update set id = 3", "3fetched! 5other"],
    ];

    [TestCaseSource(nameof(s_changes))]
    public async Task It_follows_the_changes_of_its_own_transaction(string change, string rows)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false });
        await using ShardForgeConnection session = await node.OpenAsync("select 1");
        foreach ((string before, string locking) in ((string, string)[])[
            ($"{Table}; begin", "for update"), ($"{Table}; begin", ""), ($"begin; {Table}", "for update")])
        {
            foreach (string statement in before.Split("; "))
                await session.RunAsync(statement);
            await session.RunAsync($"declare walk cursor for select * from t where id = 1 {locking}; fetch walk; {change}; {Mark}");
            Assert.That(await session.RunAsync(Rows), Is.EqualTo(rows), $"{before} {locking}");
            await session.RunAsync("commit; drop table t");
        }
    }

    [TestCaseSource(nameof(s_changes))]
    public async Task It_follows_the_changes_of_another_transaction(string change, string rows)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false });
        await node.RunAsync(Table);
        await using ShardForgeConnection session = await node.OpenAsync("begin; declare walk cursor for select * from t where id = 1");
        await session.RunAsync("fetch walk");
        await node.RunAsync(change);
        await session.RunAsync(Mark);
        Assert.That(await session.RunAsync(Rows), Is.EqualTo(rows));
    }

    [TestCase("delete from t where id = 1", "insert into t values (1, 'new')", "1new 5other")]
    [TestCase("update t set id = 2 where id = 1", "insert into t values (1, 'new'); update t set id = 3 where id = 2",
        "1new 3fetched! 5other")]
    [TestCase("select 1", "savepoint s; update t set id = 2 where id = 1; rollback to s", "1fetched! 5other")]
    [TestCase("select 1", "update t set id = 2 where current of walk; update t set id = id + 1 where current of walk", "3fetched! 5other")]
    public async Task It_follows_a_row_through_several_steps(string ofOther, string own, string rows)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false });
        await node.RunAsync(Table);
        await using ShardForgeConnection session = await node.OpenAsync("begin; declare walk cursor for select * from t where id = 1");
        await session.RunAsync("fetch walk");
        await node.RunAsync(ofOther);
        await session.RunAsync($"{own}; {Mark}");
        Assert.That(await session.RunAsync(Rows), Is.EqualTo(rows));
    }

    [Test]
    public async Task It_follows_a_row_whose_move_it_has_waited_for()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false });
        await node.RunAsync(Table);
        await using ShardForgeConnection session = await node.OpenAsync("begin; declare walk cursor for select * from t where id = 1");
        await using ShardForgeConnection other = await node.OpenAsync("begin; update t set id = 2 where id = 1");
        Task<string> marking = session.RunAsync($"fetch walk; {Mark}");
        await SqlCalls.UntilAsync(async () => await node.RunAsync("select count(*) from pg_locks where not granted") != "0", "the wait");
        await other.RunAsync("insert into t values (1, 'new'); commit");
        await marking;
        Assert.That(await session.RunAsync(Rows), Is.EqualTo("1new 2fetched! 5other"));
    }

    [Test]
    public async Task It_follows_a_row_that_has_moved_before_its_fetch()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false });
        await node.RunAsync(Table);
        await node.RunAsync("""
            do $$ declare walk cursor for select * from t where id = 5; begin
                open walk; update t set id = id + 10; insert into t values (5, 'new'); move walk; delete from t where current of walk;
            end $$
            """);
        Assert.That(await node.RunAsync(Rows), Is.EqualTo("5new 11fetched"));
    }

    [Test]
    [Category("Slow")]
    public async Task It_refuses_a_changed_row_after_too_many_moves_but_follows_an_unchanged_one()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false });
        await node.RunAsync($"{Table}; insert into t select generate_series(6, 100010), ''");
        await using ShardForgeConnection session = await node.OpenAsync("""
            begin; declare walk cursor for select * from t where id <= 5 order by id; update t set id = -id where id > 1; fetch walk
            """);
        await session.RunAsync($"update t set id = 0 where current of walk; {Mark}");
        Assert.That(await session.RunAsync("select what from t where id = 0"), Is.EqualTo("fetched!"));
        Assert.That(await session.RunAsync($"fetch walk; {Mark}").StateAsync(), Is.EqualTo("54000"));
    }
}
