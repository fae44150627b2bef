using ShardForge.Sql;
using ShardForge.Testing;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.Concurrency;

/// <summary>Tests child tables (INHERITS) beside sessions on other nodes.</summary>
public sealed class InheritanceTests
{
    private ShardForgeTestCluster _cluster = null!;

    [OneTimeSetUp]
    public async Task StartAsync() => _cluster = await TestSettings.StartHealthyClusterAsync(nodes: 3);

    [OneTimeTearDown]
    public async Task StopAsync() => await _cluster.DisposeAsync();

    [SetUp]
    public Task CreateTablesAsync() => _cluster[0].RunAsync("""
        drop schema public cascade; create schema public;
        create table parent (id int, n int); create table child (own text) inherits (parent); create table loose (id int, n int);
        insert into child values (1, 0, 'a'); insert into loose values (2, 0)
        """);

    [Test]
    public async Task Truncate_names_the_tables_that_it_cascades_to_but_no_children()
    {
        await using ShardForgeConnection session =
            await _cluster[0].OpenAsync("create table a (id int primary key); create table b (a int references a)");
        List<string> heard = [];
        session.Notice += (_, notice) => heard.Add(notice.Message);
        await session.RunAsync("truncate parent, a cascade");

        Assert.That(heard, Is.EqualTo(["truncate cascades to table \"b\""]));
    }

    [TestCase("select count(ctid) from parent")]
    [TestCase("delete from loose where ctid in (select ctid from parent)")]
    public async Task The_ctid_of_a_parent_is_refused_and_not_taken_from_an_outer_table(string statement) =>
        Assert.That(await _cluster[0].RunAsync(statement).StateAsync(), Is.EqualTo("0A000"));

    [TestCase("create table late () inherits (parent)", "alter table parent add added int", "select added from late", "done")]
    [TestCase("alter table parent add added int", "create table late () inherits (child)", "select added from late", "done")]
    [TestCase("alter table loose inherit child", "alter table parent add check (id < 2)", "select 1", "23514")]
    [TestCase("alter table parent add added int", "alter table loose inherit child", "select * from parent", "42804")]
    [TestCase("alter table loose inherit child", "alter table parent inherit loose", "select * from parent", "42P07")]
    [TestCase("alter table loose inherit child", "drop table child", "select * from loose", "2BP01")]
    [TestCase("insert into child values (3, null)", "alter table parent alter n set not null", "select 1", "23502")]
    public async Task DDL_waits_for_a_change_of_the_family_and_then_sees_it(string first, string second, string check, string expected)
    {
        await using ShardForgeConnection holder = await _cluster[1].OpenAsync($"alter table loose add own text; begin; {first}");

        Assert.That(await _cluster[2].RunAfterCommitOfAsync(holder, second).StateAsync(), Is.EqualTo(expected));
        Assert.That(await _cluster[0].RunAsync(check).StateAsync(), Is.EqualTo("done"));
    }

    [TestCase("update child set n = 5, own = 'b'", "select n || own from child", "6b")]
    [TestCase("alter table child no inherit parent", "select n from child", "0")]
    [TestCase("drop table child", "select count(*) from parent", "0")]
    public async Task An_update_of_the_parent_waits_for_a_change_of_a_child(string change, string query, string expected)
    {
        await using ShardForgeConnection holder = await _cluster[1].OpenAsync($"begin; {change}");
        await _cluster[2].RunAfterCommitOfAsync(holder, "update parent set n = n + 1");

        Assert.That(await _cluster[0].RunAsync(query), Is.EqualTo(expected));
    }

    [Test]
    public async Task A_cached_query_follows_the_children_that_another_node_adds_and_removes()
    {
        await using ShardForgeConnection reader = await _cluster[1].OpenAsync("prepare q as select count(*) from parent; execute q");

        await _cluster[2].RunAsync("alter table loose inherit parent");
        Assert.That(await reader.RunAsync("execute q"), Is.EqualTo("2"));
        await _cluster[2].RunAsync("alter table child no inherit parent");
        Assert.That(await reader.RunAsync("execute q"), Is.EqualTo("1"));
    }
}
