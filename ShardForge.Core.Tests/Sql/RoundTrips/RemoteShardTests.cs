using ShardForge.Common;
using ShardForge.Sql;
using ShardForge.Testing;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.RoundTrips;

/// <summary>Counts the round trips and requests of queries on nodes that lack replicas of some shards, or of all.</summary>
/// <remarks>A stalled machine adds trips, so each measurement is repeated until it is within its bound.</remarks>
[Category("Slow")]
[TestFixture(5, 5, 3)]
[TestFixture(4, 3, 1)]
[Spread]
public sealed class RemoteShardTests(int nodes, int shards, int replicas)
{
    private const string Schema = """
        create type mood as enum ('sad', 'glad');
        create table customer (id int primary key, name text, email text unique);
        create table product (id int primary key, price int);
        create table sale (id int primary key, customer int, product int, day int, mood mood, note text);
        create index on sale (customer, day);
        create index on sale (mood, day);
        create table wide (id int primary key, kind text, body text);
        create index on wide (kind desc);
        insert into customer select i, 'c' || i, 'e' || i from generate_series(1, 1500) i;
        insert into product select i, i from generate_series(1, 1500) i;
        insert into sale select i, case when i > 3000 then 0 else i % 100 end, 1 + i % 70, i * 7 % 5003,
            case when i % 97 = 0 then 'sad' else 'glad' end::mood, 'n' || i from generate_series(1, 5000) i;
        insert into wide select i, 'k' || i % 2, repeat(md5(i::text), 1500) from generate_series(1, 80) i;
        analyze
        """;

    private ShardForgeTestCluster _cluster = null!, _single = null!;

    [OneTimeSetUp]
    public async Task StartAsync()
    {
        ShardForgeTestClusterOptions options = new()
        {
            Nodes = nodes,
            ShardCount = shards,
            ReplicationFactor = replicas,
            ElectionTimeout = TimeSpan.FromSeconds(3),
            OperationTimeout = SqlCalls.Limit,
            ReadyTimeout = SqlCalls.Limit,
        };
        _cluster = await ShardForgeTestCluster.StartAsync(options);
        _single = await ShardForgeTestCluster.StartAsync(options with { Nodes = 1, ReplicationFactor = 1 });
        await _cluster[0].RunAsync(Schema);
        await _single[0].RunAsync(Schema);
        _cluster.DelayLinks(TimeSpan.FromMilliseconds(3));
    }

    [OneTimeTearDown]
    public async Task StopAsync()
    {
        await _cluster.DisposeAsync();
        await _single.DisposeAsync();
    }

    [SetUp]
    public void PrintSeed() => TestContext.Out.WriteLine($"seed {_cluster.Seed}");

    // A step is one request to each shard, or a read barrier. The timestamp comes before the steps.
    [TestCase("select name from customer where id = 7", 1)]
    [TestCase("select name from customer where id in (1, 2, 3, 4, 5, 6, 7, 8, 9) order by id", 1)]
    [TestCase("select name from customer order by id limit 20", 1)]
    [TestCase("select name from customer where email = 'e7'", 2)]
    [TestCase("select note from sale where customer = 3 order by day", 1)]
    [TestCase("select note from sale where customer = 0 order by day desc limit 10", 1)]
    [TestCase("select note from sale where customer = 0 and product = 5 order by day limit 10", 1)]
    [TestCase("select note from sale where customer = 0 and product = 5 order by day desc", 1)]
    [TestCase("select note from sale where product = 5 order by id limit 10", 1)]
    [TestCase("select note from sale where mood = 'sad' order by day", 1)]
    [TestCase("select count(*), sum(product) from sale where customer = 3", 1)]
    [TestCase("select note from sale where customer = any (array[1, 2, 3, 4, 5, 6, 7, 8]) order by id", 1)]
    [TestCase("select note, price from sale s join product p on p.id = s.product where customer = 3 order by day", 2)]
    [TestCase("select name, price from customer c join product p on p.id = c.id + 1 where c.id < 50 order by c.id", 2)]
    [TestCase("select name, note from customer c join sale s on s.customer = c.id where c.id between 1 and 10 order by s.id", 2)]
    [TestCase("select name, (select sum(product) from sale where customer = c.id) from customer c order by id limit 20", 2)]
    [TestCase("""
        select name, note from (select * from customer order by id limit 20) c,
            lateral (select * from sale where customer = c.id order by day desc limit 3) s order by s.id
        """, 2)]
    [TestCase("""
        select name, note, price from customer c join sale s on s.customer = c.id join product p on p.id = s.product
        where c.id = 7 order by day
        """, 3)]
    public async Task A_query_asks_each_shard_once_for_each_step(string text, int steps)
    {
        string expected = await _single[0].RunAsync(text);
        for (int node = 0; node < nodes; node++)
        {
            await using ShardForgeConnection connection = await _cluster[node].OpenAsync(text);
            await SqlCalls.UntilAsync(async () =>
            {
                (int trips, int requests) = await CountAsync(
                    async () => Assert.That(await connection.RunAsync(text), Is.EqualTo(expected)));
                await TestContext.Out.WriteLineAsync($"{trips} trips, {requests} requests");
                return trips <= 1 + steps && requests <= 1 + (steps * shards);
            }, $"at most {steps} steps on node {node}");
        }
    }

    [TestCase("select note from sale where customer = 0 order by day")]
    [TestCase("select note from sale where customer = 0 order by day desc limit 1500 offset 7")]
    [TestCase("select note from sale where customer >= 0 and product <> 5 order by customer desc, day desc, id desc limit 3000")]
    [TestCase("select note from sale where customer >= 0 and note like 'n49%' order by customer, day limit 60")]
    [TestCase("select note from sale where customer >= 0 and note = 'none' order by customer, day limit 1")]
    [TestCase("select note from sale where customer in (0, 1, 2) and product > 2 order by customer desc, day desc limit 2100")]
    [TestCase("select note from sale where id > 1 and 1 / (id - 9) < 5 order by id limit 2")]
    [TestCase("select note from sale where customer = 3 and 1 / (id - 103) < 5 order by day")]
    [TestCase("select note from sale where customer = 3 and mood = 'glad' and xmin::text <> '' order by day")]
    [TestCase("select id, md5(body) from wide where kind = 'k1' order by id")]
    [TestCase("select id, md5(body) from wide where kind in ('k0', 'k1') and body > '5' order by kind, id desc")]
    [TestCase("select c.id, (select sum(product) from sale where customer = c.id - 1 and day > c.id) from customer c order by id limit 70")]
    [TestCase("begin; update sale set product = 5 where id = 3001; delete from sale where id = 3014; "
        + "select note from sale where customer = 0 and product = 5 order by day; rollback")]
    [TestCase("begin; update sale set note = 'x' where customer = 0 and product = 5; select count(*) from sale where note = 'x'; rollback")]
    public async Task A_query_that_goes_beyond_the_first_answer_has_the_rows_of_a_single_node(string text)
    {
        string expected = await AnswerAsync(_single[0]);
        for (int node = 0; node < nodes; node++)
            Assert.That(await AnswerAsync(_cluster[node]), Is.EqualTo(expected));

        async Task<string> AnswerAsync(ShardForgeCluster node)
        {
            Task<string> rows = node.RunAsync(text);
            string state = await rows.StateAsync();
            return rows.IsCompletedSuccessfully ? await rows : state;
        }
    }

    private static async Task<(int Trips, int Requests)> CountAsync(Func<Task> work)
    {
        RoundTripCounter counter = new();
        counter.Enter();
        await work();
        return (counter.Sequential, counter.Count + counter.InnerCount);
    }
}
