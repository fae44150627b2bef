using System.Globalization;
using Npgsql;
using ShardForge.Replication.Reads;
using ShardForge.Routing;
using ShardForge.Sql;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Types;
using ShardForge.Testing;
using ShardForge.Tests.Sql.Concurrency;
using ShardForge.Tests.Sql.SchemaChanges;
using ShardForge.Tests.Sql.Wire;
using ShardForge.Transactions;

namespace ShardForge.Tests.Sql.RoundTrips;

/// <summary>Counts the sequential round trips of typical statements, as the mean over the three nodes that a client may use.</summary>
/// <remarks>
/// A bound is for the trips that the client's node counts. A commit also waits for trips that its leaders make, and the budget is for both.
/// A stalled machine adds trips, because a lease lapses or a follower lags, so each measurement is repeated until it is within its bound.
/// </remarks>
[Spread]
public sealed class RoundTripBudgetTests
{
    // A leader replicates, and before that it asks the oracle. The client's node counts that request if it is the leader itself, which is
    // so for one node in three. Among several leaders, one is always remote.
    private const double OneShardCommit = 1 + (2 / 3.0), CommitAcrossShards = 2;

    private ShardForgeTestCluster _cluster = null!;

    [OneTimeSetUp]
    public async Task StartAsync()
    {
        _cluster = await TestSettings.StartHealthyClusterAsync(nodes: 3);
        await _cluster[0].RunAsync("""
            create table customer (id int primary key, name text, email text unique);
            create table product (id int primary key, price int);
            create table sale (id int generated always as identity primary key, customer int references customer,
                product int references product);
            create index on sale (customer);
            create table item (id int primary key, n int);
            create table note (id int generated always as identity primary key, body text);
            create table job (id int primary key, state text);
            create table large (id int primary key, n int); insert into large select i, i from generate_series(1, 3000) i;
            insert into customer select i, 'c' || i, 'e' || i from generate_series(1, 20) i;
            insert into product select i, i from generate_series(1, 20) i;
            insert into sale (customer, product) select 1 + i % 20, 1 + i % 7 from generate_series(1, 100) i;
            insert into item select i, 0 from generate_series(1, 20) i
            """);
        _cluster.DelayLinks(TimeSpan.FromMilliseconds(1));
    }

    [OneTimeTearDown]
    public async Task StopAsync() => await _cluster.DisposeAsync();

    [SetUp]
    public void PrintSeed() => TestContext.Out.WriteLine($"seed {_cluster.Seed}");

    [TestCase("select 1", 0)]
    [TestCase("select name from customer where id = 7", 0.7)]
    [TestCase("select name from customer where email = 'e7'", 1.7)]
    [TestCase("select id from sale where customer = 3", 1.7)]
    [TestCase("select name, (select count(*) from sale where customer = c.id) from customer c order by id limit 10", 1.7)]
    [TestCase("select name, price from sale s join customer c on c.id = s.customer join product p on p.id = s.product", 1.7)]
    [TestCase("select (select count(*) from large), (select sum(n) from large where id > 5)", 1.7)]
    public Task A_query(string text, double bound) => RequireAsync(bound, commits: 0, budget: 2, connection => connection.RunAsync(text));

    [TestCase("update item set n = n + 1 where id = 7")]
    [TestCase("insert into item values (7, 0) on conflict (id) do update set n = 1")]
    [TestCase("update customer set name = 'a' where id = 7")]
    public Task An_autocommit_change(string text) => RequireAsync(1, OneShardCommit, budget: 3, connection => connection.RunAsync(text));

    [Test]
    public async Task An_insert_with_an_identity_column()
    {
        // Every node inserts the row 3, so exactly one of them leads it. Its request to the oracle is already part of OneShardCommit.
        Table notes = (await _cluster[0].UntilLeasedAsync()).Tables.Single(static table => table.Name == "note");
        byte[] key = notes.Storage.KeyOf([SqlValue.From(3L), default]);
        await RequireMeanAsync(3 - OneShardCommit, async connection =>
        {
            int trips = await TripCalls.CountAsync(() => connection.RunAsync("insert into note (body) values ('a')"));
            TransactionContext context = connection.Session.Engine.Client.Context;
            return context.IsLocal(key) && context.Timestamps.NextAtOnce().IsZero ? trips - 1 : trips;
        }, "delete from note; select setval('note_id_seq', 1), nextval('note_id_seq')");
    }

    [Test]
    public Task An_autocommit_insert() => RequireAsync(1, OneShardCommit, budget: 3,
        connection => connection.RunAsync("insert into item values (100, 0)"), "delete from item where id >= 100");

