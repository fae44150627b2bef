using ShardForge.Sql;
using ShardForge.Sql.Rows.Locks;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.Concurrency;

/// <summary>Tests a rewrite of a referenced table beside the writers of its children, also when their locks are lost.</summary>
public sealed class ParentRewriteTests
{
    private const string Rewrite = "alter table parent add z float default random()";

    private ShardForgeCluster _node = null!;

    [SetUp]
    public async Task StartAsync()
    {
        _node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await _node.RunAsync("""
            create table parent (id int primary key, code int unique); create table other (id int);
            create table child (id int references parent, code int references parent (code)); insert into parent values (1, 10), (2, 20)
            """);
    }

    [TearDown]
    public async Task StopAsync() => await _node.DisposeAsync();

    [Test]
    public async Task A_rewrite_does_not_wait_for_a_child_that_has_used_no_parent([Values("1, null", "null, 10")] string keys)
    {
        await using ShardForgeConnection writer = await _node.OpenAsync("begin; insert into child values (null, null)");
        await _node.RunAsync($"set lock_timeout = '20s'; {Rewrite}");
        await writer.RunAsync($"insert into child values ({keys}); commit");

        Assert.That(await _node.RunAsync("delete from parent where id = 1").StateAsync(), Is.EqualTo("23503"));
    }

    [Test]
    public async Task A_child_that_waits_for_a_rewrite_finds_its_parent([Values("1, null", "null, 10")] string keys)
    {
        await using ShardForgeConnection migration = await _node.OpenAsync($"begin; {Rewrite}");
        await using ShardForgeConnection writer = await _node.OpenAsync("begin");
        (int waiting, int holding) = (await writer.PidAsync(), await migration.PidAsync());
        Task insert = writer.RunAsync($"insert into child values ({keys}); commit");
        await _node.UntilBlockedAsync(waiting, holding);
        await migration.RunAsync("commit");
        await insert;

        Assert.That(await _node.RunAsync("delete from parent where id = 1").StateAsync(), Is.EqualTo("23503"));
    }

    [Test]
    public async Task A_transaction_can_use_a_parent_and_then_rewrite_it()
    {
        await _node.RunAsync($"begin; insert into child values (1, 10); {Rewrite}; insert into child values (2, 20); commit");
        await using ShardForgeConnection writer =
            await _node.OpenAsync("begin; savepoint s; insert into child values (1, 10); rollback to s; insert into other values (1)");
        await _node.RunAsync("alter table parent add y float default random()");

        Assert.That(await writer.RunAsync("commit; select count(*) from child"), Is.EqualTo("2"));
    }

    [Test]
    public async Task A_child_that_has_lost_its_lease_leaves_no_orphan([Values("1, null", "null, 10")] string keys)
    {
        await using ShardForgeConnection writer = await _node.OpenAsync($"begin; insert into child values ({keys})");
        await writer.LoseLeaseAsync();
        await using ShardForgeConnection migration = await _node.OpenAsync($"begin; {Rewrite}; delete from parent where id = 1");

        Assert.That(await writer.RunAsync("commit").StateAsync(), Is.EqualTo("40001"));
        Assert.That(await migration.RunAsync("commit").StateAsync(), Is.EqualTo("done"));
    }

    [TestCase("update parent set code = 11 where id = 1")]
    [TestCase("insert into child values (1, null)")]
    [TestCase("select from parent")]
    public async Task A_snapshot_does_not_see_a_table_as_empty_after_its_lock_was_lost(string statement)
    {
        await using ShardForgeConnection session =
            await _node.OpenAsync("begin isolation level repeatable read; lock parent in access share mode; select from other");
        await UnnoticedAsync(session, () => _node.RunAsync(Rewrite));

        Assert.That(await session.RunAsync(statement).StateAsync(), Is.EqualTo("40001"));
    }

    /// <summary>Runs DDL that does not see the session's table locks, as if the session's node were cut off.</summary>
    private static async Task UnnoticedAsync(ShardForgeConnection session, Func<Task> ddl)
    {
        List<(TableLock, long)> held = session.Session.TableLocks.Shared.Held, before = [.. held];
        session.Session.TableLocks.ReleaseSince(mark: 0);
        await ddl();
        held.AddRange(before);
    }
}
