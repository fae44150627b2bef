using System.Diagnostics;
using Microsoft.EntityFrameworkCore;
using Npgsql;
using ShardForge.Benchmarks.Sql.Servers;
using ShardForge.Samples.Shop;

namespace ShardForge.Tests.Follow;

/// <summary>Applications move from PostgreSQL 18 into three processes and back, under writes and kills of every process.</summary>
public sealed class MoveTests
{
    private readonly ToolProcess[] _nodes = new ToolProcess[3];
    private readonly int[] _ports = FreePorts.Find(6);
    private readonly Random _random = new(Servers.Seed);
    private DirectoryInfo _folder = null!;
    private PostgresPeer? _postgres;

    private Database Postgres => Database.Of(_postgres!);

    private Database Cluster => new(string.Join(',', _ports[..3].Select(static port => $"127.0.0.1:{port}")), "shardforge", "postgres");

    [OneTimeSetUp]
    public async Task StartAsync()
    {
        _postgres = Servers.StartPostgres("18");
        _folder = Directory.CreateTempSubdirectory("shardforge-follow-");
        await Task.WhenAll(Enumerable.Range(0, 3).Select(StartNodeAsync));
    }

    [OneTimeTearDown]
    public async Task StopAsync()
    {
        _postgres?.Dispose();
        foreach (ToolProcess node in _nodes.OfType<ToolProcess>())
            await node.DisposeAsync();
        _folder?.Delete(recursive: true);
    }

    /// <summary>Pagila is not in this repository. SHARDFORGE_PAGILA names a folder with its two files.</summary>
    [Test]
    public async Task Pagila_moves_in_and_back()
    {
        string folder = Environment.GetEnvironmentVariable("SHARDFORGE_PAGILA")
            ?? throw new IgnoreException("SHARDFORGE_PAGILA is not set.");
        Database old = await Servers.CreateAsync(Postgres);
        await old.RunAsync("create role postgres superuser");
        await old.RunFileAsync(Path.Combine(folder, "pagila-schema.sql"));
        await old.RunFileAsync(Path.Combine(folder, "pagila-data.sql"));
        await MoveInAndBackAsync(old, await Servers.CreateAsync(Cluster), static database => new Writer(database, static random => $"""
            with rented as (
              insert into rental (rental_date, inventory_id, customer_id, staff_id)
              values (clock_timestamp(), {random.Next(1, 4000)}, {random.Next(1, 500)}, 1) returning *)
            insert into payment (customer_id, staff_id, rental_id, amount, payment_date)
            select customer_id, 1, rental_id, 2.99, '2022-0{random.Next(2, 7)}-15' from rented;
            update film set description = 'Seen {random.Next()}', special_features = array['Trailers'], rating = 'PG-13'
            where film_id = {random.Next(1, 1000)};
            update payment set payment_date = '2022-0{random.Next(2, 7)}-20' where payment_id = {random.Next(16050, 32000)};
            delete from film_actor where actor_id = {random.Next(1, 200)} and film_id % 20 = 0
            """));
    }

    [Test]
    public async Task The_sample_shop_moves_into_the_tables_of_its_migrations_and_back()
    {
        Database old = await Servers.CreateAsync(Postgres), fresh = await Servers.CreateAsync(Cluster);
        foreach (Database database in new[] { old, fresh })
        {
            await using Store store = new(new DbContextOptionsBuilder<Store>().UseNpgsql(database.ConnectionString).Options);
            await store.MigrateAsync();
        }

        await old.RunAsync("""insert into "Orders" select gen_random_uuid(), 'tea', n from generate_series(1, 20000) n""");
        await MoveInAndBackAsync(old, fresh, static database => new Writer(database, static async (connection, random) =>
        {
            await using Store store = new(new DbContextOptionsBuilder<Store>().UseNpgsql(connection).Options);
            string name = $"product {random.Next(20)}";
            decimal price = random.Next(1000) / 100m;
            await store.Database.ExecuteSqlAsync(
                $"""insert into "Products" values ({name}, {price}) on conflict ("Id") do update set "Price" = {price}""");
            int last = await store.Orders.MaxAsync(order => order.Invoice) ?? 0;
            foreach (Order open in await store.Orders.Where(order => order.Invoice == null).ToListAsync())
                open.Invoice = ++last;
            store.Orders.Add(new Order { Product = name });
            await store.SaveChangesAsync();
        }));
        Assert.That(await old.RunAsync("""select count(distinct "Invoice") = max("Invoice") from "Orders" """), Is.EqualTo("t"));
    }

