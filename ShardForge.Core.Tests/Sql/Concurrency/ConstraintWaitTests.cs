using ShardForge.Sql;
using ShardForge.Testing;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.Concurrency;

/// <summary>Who waits for whom under exclusion constraints and deferrable keys. The expected results are PostgreSQL's.</summary>
[TestFixture(1)]
[TestFixture(3)]
[Spread]
public sealed class ConstraintWaitTests(int nodes)
{
    private const string Early = "insert into b values (2, 1, '[10,15)')", Late = "insert into b values (3, 1, '[14,19)')";
    private const string Skips = " on conflict do nothing";

    private ShardForgeTestCluster _cluster = null!;

    [OneTimeSetUp]
    public async Task StartAsync()
    {
        _cluster = await ShardForgeTestCluster.StartAsync(new() { Nodes = nodes, ShardCount = 3 });
        await _cluster[0].RunAsync("""
            create extension btree_gist;
            create table b (id int primary key, room int, during int4range, exclude using gist (room with =, during with &&));
            create table d (id int, during int4range, exclude using gist (during with &&) deferrable initially deferred);
            create table k (id int unique deferrable)
            """);
    }

    [OneTimeTearDown]
    public async Task StopAsync() => await _cluster.DisposeAsync();

    [SetUp]
    public Task FillAsync() => _cluster[0].RunAsync(
        "delete from b; delete from d; delete from k; insert into b values (1, 1, '[1,5)'); insert into k values (1)");

    [TestCase(Early, Late, "commit", "23P01", "1 2")]
    [TestCase(Early, Late, "rollback", "done", "1 3")]
    [TestCase("savepoint s; " + Early, Late, "rollback to s", "done", "1 3")]
    [TestCase(Early + "; delete from b where id = 2", Late, "commit", "done", "1 3")]
    [TestCase(Early, Late + Skips, "commit", "done", "1 2")]
    [TestCase(Early + Skips, Late + Skips, "rollback", "done", "1 3")]
    [TestCase(Early, Late + " on conflict (id) do update set room = 9", "commit", "23P01", "1 2")]
    [TestCase(Early, "update b set during = '[9,11)'", "commit", "23P01", "1 2")]
    [TestCase("update b set during = '[1,15)'", Late, "commit", "23P01", "1")]
    [TestCase("delete from b", "insert into b values (3, 1, '[4,9)')", "commit", "done", "3")]
    [TestCase("delete from b", "insert into b values (3, 1, '[4,9)')", "rollback", "23P01", "1")]
    [TestCase("update b set room = 2", "insert into b values (3, 1, '[4,9)')" + Skips, "commit", "done", "1 3")]
    [TestCase(Early, Late + ", (4, 2, '[1,5)')", "insert into b values (4, 2, '[1,5)'); commit", "23P01", "1 2 4")]
    [TestCase("insert into d values (1, '[1,5)')", "insert into d values (2, '[4,9)')", "commit", "23P01", "1")]
    [TestCase("insert into d values (1, '[1,5)')", "insert into d values (2, '[4,9)')", "rollback", "done", "1")]
    [TestCase("delete from k", "insert into k values (1)", "commit", "done", "1")]
    [TestCase("delete from k", "insert into k values (1)", "rollback", "23505", "1")]
    public async Task R110_the_second_writer_waits_for_the_outcome(string first, string second, string end, string state, string ids)
    {
        await using ShardForgeConnection holder = await OpenAsync(0, $"begin; {first}"), waiter = await OpenAsync(1, "select 1");
        (int waiting, int holding) = (await waiter.PidAsync(), await holder.PidAsync());
        Task<string> result = waiter.RunAsync(second).StateAsync();
        await _cluster[0].UntilBlockedAsync(waiting, holding);
        await holder.RunAsync(end);

        Assert.That((await result, await _cluster[0].RunAsync("select id from b order by id")), Is.EqualTo((state, ids)));
    }

    [Test]
    public async Task Rows_that_do_not_conflict_never_wait([Values("", Skips)] string clause)
    {
        await using ShardForgeConnection one = await OpenAsync(0, $"begin; insert into b values (2, 1, '[5,6)'){clause}");
        await using ShardForgeConnection other = await OpenAsync(1, $"begin; insert into b values (3, 2, '[5,6)'){clause}");
        await one.RunAsync($"insert into b values (4, 2, '[6,7)'){clause}; select from b where id = 1 for update");
        await other.RunAsync($"insert into b values (5, 1, '[6,7)'){clause}; insert into b values (6, 1, '[1,2)'){Skips}; commit");
        await one.RunAsync("commit");

        Assert.That(await _cluster[0].RunAsync("select id from b order by id"), Is.EqualTo("1 2 3 4 5"));
    }

    [Test]
    public async Task A_deferred_constraint_waits_at_the_commit_of_the_later_writer()
    {
        await using ShardForgeConnection first = await OpenAsync(0, "begin; insert into d values (1, '[1,5)')");
        await using ShardForgeConnection second = await OpenAsync(1, "begin; insert into d values (2, '[4,9)')");
        (int waiting, int holding) = (await second.PidAsync(), await first.PidAsync());
        Task<string> commit = second.RunAsync("commit").StateAsync();
        await _cluster[0].UntilBlockedAsync(waiting, holding);
        await first.RunAsync("commit");

        Assert.That(await commit, Is.EqualTo("23P01"));
    }

    [Test]
    public async Task R110_claims_end_with_their_rows([Values("commit", "rollback", "rollback to s")] string end)
    {
        await using ShardForgeConnection session = await OpenAsync(0, $"begin; savepoint s; {Early}");
        Assert.That(_cluster[0].Node.Sql.Locks.Claims.IsEmpty, Is.False);
        await session.RunAsync(end);

        Assert.That(_cluster[0].Node.Sql.Locks.Claims.IsEmpty, Is.True);
    }

    [Test]
    public async Task Crossed_bookings_are_a_deadlock()
    {
        const string Begin = "set deadlock_timeout = '20ms'; begin; insert into b values";
        await using ShardForgeConnection one = await OpenAsync(0, $"{Begin} (2, 2, '[1,5)')");
        await using ShardForgeConnection other = await OpenAsync(1, $"{Begin} (3, 3, '[1,5)')");

        Assert.That(await Task.WhenAll(one.RunAsync("insert into b values (4, 3, '[1,5)')").StateAsync(),
            other.RunAsync("insert into b values (5, 2, '[1,5)')").StateAsync()), Is.EquivalentTo(["done", "40P01"]));
    }

    [Test]
    public async Task An_exclusion_constraint_is_checked_after_each_row() => Assert.That(
        await _cluster[0].RunAsync("insert into b values (2, 2, '[1,5)'); update b set room = room + 1").StateAsync(), Is.EqualTo("23P01"));

    private Task<ShardForgeConnection> OpenAsync(int node, string text) => _cluster[node % nodes].OpenAsync(text);
}
