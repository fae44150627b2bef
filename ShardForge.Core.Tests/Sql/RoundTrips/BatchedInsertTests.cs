using ShardForge.Sql;
using ShardForge.Testing;
using ShardForge.Tests.Sql.Concurrency;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.RoundTrips;

/// <summary>The inserts of triggers and loops on three nodes: their round trips, and their waits for other sessions.</summary>
[Spread]
public sealed class BatchedInsertTests
{
    private const int Rows = 1_000;

    private ShardForgeTestCluster _cluster = null!;

    [OneTimeSetUp]
    public async Task StartAsync()
    {
        _cluster = await TestSettings.StartHealthyClusterAsync(nodes: 3);
        await _cluster[0].RunAsync($"""
            create table owner (id int primary key); insert into owner select generate_series(1, {Rows});
            create table item (id int primary key, n int); insert into item select id, 0 from owner;
            create table owned (id int primary key, owner int references owner); insert into owned select id, null from owner;
            create table audit (id bigserial primary key, at timestamptz default clock_timestamp(), item jsonb);
            create function audit() returns trigger language plpgsql as
                'begin insert into audit (item) values (to_jsonb(new)); return null; end';
            create trigger audited after update on item for each row execute function audit();
            create trigger audited after update on owned for each row execute function audit();
            create table stamped (id int primary key, n int); insert into stamped select * from item;
            create function stamp() returns trigger language plpgsql as
                'begin insert into audit (item) values (jsonb_build_array(txid_current(), new.id)); return null; end';
            create trigger audited after update on stamped for each row execute function stamp();
            create table wanted (id int primary key, owner int references owner);
            create table taken (id int primary key)
            """);
    }

    [OneTimeTearDown]
    public async Task StopAsync() => await _cluster.DisposeAsync();

    [SetUp]
    public void PrintSeed() => TestContext.Out.WriteLine($"seed {_cluster.Seed}");

    [TestCase("update item set n = n + 1")]
    [TestCase("update owned set owner = id")]
    [TestCase("update stamped set n = n + 1")]
    public async Task An_audit_trigger_needs_no_round_trip_for_each_row(string statement)
    {
        for (int node = 0; node < _cluster.Count; node++)
        {
            await using ShardForgeConnection session = await _cluster[node].OpenAsync("begin");
            int trips = await TripCalls.CountAsync(() => session.RunAsync(statement));
            await TestContext.Out.WriteLineAsync($"node {node}: {trips} round trips");
            Assert.That(trips, Is.LessThan(Rows / 10));
            Assert.That(await session.RunAsync("select count(*), max(id) - min(id) + 1 from audit"), Is.EqualTo($"{Rows}|{Rows}"));
            await session.RunAsync("rollback");
        }
    }

    [Test]
    public async Task A_loop_waits_at_a_locked_key_and_holds_only_the_keys_before_it(
        [Values("taken", "wanted")] string table, [Values("commit", "rollback")] string end)
    {
        await using ShardForgeConnection holder = await _cluster[0].OpenAsync($"delete from {table}");
        await using ShardForgeConnection waiter = await _cluster[1].OpenAsync("select 1");
        await holder.RunAsync($"begin; insert into {table} values (5)");
        (int waiting, int holding) = (await waiter.PidAsync(), await holder.PidAsync());
        Task<string> loop = waiter.RunAsync($"do 'begin for i in 1..9 loop insert into {table} values (i); end loop; end'");
        await _cluster[2].UntilBlockedAsync(waiting, holding);
        await holder.RunAsync($"insert into {table} values (6)");
        Assert.That(await _cluster[2].RunAsync($"set lock_timeout = 50; insert into {table} values (4)").StateAsync(), Is.EqualTo("55P03"));
        await holder.RunAsync(end);

        Assert.That(await loop.StateAsync(), Is.EqualTo(end == "commit" ? "23505" : "done"));
        Assert.That(await holder.RunAsync($"select count(*) from {table}"), Is.EqualTo(end == "commit" ? "2" : "9"));
    }

    [Test]
    public async Task A_routine_that_only_computes_after_its_inserts_holds_their_keys()
    {
        await using ShardForgeConnection looping = await _cluster[0].OpenAsync("delete from taken");
        int pid = await looping.PidAsync();
        Task<string> loop = looping.RunAsync("do 'begin for i in 1..3 loop insert into taken values (i); end loop; loop end loop; end'");
        await SqlCalls.UntilAsync(async () => loop.IsCompleted
            || await _cluster[1].RunAsync("begin; set lock_timeout = 50; insert into taken values (3); rollback").StateAsync() == "55P03",
            "the lock on the last key");
        await _cluster[0].RunAsync($"select pg_cancel_backend({pid})");

        Assert.That(await loop.StateAsync(), Is.EqualTo("57014"));
    }

    [Test]
    public async Task The_fast_path_can_be_switched_off()
    {
        int total = 0;
        for (int node = 0; node < _cluster.Count; node++)
        {
            await using ShardForgeConnection session = await _cluster[node].OpenAsync("begin; set enable_batched_insert = off");
            total += await TripCalls.CountAsync(() => session.RunAsync("update item set n = n + 1 where id <= 100"));
            await session.RunAsync("rollback");
        }

        Assert.That(total, Is.GreaterThanOrEqualTo(200));
    }
}
