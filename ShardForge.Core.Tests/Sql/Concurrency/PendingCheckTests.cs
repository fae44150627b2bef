using ShardForge.Sql;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.Concurrency;

/// <summary>Tests DDL beside foreign key checks. The expected SQLSTATEs are PostgreSQL's.</summary>
public sealed class PendingCheckTests
{
    private const string NewChild = "insert into c values (1, 1, 0)", DeletedParent = "delete from p where id = 2";

    private ShardForgeCluster _node = null!;

    [OneTimeSetUp]
    public async Task StartAsync()
    {
        _node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await _node.RunAsync("""
            create table p (id int primary key, n int); insert into p values (1, 0), (2, 0);
            create table c (id int primary key, p int constraint fk references p deferrable initially deferred, n int);
            create index ci on c (n); insert into c values (9, 1, 0); create table immediate (p int references p);
            create table u (id int primary key, n int unique deferrable initially deferred); insert into u values (1, 1)
            """);
    }

    [OneTimeTearDown]
    public async Task StopAsync() => await _node.DisposeAsync();

    [TestCase(NewChild, "alter table c alter n set default 1", "55006")]
    [TestCase(NewChild, "alter table c alter n type bigint", "55006")]
    [TestCase(NewChild, "alter table c drop constraint fk", "55006")]
    [TestCase(NewChild, "drop table c", "55006")]
    [TestCase(NewChild, "drop schema public cascade", "55006")]
    [TestCase(NewChild, "truncate p cascade", "55006")]
    [TestCase(NewChild, "alter table p alter n set default 1", "done")]
    [TestCase(NewChild, "alter table c rename n to m", "done")]
    [TestCase(NewChild, "drop index ci", "done")]
    [TestCase(NewChild, "drop table p cascade", "done")]
    [TestCase(DeletedParent, "alter table p alter n set default 1", "55006")]
    [TestCase(DeletedParent, "alter table c drop constraint fk", "55006")]
    [TestCase(DeletedParent, "drop table p cascade", "55006")]
    [TestCase(DeletedParent, "drop table c", "done")]
    [TestCase("insert into c values (1, null, 0)", "alter table c alter n set default 1", "55006")]
    [TestCase("update c set p = null", "alter table c add m int", "done")]
    [TestCase($"{NewChild}; set constraints all immediate", "drop table c", "done")]
    [TestCase(NewChild, "alter table p alter n type text; set constraints all immediate", "done")]
    [TestCase("insert into c values (1, 7, 0)", "alter table p alter n type text; set constraints all immediate", "23503")]
    [TestCase(NewChild, "reindex table c; set constraints all immediate", "done")]
    [TestCase("insert into c values (1, 7, 0)", "reindex table c; update c set id = -id; set constraints all immediate", "23503")]
    [TestCase("delete from p where id = 1", "truncate c; set constraints all immediate", "done")]
    [TestCase("delete from p where id = 1", "alter table c alter n type text; set constraints all immediate", "23503")]
    [TestCase("insert into u values (2, 2)", "truncate u; set constraints all immediate", "done")]
    [TestCase("insert into u values (2, 2)", "alter table u alter id type text; set constraints all immediate", "done")]
    [TestCase("insert into u values (2, 1)", "alter table u add m int", "55006")]
    [TestCase("insert into u values (2, 2)", "reindex table u; update u set n = 2; set constraints all immediate", "23505")]
    public async Task A_table_with_a_pending_check_cannot_be_changed(string write, string change, string expected)
    {
        await using ShardForgeConnection session = await _node.OpenAsync($"begin; {write}");
        Assert.That(await session.RunAsync(change).StateAsync(), Is.EqualTo(expected));
        await session.RunAsync("rollback");
    }

    [Test]
    public async Task A_temporary_table_is_dropped_at_the_commit_after_its_checks() => Assert.That(await _node.RunAsync("""
        begin; create temp table t (id int primary key, p int references t deferrable initially deferred) on commit drop;
        insert into t values (1, 1); commit
        """).StateAsync(), Is.EqualTo("done"));

    [Test]
    public async Task A_new_row_with_a_null_reference_waits_for_the_parent_table_but_does_not_keep_its_lock()
    {
        await using ShardForgeConnection holder = await _node.OpenAsync("begin; lock p");
        Assert.That(await _node.RunAsync("set lock_timeout = '10ms'; insert into immediate values (null)").StateAsync(),
            Is.EqualTo("55P03"));
        await holder.RunAsync("rollback; begin; insert into immediate values (null)");
        Assert.That(await _node.RunAsync("begin; lock p nowait; commit").StateAsync(), Is.EqualTo("done"));
        await holder.RunAsync("rollback");
    }
}
