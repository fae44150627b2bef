using ShardForge.Common;
using ShardForge.Sql;
using ShardForge.Sql.Rows.CatalogStore;
using ShardForge.Testing;
using ShardForge.Tests.Sql.Concurrency;
using ShardForge.Tests.Sql.SchemaChanges;
using ShardForge.Transactions;

namespace ShardForge.Tests.Sql.RoundTrips;

/// <summary>Counts all requests that statements in a colocated database send, from a follower's node and from the leader's.</summary>
/// <remarks>A stalled machine adds requests, because a lease lapses or a follower lags, so the best of many runs counts.</remarks>
public sealed class HomeMessageTests
{
    // TPC-C's New-Order with two lines, and its Payment.
    private const string NewOrder = """
        begin; select name, ytd from customer c join district d on d.id = c.district where c.id = 3;
        update district set next = next + 1 where id = 1 returning next; insert into orders values (1, 3);
        select price from item where id = 1; select n from stock where id = 1 for update; update stock set n = n - 1 where id = 1;
        insert into line values (1, 1, 1);
        select price from item where id = 2; select n from stock where id = 2 for update; update stock set n = n - 1 where id = 2;
        insert into line values (1, 2, 2); commit
        """;

    private const string Payment = """
        begin; update district set ytd = ytd + 1 where id = 1; select id from customer where name = 'c3' order by id;
        update customer set paid = paid + 1 where id = 3; insert into history values (3, 1); commit
        """;

    private ShardForgeTestCluster _cluster = null!;

    private ShardForgeCluster Leader => Nodes.First(static node => node.FindLeading(CatalogRows.VersionKey) is not null);

    private ShardForgeCluster Follower => Nodes.First(static node => node.FindLeading(CatalogRows.VersionKey) is null);

    private IEnumerable<ShardForgeCluster> Nodes => Enumerable.Range(0, _cluster.Count).Select(node => _cluster[node]);

    [OneTimeSetUp]
    public async Task StartAsync()
    {
        _cluster = await TestSettings.StartHealthyClusterAsync(nodes: 3);

        // A table lease would hide the requests that are counted here.
        foreach (ShardForgeCluster node in Nodes)
            node.Node.Sql.TableLeases = null;
        await _cluster[0].RunAsync("""
            create table district (id int primary key, next int, ytd int); insert into district values (1, 0, 0), (2, 0, 0);
            create table customer (id int primary key, district int references district, name text, paid int, email text unique);
            create index on customer (name); insert into customer select i, 1, 'c' || i, 0, 'e' || i from generate_series(1, 20) i;
            create table item (id int primary key, price int); insert into item values (1, 1), (2, 2);
            create table stock (id int primary key, n int); insert into stock values (1, 0), (2, 0), (3, 0);
            create table orders (id int primary key, customer int references customer);
            create table line (orders int references orders, n int, stock int references stock, primary key (orders, n));
            create table note (id bigint generated always as identity primary key, customer int references customer);
            create table event (id int primary key, customer int references customer, place bigserial);
            create table history (customer int references customer, district int references district)
            """);
    }

    [OneTimeTearDown]
    public async Task StopAsync() => await _cluster.DisposeAsync();

    [SetUp]
    public void PrintSeed() => TestContext.Out.WriteLine($"seed {_cluster.Seed}");