    [Test]
    public async Task R50_An_insert_with_an_identity_column_and_two_parents_in_different_shards()
    {
        Table products = (await _cluster[0].UntilLeasedAsync()).Tables.Single(static table => table.Name == "product");
        int other = Enumerable.Range(1, 19).First(id => ShardOf(id) != ShardOf(20));
        await RequireAsync(3, CommitAcrossShards, budget: 5,
            connection => connection.RunAsync($"insert into sale (customer, product) values (20, {other})"));

        // The slot depends only on the value of the key, so customer 20 is where product 20 is.
        ShardRoute ShardOf(long id) => _cluster[0].Node.Router.Maps.Current!.Find(products.Storage.KeyOf([SqlValue.From(id), default]));
    }

    [Test]
    public Task An_autocommit_delete() => RequireAsync(1, OneShardCommit, budget: 3,
        connection => connection.RunAsync("delete from item where id = 50"), "insert into item values (50, 0) on conflict do nothing");

    [Test]
    public Task An_autocommit_delete_of_a_child() => RequireAsync(1, OneShardCommit, budget: 3,
        connection => connection.RunAsync("delete from sale where id = -1"), "insert into sale overriding system value values (-1, 1, 1)");

    [Test]
    public Task Ten_inserts_in_one_batch_with_the_commit() => RequireAsync(2.7, CommitAcrossShards, budget: 5,
        connection => connection.RunBatchAsync("insert into item values (@id, 0)", Enumerable.Range(100, 10)),
        "delete from item where id >= 100");

    [Test]
    public Task Ten_inserts_with_an_identity_column_in_one_batch_with_the_commit() => RequireAsync(3, CommitAcrossShards, budget: 5,
        connection => connection.RunBatchAsync("insert into note (body) values (@id::text)", Enumerable.Range(100, 10)));

    [Test]
    public Task Ten_selects_for_update_with_the_commit() => RequireAsync(7.7, commits: 0, budget: 10, async connection =>
    {
        await connection.RunAsync("begin");
        for (int id = 1; id <= 10; id++)
            await connection.RunAsync($"select n from item where id = {id} for update");
        await connection.RunAsync("commit");
    });

    [Test]
    public Task A_job_is_added_taken_updated_and_committed() => RequireAsync(4.4, 2 * OneShardCommit, budget: 8, async connection =>
    {
        await connection.RunAsync("insert into job values (1, 'new')");
        await connection.RunAsync("begin");
        Assert.That(await connection.RunAsync("select id from job where state = 'new' order by id limit 1 for update skip locked"),
            Is.EqualTo("1"));
        await connection.RunAsync("update job set state = 'done' where id = 1");
        await connection.RunAsync("commit");
    }, "delete from job");

    [Test]
    public Task A_repeatable_read_transaction_passes_one_barrier() => RequireMeanAsync(0, async connection =>
    {
        // Each statement takes a timestamp for its catalog, which is the one trip that the second query may make.
        await connection.RunAsync("begin isolation level repeatable read");
        await connection.RunAsync("select count(*) from item");
        int later = await TripCalls.CountAsync(() => connection.RunAsync("select sum(price) from product"));
        await connection.RunAsync("commit");
        return Math.Max(0, later - 1);
    });

    [Test]
    public Task Key_value_scans_and_multi_key_reads_use_the_local_replicas() => SqlCalls.UntilAsync(async () =>
    {
        ReadOnlyMemory<byte>[] keys = [.. Enumerable.Range(0, 40).Select(static i => new ReadOnlyMemory<byte>([(byte)'k', (byte)i]))];
        WriteBatch batch = new();
        byte[] value = Guid.NewGuid().ToByteArray();
        foreach (ReadOnlyMemory<byte> key in keys)
            batch.Put(key.ToArray(), value);
        await _cluster[0].WriteAsync(batch);
        ClientTransaction reading = await _cluster[1].Node.Client.BeginTransactionAsync(options: null, default);
        try
        {
            Assert.That(await reading.GetManyAsync(keys, default), Has.All.EqualTo(value));
            return await TripCalls.CountAsync(async () => Assert.That(
                await reading.ScanAsync(KeyRange.Prefix(keys[0][..1]), new ScanOptions(), default).Select(static entry => entry.Value)
                    .ToListAsync(), Has.Count.EqualTo(40).And.All.EqualTo(value))) == 0;
        }
        finally
        {
            reading.Rollback();
        }
    }, "a scan without a request");

