using System.Net;
using ShardForge.Benchmarks.Sql.Servers;
using ShardForge.Sql;

namespace ShardForge.Tests.Shop;

/// <summary>Three copies of the sample serve traffic while migrations of later releases change the table that they cache.</summary>
[Platform(Exclude = "Win")]
public sealed class MigrationSeriesTests
{
    private const int Products = 12;
    private const string Columns = """("Id" text primary key, "Price" numeric not null)""";

    // Each series passes through states in which the sample's queries may fail, and ends with a table that it can use.
    private static readonly string[][] s_series =
    [
        ["""alter table "Products" rename "Id" to "Name" """, Raise("Products"), """alter table "Products" rename "Name" to "Id" """],
        ["""alter table "Products" rename to "Items" """, Raise("Items"), """alter table "Items" rename to "Products" """],
        [
            """alter table "Products" rename to "Items"; create view "Products" as select * from "Items" """, Raise("Items"),
            """alter table "Items" rename "Price" to "Cost" """, """update "Items" set "Cost" = "Cost" + 1""",
            """drop view "Products"; alter table "Items" rename "Cost" to "Price"; alter table "Items" rename to "Products" """,
        ],
        [
            """create table saved as table "Products" """, """drop table "Products" """, $"""create table "Products" {Columns}""",
            """insert into "Products" select "Id", "Price" + 1 from saved on conflict do nothing; drop table saved""",
        ],
        [
            $"""create table next {Columns}; insert into next select "Id", "Price" + 1 from "Products" """,
            """alter table "Products" rename to old; alter table next rename to "Products" """, "drop table old",
        ],
        [
            """alter table "Products" alter "Price" type numeric(12, 0) using "Price" + 1""",
            """alter table "Products" alter "Price" type numeric""",
        ],
        ["""alter table "Products" drop "Price" """, """alter table "Products" add "Price" numeric not null default 7"""],
        [
            """create schema past; alter table "Products" set schema past""",
            """alter table past."Products" set schema public; drop schema past""",
        ],
        ["""truncate "Products" """],
        ["""alter table "Orders" rename "Invoice" to "Number" """, """alter table "Orders" rename "Number" to "Invoice" """],
    ];

    private DirectoryInfo _folder = null!;
    private Pod[] _pods = [];

    [SetUp]
    public void CreateFolder() => _folder = Directory.CreateTempSubdirectory("shop-");

    [TearDown]
    public void KillAll()
    {
        Array.ForEach(_pods, static pod => pod.Dispose());
        _folder.Delete(recursive: true);
    }

    [Test]
    public async Task No_host_ends_and_every_cache_agrees_with_the_table_when_the_writes_stop()
    {
        int seed = int.TryParse(Environment.GetEnvironmentVariable("SHARDFORGE_SEED"), out int given) ? given : Random.Shared.Next();
        await TestContext.Out.WriteLineAsync($"SHARDFORGE_SEED={seed}");
        Random random = new(seed);
        string nodes = string.Join(',', FreePorts.Find(3).Select(static (port, copy) => $"n{copy}=127.0.0.1:{port}"));
        string secret = Guid.NewGuid().ToString();
        _pods = [.. Enumerable.Range(0, 3).Select(copy => new Pod(
            new Container($"n{copy}", DnsName: null, Volume: "/data", new() { ["ShardForge__DataDirectory"] = "/data" }, ["/ready"]),
            _folder.FullName, []) { Arguments = [$"--ShardForge:StorageNodes={nodes}", $"--ShardForge:ClusterSecret={secret}"] })];
        await Task.WhenAll(_pods.Select(static pod => pod.StartAsync()));
        await using ShardForgeCluster admin = await ShardForgeCluster.OpenAsync(
            new() { Durable = false, NodeId = "admin", StorageNodes = nodes, ClusterSecret = secret });

        foreach (string[] series in s_series.OrderBy(_ => random.Next()))
        {
            using CancellationTokenSource stop = new();
            Task traffic = Task.WhenAll(_pods.Select(pod => ShopAsync(pod, new Random(random.Next()), stop.Token)));
            foreach (string statement in series)
            {
                await Task.Delay(random.Next(100, 600));
                await TestContext.Out.WriteLineAsync(statement);
                await MigrateAsync(admin, statement);
            }

            await Task.Delay(random.Next(300));
            await stop.CancelAsync();
            await traffic;
            await UntilCachesAgreeAsync(admin);
        }

        // The leader service has outlived its migration too.
        await Pod.UntilAsync(async () =>
            await admin.Sql.CreateCommand("""select bool_and("Invoice" is not null) from "Orders" """).ExecuteScalarAsync() is true);
        await Pod.UntilAsync(() => Task.FromResult(admin.GetStatus() is { Health: ClusterHealth.Healthy, LeaderServices.Count: 1 }));
        await Task.WhenAll(_pods.Select(static pod => pod.StopAsync()));
    }

    private static string Raise(string table) => $"""update "{table}" set "Price" = "Price" + 1""";

    private static async Task MigrateAsync(ShardForgeCluster admin, string statement) => await Pod.UntilAsync(async () =>
    {
        try
        {
            await admin.Sql.CreateCommand(statement).ExecuteNonQueryAsync();
            return true;
        }
        catch (ShardForgeSqlException error) when (error.IsTransient)
        {
            return false;
        }
    });

    // A request may fail with a status. One that gets no answer fails the test, because its host has ended.
    private static async Task ShopAsync(Pod pod, Random random, CancellationToken stop)
    {
        while (!stop.IsCancellationRequested)
        {
            string product = $"p{random.Next(Products)}";
            using HttpResponseMessage response = await (random.Next(20) switch
            {
                0 => pod.Http.PostAsync($"/orders/{product}", null, CancellationToken.None),
                < 5 => pod.Http.PutAsync($"/products/{product}/{random.Next(1_000)}", null, CancellationToken.None),
                _ => pod.Http.GetAsync($"/products/{product}", CancellationToken.None),
            });
            await Task.Delay(response.StatusCode == HttpStatusCode.InternalServerError ? 100 : 5, CancellationToken.None);
        }
    }

    // Values do not expire, so one that is stale would stay so for the whole wait.
    private async Task UntilCachesAgreeAsync(ShardForgeCluster admin)
    {
        Dictionary<string, string> prices = await admin.Sql.ReadTableAsync("Products", FeedPosition.Now)
            .ToDictionaryAsync(static row => row.Get<string>("Id"), static row => row.Get<string>("Price"));
        foreach ((Pod pod, string product) in from pod in _pods from i in Enumerable.Range(0, Products) select (pod, $"p{i}"))
        {
            await Pod.UntilAsync(async () =>
            {
                using HttpResponseMessage response = await pod.Http.GetAsync($"/products/{product}");
                return prices.TryGetValue(product, out string? price) ? await response.Content.ReadAsStringAsync() == price
                    : response.StatusCode == HttpStatusCode.NotFound;
            });
        }
    }
}
