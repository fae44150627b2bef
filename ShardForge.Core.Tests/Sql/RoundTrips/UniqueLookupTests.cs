using ShardForge.Sql;
using ShardForge.Testing;
using ShardForge.Tests.Sql.Concurrency;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.RoundTrips;

/// <summary>A query for one value of a unique index returns only what some moment had.</summary>
[Spread]
public sealed class UniqueLookupTests
{
    private ShardForgeTestCluster _cluster = null!;

    [OneTimeSetUp]
    public async Task StartAsync()
    {
        _cluster = await TestSettings.StartHealthyClusterAsync(nodes: 3);
        _cluster.DelayLinks(TimeSpan.FromMilliseconds(1));
    }

    [OneTimeTearDown]
    public async Task StopAsync() => await _cluster.DisposeAsync();

    [SetUp]
    public void PrintSeed() => TestContext.Out.WriteLine($"seed {_cluster.Seed}");

    [TestCase("plain", "(email)", "email = 'a'")]
    [TestCase("computed", "(upper(email))", "upper(email) = 'A'")]
    [TestCase("partial", "(email) where note is not null", "email = 'a' and note is not null")]
    public async Task A_value_that_moves_between_rows_is_always_found_in_its_row(string table, string key, string condition)
    {
        string query = $"select email, note from {table} where {condition}";
        await using ShardForgeConnection writer = await _cluster[0].OpenAsync($"""
            create table {table} (id int primary key, email text, note text); create unique index on {table} {key};
            insert into {table} select i, case i when 0 then 'a' else 'x' || i end, 'n' from generate_series(0, 499) i; analyze {table}
            """);
        Assert.That(await writer.RunAsync($"explain {query}"), Does.Contain("Index Scan").And.Contain("short_scan"));
        Task moving = MoveAsync();
        await Task.WhenAll([moving, .. Enumerable.Range(0, 6).Select(ReadAsync)]);

        async Task MoveAsync()
        {
            for (int id = 1; id <= 25; id++)
            {
                await writer.RunAsync(
                    $"update {table} set email = null where id = {id - 1}; update {table} set email = 'a' where id = {id}");
            }
        }

        async Task ReadAsync(int number)
        {
            await using ShardForgeConnection reader = await _cluster[number % 3].OpenAsync(number < 3 ? "select 1" : "begin");
            while (!moving.IsCompleted)
            {
                Assert.That(await reader.RunAsync(query), Is.EqualTo("a|n"));
                await Task.Yield();
            }
        }
    }

    [Test]
    public async Task A_repeated_lookup_sees_own_writes_a_new_schema_and_a_transaction_snapshot()
    {
        const string Query = "select * from account where email = 'e7'";
        await _cluster[0].RunAsync("""
            create table account (id int primary key, email text unique, n int);
            insert into account select i, 'e' || i, 0 from generate_series(1, 500) i
            """);
        for (int node = 0; node < 3; node++)
        {
            await using ShardForgeConnection session = await _cluster[node].OpenAsync(Query);
            Assert.That(await session.RunAsync(Query), Is.EqualTo("7|e7|0"));
            await session.RunAsync("begin; delete from account where id = 7; insert into account values (0, 'e7', 1)");
            Assert.That(await session.RunAsync(Query), Is.EqualTo("0|e7|1"));
            await session.RunAsync("rollback");
            await session.RunAsync("begin isolation level repeatable read");
            Assert.That(await session.RunAsync(Query), Is.EqualTo("7|e7|0"));
            await _cluster[0].RunAsync("delete from account where id = 7");
            Assert.That(await session.RunAsync(Query), Is.EqualTo("7|e7|0"));
            await session.RunAsync("commit");
            Assert.That(await session.RunAsync(Query), Is.Empty);
            await _cluster[0].RunAsync("alter table account add m int default 5; insert into account values (7, 'e7', 0)");
            Assert.That(await session.RunAsync(Query), Is.EqualTo("7|e7|0|5"));
            await _cluster[0].RunAsync("alter table account drop m");
        }
    }
}
