using System.Transactions;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using ShardForge.Hosting;
using ShardForge.Sql;

namespace ShardForge.Tests.Simulation;

/// <summary>Sales in a <see cref="TransactionScope"/>, which a hosted consumer adds up exactly once, and a cache shows.</summary>
internal sealed class HostingWorkload : Workload
{
    private const int Products = 4;

    private readonly Outcomes _sales = new("sale");
    private readonly long[] _acknowledged = new long[Products];

    public override IEnumerable<Func<Client, Task>> Roles => [SellAsync, HostAsync];

    public override Task PrepareAsync(ShardForgeCluster db, ISqlSession sql) => sql.QueryAsync($"""
        create table products (id int primary key, sold bigint); create table revenue (total bigint); insert into revenue values (0);
        insert into products select i, 0 from generate_series(0, {Products - 1}) i
        """);

    public override async Task CheckAsync(ShardForgeCluster db, ISqlSession sql)
    {
        List<string> sales = await db.ScanStringsAsync("sale/").Select(static each => each.Value).ToListAsync();
        _sales.Check(sales);
        if (await sql.NumberAsync("select sum(sold) from products") is var sold && sold != sales.Count)
            Report.Fail($"The same scopes have counted {sold} sales in rows, and stored {sales.Count} as keys.");
        await WithServicesAsync(db, _ => World.UntilAsync("the consumer has counted each sale once", async () =>
            await sql.NumberAsync("select total from revenue") is var total && total != sold ? $"it has {total} of {sold}" : null));
    }

    private static async Task<long?> QueryAsync(ShardForgeCluster db, string text)
    {
        await using ISqlSession sql = new AdoSession(await db.Sql.OpenConnectionAsync());
        return await sql.NumberAsync(text);
    }

    private static async Task WithServicesAsync(ShardForgeCluster db, Func<TableCache<int, long?>, Task> work)
    {
        Services services = new(new ServiceCollection().AddSingleton(db).AddSingleton(new Revenue(db))
            .AddShardForgeLeaderTableConsumer<Revenue>("products", "revenue")
            .AddShardForgeTableCache<int, long?>("products",
                (_, id, _) => new(QueryAsync(db, $"select sold from products where id = {id}"))));
        IHostedService[] hosted = [.. services.All(typeof(IHostedService)).Cast<IHostedService>()];
        await Task.WhenAll(hosted.Select(static each => each.StartAsync(CancellationToken.None)));
        try
        {
            await work(services.GetRequiredService<TableCache<int, long?>>());
        }
        finally
        {
            await Task.WhenAll(hosted.Select(static each => each.StopAsync(CancellationToken.None)));
        }
    }

    private Task HostAsync(Client client) => client.CallAsync("hosts a consumer and a cache", CallKind.Endless, _ =>
        WithServicesAsync(client.Db, async cache =>
        {
            while (!client.IsStopping)
            {
                await ReadAsync(client, cache);
                await Pace.ThinkAsync(client.Dice);
            }
        }));

    private Task<Outcome> ReadAsync(Client client, TableCache<int, long?> cache) =>
        client.CallAsync("reads from the cache", CallKind.Reads, async token =>
        {
            int product = client.Dice.Below(Products);
            long before = _acknowledged[product];
            await cache.CatchUpAsync(token);
            if (await cache.GetAsync(product, token) is var sold && !(sold >= before))
                Report.Fail($"The cache of {client.Name} has caught up, but shows {sold} of the {before} sales of product {product}.");
            if (await QueryAsync(client.Db, "select total - (select sum(sold) from products) from revenue") is > 0 and var excess)
                Report.Fail($"The consumer has counted {excess} sales too many.");
        });

    private async Task SellAsync(Client client)
    {
        (int id, int product) = (_sales.Add(), client.Dice.Below(Products));
        System.Transactions.TransactionOptions options = new() { IsolationLevel = System.Transactions.IsolationLevel.ReadCommitted };
        _sales[id] = await client.CallAsync($"makes sale {id}", CallKind.Writes, async token =>
        {
            long? sold;
            using (TransactionScope scope = new(TransactionScopeOption.Required, options, TransactionScopeAsyncFlowOption.Enabled))
            {
                sold = await QueryAsync(client.Db, $"update products set sold = sold + 1 where id = {product} returning sold");
                await client.Db.PutAsync($"sale/{id}", $"{id}", token);
                scope.Complete();
            }

            _acknowledged[product] = Math.Max(_acknowledged[product], sold!.Value);
        });
    }

    private sealed class Revenue(ShardForgeCluster db) : ITableConsumer
    {
        public async Task ConsumeAsync(TableChangeSet set, CancellationToken cancellationToken)
        {
            string total = set.IsReset ? $"{await set.ReadRowsAsync(cancellationToken).Select(SoldOf).SumAsync(cancellationToken)}"
                : $"total + {set.Changes.Sum(static change => SoldOf(change.New) - SoldOf(change.Old))}";
            await QueryAsync(db, $"update revenue set total = {total}");
        }

        private static long SoldOf(TableRow? product) => product?.Get<long>("sold") ?? 0;
    }

    /// <summary>A container of singletons. Microsoft's would compile code on the thread pool, and only in the first seed.</summary>
    private sealed class Services(IServiceCollection registered) : IServiceProvider, IServiceScopeFactory, IServiceScope
    {
        private readonly object?[] _made = [.. registered.Select(static each => each.ImplementationInstance)];

        public IServiceProvider ServiceProvider => this;

        public IEnumerable<object> All(Type type) => registered.Index().Where(each => each.Item.ServiceType == type)
            .Select(each => _made[each.Index] ??= each.Item.ImplementationFactory!(this));

        public object? GetService(Type serviceType) =>
            serviceType == typeof(IServiceScopeFactory) ? this : All(serviceType).FirstOrDefault();

        public IServiceScope CreateScope() => this;

        public void Dispose()
        {
        }
    }
}