    [TestCase("select id from customer where name = 'c3'", 1)]
    [TestCase("select id from customer where email = 'e3'", 1)]
    [TestCase("select name, (select count(*) from orders where customer = c.id) from customer c order by id limit 10", 1)]
    [TestCase("select sum(price * n) from item join stock using (id)", 1)]
    [TestCase("begin; select count(*) from item; select count(*) from stock; commit", 2)]
    [TestCase("begin; select id from stock order by id limit 1 for update skip locked; update stock set n = 1 where id = 1; commit", 3)]
    [TestCase("begin; insert into note (customer) values (3) returning id; insert into note values (default, null); commit", 3)]
    [TestCase("begin; insert into note (customer) values (1), (2), (3) returning id; commit", 2)]
    [TestCase("insert into note (customer) values (1), (2), (3)", 2)]
    [TestCase("begin; insert into note default values; commit", 2)]
    [TestCase("begin; insert into orders values (1, 1), (2, 2); insert into line values (1, 1, 1), (1, 2, 2); commit", 3)]
    [TestCase("begin; insert into event (id, customer) values (1, 1) returning place; insert into event values (2, 2), (3, 3); commit", 3)]
    [TestCase(NewOrder, 10, TestName = "R125_New_order_sends_at_most_one_request_for_a_statement")]
    [TestCase(Payment, 4, TestName = "R125_Payment_sends_at_most_one_request_for_a_statement")]
    public async Task R125_A_follower_sends_few_requests_and_the_leader_none(string statements, int requests)
    {
        await UntilTogetherAsync();
        Assert.That((await CountAsync(Follower, statements, requests), await CountAsync(Leader, statements, 0)), Is.EqualTo((requests, 0)));
    }

    [Test]
    public async Task R125_A_query_on_a_follower_sees_every_acknowledged_commit()
    {
        await using ShardForgeConnection reader = await Follower.Sql.OpenConnectionAsync();
        for (int i = 1; i <= 30; i++)
        {
            await Leader.RunAsync($"update stock set n = {i} where id = 3");
            Assert.That(await reader.RunAsync("select sum(n) from stock where id > 2"), Is.EqualTo($"{i}"));
        }
    }

    [Test]
    public async Task R62_Earlier_reads_are_validated_when_the_commit_turns_out_to_span_shards([Values] bool isChanged)
    {
        StoreClient client = Follower.Node.Client;
        byte[] read = "read"u8.ToArray();
        Timestamp earlier = await client.TakeTimestampAsync(default);
        if (isChanged)
            await Leader.PutAsync(read, read);
        ClientTransaction transaction = await client.BeginTransactionAsync(options: null, default);
        for (byte i = 0; i < 20; i++)
            transaction.PutOwned([(byte)(isChanged ? 'a' : 'b'), i], read);
        transaction.Conditions = new() { EarlierReads = [(read, earlier)] };
        await Assert.ThatAsync(() => transaction.CommitAsync(default).AsTask(),
            isChanged ? Throws.TypeOf<TransactionConflictException>() : Throws.Nothing);
        transaction.Rollback();
    }

    [Test]
    [Category("Slow")]
    public async Task R127_The_oracle_follows_the_leader_of_the_home_while_clients_write()
    {
        await UntilTogetherAsync();
        ShardForgeCluster next = Follower;
        await next.Node.Admin.MoveLeaderAsync(Leader.FindLeading(CatalogRows.VersionKey)!.Shard.Value, next.Node.Config.NodeId);
        int count = 0;
        await SqlCalls.UntilAsync(async () =>
        {
            await _cluster[++count % 3].RunAsync("update district set next = next + 1 where id = 2");
            Assert.That(await _cluster[(count + 1) % 3].RunAsync("select sum(next) from district where id > 1"), Is.EqualTo($"{count}"));
            return !next.Node.Timestamps.NextAtOnce().IsZero;
        }, "the oracle on the leader's node");
    }

    private static async Task<int> CountAsync(ShardForgeCluster node, string statements, int expected)
    {
        await using ShardForgeConnection connection = await node.Sql.OpenConnectionAsync();
        int fewest = int.MaxValue;
        for (int run = 0; run < 3 || (run < 100 && fewest > expected); run++)
        {
            await connection.RunAsync("delete from line; delete from orders; delete from event");
            await node.UntilLeasedAsync();
            int count = await CountOnceAsync();
            fewest = run == 0 ? fewest : Math.Min(fewest, count);
        }

        return fewest;

        async Task<int> CountOnceAsync()
        {
            RoundTripCounter counter = new();
            counter.Enter();
            foreach (string statement in statements.Split(';'))
                await connection.RunAsync(statement);
            return counter.Count + counter.InnerCount;
        }
    }

    private Task UntilTogetherAsync() => SqlCalls.UntilAsync(() => Task.FromResult(Nodes.Any(
        static node => node.FindLeading(CatalogRows.VersionKey) is not null && !node.Node.Timestamps.NextAtOnce().IsZero)), "the oracle");
}
