using ShardForge.Sql;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.Concurrency;

/// <summary>Constraints hold, and each row changes once, when two transactions meet at the same rows.</summary>
[Spread]
public sealed class InterleavedConstraintTests
{
    private ShardForgeCluster _node = null!;

    [SetUp]
    public async Task OpenAsync() => _node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 2 });

    [TearDown]
    public async Task CloseAsync() => await _node.DisposeAsync();

    [TestCase("update t set n = n + 1 from s where g = s.i", "2|1 5|1")]
    [TestCase("delete from t using s where g = s.i and n = 0", "")]
    [TestCase("merge into t using s on g = s.i when matched then update set n = n + 1", "21000")]
    public async Task R45_A_row_with_two_join_partners_is_changed_once_after_it_has_moved(string text, string answer)
    {
        await _node.RunAsync("""
            create table t (id int primary key, g int, n int); insert into t values (1, 1, 0), (2, 2, 0);
            create table s (i int); insert into s values (1), (2), (1)
            """);
        await using ShardForgeConnection holder = await _node.OpenAsync("begin; update t set id = 5 where id = 1");
        Assert.That(await AnswerAsync(_node.RunAfterCommitOfAsync(holder, $"{text}; select id, n from t order by id")), Is.EqualTo(answer));
    }

    [TestCase("unique nulls not distinct (a) @", "null, 1", "null, 2", "23505")]
    [TestCase("unique (a) @", "1.0, 1", "1.00, 2", "23505")]
    [TestCase("exclude (a with =) @", "1.0, 1", "1.00, 2", "23P01")]
    [TestCase("exclude using gist (numrange(a, a + 1) with -|-) @", "1, 1", "2, 2", "23P01")]
    [TestCase("exclude using gist (a with <>, b with =) @", "1, 1", "2, 1", "23P01")]
    public async Task An_update_into_a_conflict_waits_for_the_writer_of_the_other_row(string rule, string one, string other, string state)
    {
        await _node.RunAsync("create extension btree_gist");
        foreach (string timing in (string[])["", "deferrable", "initially deferred"])
        {
            await _node.RunAsync($"""
                drop table if exists t;
                create table t (id int primary key, a numeric, b int, {rule.Replace("@", timing, StringComparison.Ordinal)});
                insert into t values (1, 10, 10), (2, 20, 20)
                """);
            await using ShardForgeConnection holder = await _node.OpenAsync($"begin; update t set (a, b) = ({one}) where id = 1");
            Assert.That(await _node.RunAfterCommitOfAsync(holder, $"begin; update t set (a, b) = ({other}) where id = 2; commit")
                .StateAsync(), Is.EqualTo(state), timing);
        }
    }

    [TestCase("insert into c values (1)", "delete from p", "23503")]
    [TestCase("insert into c values (1)", "update p set id = 2", "23503")]
    [TestCase("delete from p", "insert into c values (1)", "23503")]
    [TestCase("delete from p; commit; insert into p values (1)", "insert into c values (1)", "done")]
    [TestCase("insert into p values (2)", "insert into c values (2)", "done")]
    public async Task A_deferred_foreign_key_sees_what_others_commit_before_its_check(string meanwhile, string own, string state)
    {
        await _node.RunAsync("""
            create table p (id int unique); insert into p values (1); create table c (p int references p (id) initially deferred)
            """);

        // A parent is locked by its own change, but not by a child before the check of that.
        bool isChildOpen = own.StartsWith("insert", StringComparison.Ordinal);
        await using ShardForgeConnection session = await _node.OpenAsync($"begin; {(isChildOpen ? own : "table c")}");
        await _node.RunAsync(meanwhile);
        Assert.That(await session.RunAsync($"{(isChildOpen ? "select" : own)}; commit").StateAsync(), Is.EqualTo(state));
    }

    [Test]
    public async Task A_snapshot_leaves_no_orphan_of_a_child_that_it_cannot_see(
        [Values("repeatable read", "serializable")] string level,
        [Values("no action", "restrict", "cascade", "set null", "no action initially deferred")] string action)
    {
        await _node.RunAsync($"""
            create table p (id int primary key); insert into p values (1); create table c (p int references p on delete {action})
            """);
        await using ShardForgeConnection session = await _node.OpenAsync($"begin isolation level {level}; table p");
        await _node.RunAsync("insert into c values (1)");
        Assert.That(await session.RunAsync("delete from p; commit").StateAsync(), Is.AnyOf("done", "23503", "40001"));
        Assert.That(await _node.RunAsync("select count(*) from c where p is not null and p not in (table p)"), Is.EqualTo("0"));
    }

    [TestCase("alter table c drop pad", "")]
    [TestCase("alter table c alter p type int8", "")]
    [TestCase("alter table c rename p to q", "")]
    [TestCase("alter table c drop constraint k", "1")]
    [TestCase("alter table c drop constraint k, add constraint l foreign key (id) references o on delete cascade", "1")]
    public async Task A_cascade_that_waits_for_its_child_table_follows_the_new_definition(string change, string left)
    {
        await _node.RunAsync("""
            create table o (id int primary key); insert into o values (1); create table p (id int primary key); insert into p values (1);
            create table m (id int primary key references p on delete cascade); insert into m values (1);
            create table c (pad int, id int, p int constraint k references m on delete cascade); insert into c values (0, 1, 1)
            """);
        await using ShardForgeConnection holder = await _node.OpenAsync($"begin; {change}");
        Assert.That(await _node.RunAfterCommitOfAsync(holder, "delete from p; select id from c"), Is.EqualTo(left));
    }

    private static async Task<string> AnswerAsync(Task<string> running) =>
        await running.StateAsync() is not "done" and var state ? state : await running;
}