    [Test]
    public async Task The_follower_goes_to_another_node_while_its_own_is_paused([Values] bool isSource)
    {
        Database postgres = await Servers.CreateAsync(Postgres), cluster = await Servers.CreateAsync(Cluster);
        Database other = cluster with { Hosts = cluster.Hosts.Split(',')[1] };
        (Database from, Database to) = isSource ? (other, postgres) : (postgres, other);
        await from.RunAsync("create table t (id int primary key)");
        await using ToolProcess follower = isSource ? ToolProcess.Follow(cluster, to) : ToolProcess.Follow(from, cluster);
        await follower.WaitForAsync("caught up");

        await _nodes[0].SignalAsync("STOP");
        try
        {
            await follower.WaitForAsync("has not answered");
            await from.RunAsync("insert into t values (1)");
            await Database.UntilAsync(async () => await to.RunAsync("select count(*) from t") == "1");
        }
        finally
        {
            await _nodes[0].SignalAsync("CONT");
        }

        await using ToolProcess finish = ToolProcess.Follow(from, to, "finish");
        Assert.That(await finish.WaitForExitAsync(), Is.Zero, finish.Output);
    }

    private async Task MoveInAndBackAsync(Database old, Database fresh, Func<Database, Writer> start)
    {
        // A row of this table that was applied twice would stay twice.
        const string Visits = "create table visits (at timestamptz); alter table visits replica identity full";
        bool hasTables = await fresh.RunAsync("select count(*) from pg_tables where schemaname = 'public'") != "0";
        foreach (Database database in hasTables ? new[] { old, fresh } : [old])
            await database.RunAsync(Visits);

        await MoveAsync(old, fresh, start, killsAt: "Copied ", "--reverse");
        await MoveAsync(fresh, old, start, killsAt: "caught up");
        Assert.That(await old.ListLeftoversAsync() + await fresh.ListLeftoversAsync(), Is.Empty);
        await using Writer home = start(old);
        await home.WriteMoreAsync();
    }

    private async Task MoveAsync(Database from, Database to, Func<Database, Writer> start, string killsAt, params string[] options)
    {
        await using Writer writer = start(from), visitor = new(from, static _ => "insert into visits values (now())");
        await writer.WriteMoreAsync();
        foreach (string moment in new[] { killsAt, "caught up" })
        {
            await using ToolProcess killed = ToolProcess.Follow(from, to);
            await killed.WaitForAsync(moment);
            await Task.Delay(_random.Next(200));
        }

        await using ToolProcess follower = ToolProcess.Follow(from, to);
        await follower.WaitForAsync("caught up");
        await CrashPostgresAsync();
        await writer.WriteMoreAsync();
        foreach (int node in new[] { 0, _random.Next(1, 3) })
        {
            await _nodes[node].DisposeAsync();
            await StartNodeAsync(node);
            await writer.WriteMoreAsync();
        }

        Assert.That(follower.HasExited, Is.False, follower.Output);
        await using ToolProcess compare = ToolProcess.Follow(from, to, "compare");
        Assert.That(await compare.WaitForExitAsync(), Is.Zero, compare.Output);
        await using ToolProcess finish = ToolProcess.Follow(from, to, ["finish", "--ask", .. options]);
        await finish.WaitForAsync("press Enter");
        await writer.DisposeAsync();
        await visitor.DisposeAsync();
        await finish.PressEnterAsync();
        Assert.That(await finish.WaitForExitAsync(), Is.Zero, finish.Output);
        Assert.That(await follower.WaitForExitAsync(), Is.Zero, follower.Output);
        await TestContext.Out.WriteLineAsync(follower.Output);
        await from.AssertSameRowsAsync(to);
    }

    // When one of its processes is killed, PostgreSQL ends all others and recovers from its log.
    private async Task CrashPostgresAsync()
    {
        await using NpgsqlConnection victim = new(Postgres.ConnectionString);
        await victim.OpenAsync();
        using Process process = Process.GetProcessById(victim.ProcessID);
        process.Kill();
    }

    private Task StartNodeAsync(int node) => (_nodes[node] = ToolProcess.Start(
    [
        "serve", "--data", Path.Combine(_folder.FullName, $"n{node}"), "--node-id", $"n{node}", "--postgres", $"127.0.0.1:{_ports[node]}",
        "--listen", $"127.0.0.1:{_ports[3 + node]}",
        "--members", string.Join(',', _ports[3..].Select(static (port, at) => $"n{at}=127.0.0.1:{port}")),
    ], new()
    {
        ["ShardForge__Postgres__AdministratorPassword"] = Database.Password,
        ["ShardForge__ClusterSecret"] = "only the nodes of this test know it",
    })).WaitForAsync("Ready.");
}
