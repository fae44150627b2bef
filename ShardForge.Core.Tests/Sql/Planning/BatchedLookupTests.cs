using System.Globalization;
using System.Text.RegularExpressions;
using ShardForge.Testing;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.Planning;

/// <summary>Runs lookups on a node that has no replica of most shards, and compares them with those of a single node.</summary>
[Spread]
public sealed partial class BatchedLookupTests
{
    private const string Page = "(select * from customer order by id limit 40) c";

    private ShardForgeTestCluster _cluster = null!;
    private ShardForgeCluster _single = null!;

    [OneTimeSetUp]
    public async Task StartAsync()
    {
        _cluster = await ShardForgeTestCluster.StartAsync(new()
        {
            ShardCount = 3,
            ReplicationFactor = 1,
            ElectionTimeout = TimeSpan.FromSeconds(3),
            OperationTimeout = TimeSpan.FromMinutes(1),
            ReadyTimeout = TimeSpan.FromMinutes(2),
        });
        _single = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 3 });
        foreach (ShardForgeCluster node in new[] { _cluster[0], _single })
        {
            await node.RunAsync("""
                create table customer (id int primary key, code text unique, friend int);
                create table sale (id int primary key, customer int, total int);
                create index on sale (customer);
                create table line (sale int, n int, price int, primary key (sale, n));
                insert into customer select i, 'c' || i, nullif(i * 7 % 3000, 14) from generate_series(1, 3000) i;
                insert into sale select i, case when i <= 300 then 3000 else 1 + i % 2900 end, i % 97 from generate_series(1, 12000) i;
                insert into line select i / 3, i % 3, i from generate_series(1, 15000) i
                """);
            await node.RunAsync("analyze");
        }
    }

    [OneTimeTearDown]
    public async Task StopAsync()
    {
        await _cluster.DisposeAsync();
        await _single.DisposeAsync();
    }

    [SetUp]
    public void PrintSeed() => TestContext.Out.WriteLine($"seed {_cluster.Seed}");

    [TestCase($"select (select count(*) from sale where customer = c.id) from {Page}")]
    [TestCase($"select (select sum(total) from sale where customer = c.id) from {Page}")]
    [TestCase($"select (select sum(price) from line where sale = c.id) from {Page}")]
    [TestCase($"select (select code from customer f where f.id = c.friend) from {Page}")]
    [TestCase($"select (select friend from customer f where f.code = 'c' || c.friend) from {Page}")]
    [TestCase($"select exists (select from sale where customer = c.id and total > 50) from {Page}")]
    [TestCase($"select s.* from {Page}, lateral (select * from sale where customer = c.id order by id desc limit 2) s")]
    [TestCase($"select s.* from {Page} left join lateral (select * from sale where id > c.id * 9 order by id limit 2) s on true")]
    [TestCase("select total from sale where customer = any (array(select generate_series(1, 40))) order by id")]
    [TestCase("select (select sum(total) from sale where customer = c.id) from customer c where id > 2995 order by id limit 5")]
    [TestCase("select (select array(select id from sale where customer = c.id order by id desc limit 200)) from customer c "
        + "where id > 2995 order by id limit 5")]
    [TestCase($"select case when id <> 3 then (select count(*) from sale where customer = 60 / (c.id - 3)) end from {Page}")]
    [TestCase("begin; delete from sale where customer = 2; insert into sale values (0, 3, 1000); update sale set customer = 5 where id = 1;"
        + $"select (select sum(total) from sale where customer = c.id) from {Page}; rollback")]
    [TestCase($"begin isolation level serializable; select (select sum(total) from sale where customer = c.id) from {Page}; rollback")]
    public async Task Reading_ahead_changes_no_answer(string query) =>
        Assert.That(await _cluster[0].RunAsync(query), Is.EqualTo(await _single.RunAsync(query)));

    [Test]
    public async Task A_scan_of_remote_shards_costs_more()
    {
        const string Query = "explain select * from sale where customer = 7";
        Assert.That(CostOf(await _cluster[0].RunAsync(Query)), Is.GreaterThan(2 * CostOf(await _single.RunAsync(Query))));

        static int CostOf(string plan) => int.Parse(Cost().Match(plan).Value, CultureInfo.InvariantCulture);
    }

    [GeneratedRegex(@"(?<=cost=[\d.]+\.\.)\d+")]
    private static partial Regex Cost();
}
