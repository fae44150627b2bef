using ShardForge.Sql;
using ShardForge.Tests.Sql.Execution;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.Concurrency;

/// <summary>A statement waits for another transaction, and then has to fetch what that has changed from another node.</summary>
[Category("Slow")]
public sealed class RemoteRecheckTests : ClientNodeFixture
{
    private const string Merge = "merge into t using (values (1), (2)) s (id) on t.id = s.id when matched";

    [SetUp]
    public Task CreateAsync() => Server.RunAsync("""
        drop table if exists child, t, names;
        create table t (id int primary key, n int, code int unique, body text);
        insert into t select i, i, i, repeat('x', 20000) from generate_series(1, 2) i;
        create table names (id int primary key, name text); insert into names values (1, 'one'), (2, 'two'), (3, 'three');
        create table child (id int primary key references names)
        """);

    [TestCase("update t set n = length(body)", "1|30000|y 2|20000|x")]
    [TestCase("update t set n = 0 where body like 'x%'", "1|3|y 2|0|x")]
    [TestCase("delete from t where length(body) = 20000", "1|3|y")]
    [TestCase("update t set n = (select length(name) from names where names.id = t.n)", "1|5|y 2|3|x")]
    [TestCase($"{Merge} then update set n = length(body)", "1|30000|y 2|20000|x")]
    [TestCase($"{Merge} and body like 'x%' then delete when matched then update set n = 0", "1|0|y")]
    public async Task R45_A_changed_row_is_rechecked_with_its_new_large_values_and_subqueries(string statement, string rows)
    {
        await using ShardForgeConnection holder =
            await Server.OpenAsync("begin; update t set n = 3, body = repeat('y', 30000) where id = 1");
        await Client.RunAfterCommitOfAsync(holder, statement);
        Assert.That(await Server.RunAsync("select id, n, left(body, 1) from t order by id"), Is.EqualTo(rows));
    }

    [TestCase("delete from t where id = 1", "done", "3")]
    [TestCase("update t set code = 9 where id = 1", "done", "3")]
    [TestCase("update t set n = 9 where id = 1", "23505", "1")]
    public async Task A_duplicate_outside_the_conflict_target_counts_only_if_its_writer_keeps_it(string change, string state, string owner)
    {
        await using ShardForgeConnection holder = await Server.OpenAsync($"begin; {change}");
        Assert.That(await Client.RunAfterCommitOfAsync(holder, "insert into t values (3, 3, 1) on conflict (id) do nothing").StateAsync(),
            Is.EqualTo(state));
        Assert.That(await Server.RunAsync("select id from t where code = 1"), Is.EqualTo(owner));
    }

    [TestCase(1, "done")]
    [TestCase(2, "23503")]
    public async Task A_child_finds_its_parent_in_the_table_that_was_rewritten_while_it_waited(int parent, string state)
    {
        await using ShardForgeConnection holder =
            await Server.OpenAsync("begin; alter table names alter name type int using length(name); delete from names where id = 2");
        Assert.That(await Client.RunAfterCommitOfAsync(holder, $"insert into child values ({parent})").StateAsync(), Is.EqualTo(state));
    }
}