    [Test]
    public Task A_local_scan_waits_for_a_commit_in_its_range_and_then_needs_no_request() => SqlCalls.UntilAsync(async () =>
    {
        Table items = (await _cluster[0].UntilLeasedAsync()).Tables.Single(static table => table.Name == "item");
        byte[] key = items.Storage.KeyOf([SqlValue.From(3L), default]);
        if (Enumerable.Range(0, 3).Select(i => _cluster[i]).FirstOrDefault(node => node.FindLeading(key) is not null) is not { } leader)
            return false;
        TransactionContext context = leader.Node.Client.Context;
        PlacedRange range = new(KeyRange.Prefix(key), context.Router.Maps.Current!.Find(key).Slots);
        bool hasWaited = false;
        Task<string> put = leader.RunAsync("update item set n = n + 1 where id = 3 returning n");
        Values page = [];
        while (!hasWaited && !put.IsCompleted)
        {
            Timestamp now = await context.Timestamps.NextAsync(default);
            hasWaited = await context.Local!.TryAwaitWritesAsync(range, now, default)
                && context.Reads.TryScan(range, now, reverse: false, page, out _);
        }

        long n = long.Parse(await put, CultureInfo.InvariantCulture);
        Assert.That(page.Select(row => items.Storage.Read(key, row)[1].Integer), hasWaited ? Is.EqualTo([n]) : Is.Empty);
        Assert.That(await context.Local!.TryAwaitWritesAsync(range, await context.Timestamps.NextAsync(default), default), Is.False);
        return hasWaited;
    }, "a scan that meets the commit");

    [Test]
    public async Task A_pipeline_on_the_wire_locks_its_rows_together()
    {
        await using NpgsqlConnection client = await _cluster[1].ConnectAsync();
        await SqlCalls.UntilAsync(async () =>
        {
            await using NpgsqlBatch batch = new(client);
            for (int id = 1; id <= 20; id++)
                batch.BatchCommands.Add(new("update item set n = n + 1 where id = $1") { Parameters = { new() { Value = id } } });
            long before = _cluster[1].Node.Client.Context.RowLocks.RequestCount;
            Assert.That(await batch.ExecuteNonQueryAsync(), Is.EqualTo(20));

            // Each of the three shards gets one request to lock and one to release.
            return _cluster[1].Node.Client.Context.RowLocks.RequestCount - before <= 6;
        }, "one round of locks");
    }

    [Test]
    public Task Explain_analyze_shows_the_round_trips() => SqlCalls.UntilAsync(async () =>
    {
        string plan = await _cluster[1].RunAsync("explain analyze select * from sale join customer c on c.id = customer");
        Assert.That(plan, Does.Match("Round Trips: [0-9]+ Planning Time"));
        return plan.Contains("Round Trips: 1 ", StringComparison.Ordinal) || plan.Contains("Round Trips: 2 ", StringComparison.Ordinal);
    }, "a timestamp and a barrier");

    [TestCase("select 1", 0)]
    [TestCase("select name from customer where id = 7", 0.7)]
    public Task Explain_analyze_counts_the_path_that_the_query_takes(string text, double bound) =>
        RequireMeanAsync(bound, async connection => int.Parse(
            (await connection.RunAsync($"explain analyze {text}")).Split("Round Trips: ")[1].Split(' ')[0], CultureInfo.InvariantCulture));

    private Task RequireAsync(double bound, double commits, double budget, Func<ShardForgeConnection, Task> work, string? prepare = null) =>
        RequireMeanAsync(Math.Min(bound, budget - commits), connection => TripCalls.CountAsync(() => work(connection)), prepare);

    private Task RequireMeanAsync(double bound, Func<ShardForgeConnection, Task<int>> count, string? prepare = null) =>
        SqlCalls.UntilAsync(async () =>
        {
            int[] trips = new int[_cluster.Count];
            for (int node = 0; node < trips.Length; node++)
            {
                await using ShardForgeConnection connection = await _cluster[node].Sql.OpenConnectionAsync();

                // The query brings the node's followers up to date, as they are when nobody has just written the same keys.
                if (prepare is not null)
                    await connection.RunAsync(prepare);
                await connection.RunAsync("select count(*) from item");
                trips[node] = await count(connection);
            }

            TestContext.Out.WriteLine(string.Create(CultureInfo.InvariantCulture, $"{string.Join(' ', trips)}: {trips.Average():0.00}"));
            return trips.Average() <= bound;
        }, $"at most {bound} round trips");

    private sealed class Values : List<byte[]>, IScanResult
    {
        public void Add(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value) => Add(value.ToArray());
    }
}
