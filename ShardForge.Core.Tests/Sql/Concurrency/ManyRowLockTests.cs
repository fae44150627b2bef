using ShardForge.Sql;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.Concurrency;

/// <summary>A leader that locks rows reads only those again that may have changed (R59).</summary>
public sealed class ManyRowLockTests
{
    private ShardForgeCluster _node = null!;

    [SetUp]
    public async Task StartAsync()
    {
        _node = await ShardForgeCluster.OpenAsync(new() { Durable = false, ShardCount = 1 });
        await _node.RunAsync("""
            create table parent (id int primary key); insert into parent values (1);
            create table t (id int primary key, n int, parent int references parent on delete cascade);
            insert into t select i, 0, 1 from generate_series(1, 200) i; create table other (id int primary key)
            """);
    }

    [TearDown]
    public async Task StopAsync() => await _node.DisposeAsync();

    [Test]
    public async Task Rows_that_have_changed_during_a_wait_are_checked_again()
    {
        await using ShardForgeConnection holder = await _node.OpenAsync("begin; select from t where id = 1 for update");
        Task<string> sum = _node.RunAsync("select count(*), sum(n) from (select n from t order by id for update) locked");
        await SqlCalls.UntilAsync(async () => await _node.RunAsync("select count(*) from pg_locks where not granted") == "1", "the wait");
        await holder.RunAsync("update t set n = 5 where id = 170; delete from t where id = 180; commit");
        Assert.That(await sum.WaitAsync(SqlCalls.Limit), Is.EqualTo("199|5"));
    }

    [TestCase("update t set n = 5 where id = 170", "40001")]
    [TestCase("delete from t where id = 170", "40001")]
    [TestCase("insert into other select generate_series(1, 5000)", "done")]
    public async Task Repeatable_read_fails_only_if_one_of_its_rows_has_changed(string change, string state)
    {
        await using ShardForgeConnection session = await _node.OpenAsync("begin isolation level repeatable read; select count(*) from t");
        await _node.RunAsync(change);
        Assert.That(await session.RunAsync("select from t for update; delete from parent; commit").StateAsync(), Is.EqualTo(state));
    }

    [TestCase("update t set n = 5 where id = 170", "6")]
    [TestCase("delete from t where id = 170", "")]
    [TestCase("update t set id = 999 where id = 170", "")]
    [TestCase("select from t where id = 170 for update", "1")]
    public async Task A_single_row_is_read_again_if_its_holder_has_changed_it(string change, string answer)
    {
        await using ShardForgeConnection holder = await _node.OpenAsync($"begin; {change}");
        Task<string> update = _node.RunAsync("with u as (update t set n = n + 1 where id = 170 returning n) table u");
        await SqlCalls.UntilAsync(async () => await _node.RunAsync("select count(*) from pg_locks where not granted") == "1", "the wait");
        await holder.RunAsync("commit");
        Assert.That(await update.WaitAsync(SqlCalls.Limit), Is.EqualTo(answer));
    }
}
