using System.Transactions;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using ShardForge.Hosting;
using ShardForge.Sql;

namespace ShardForge.Tests.Simulation;

/// <summary>Sales in a <see cref="TransactionScope"/>, which hosted consumers and caches follow across migrations.</summary>
internal sealed class HostingWorkload(Dice dice) : Workload
{
    private const int Products = 4;
    private const CallKind Kind = CallKind.Writes | CallKind.MayConflict | CallKind.MayDeadlock;

    private static readonly DateOnly s_day = new(2030, 1, 1);

    // The table is rewritten, gets other columns, and is renamed behind a view that keeps its name working.
    private static readonly string[] s_migrations =
    [
        "alter table products alter sold type bigint using sold + 0", "alter table products add note text default 'new'",
        "alter table products drop note", "alter table products rename to goods; create view products as select id, sold, day from goods",
        "drop view products; alter table goods rename to products",
    ];

    private readonly Outcomes _sales = new("sale");
    private readonly long[] _acknowledged = new long[Products];

    public override IEnumerable<Func<Client, Task>> Roles => [SellAsync, HostAsync, MigrateAsync];

    public override Task PrepareAsync(ShardForgeCluster db, ISqlSession sql) => sql.QueryAsync($"""
        create table products (id int primary key, sold bigint, day date default '2030-01-01');
        create table revenue (total bigint); insert into revenue values (0);
        insert into products select i, 0 from generate_series(0, {Products - 1}) i
        """);

    public override async Task CheckAsync(ShardForgeCluster db, ISqlSession sql)
    {
        List<string> sales = await db.ScanStringsAsync("sale/").Select(static each => each.Value).ToListAsync();
        _sales.Check(sales);
        if (await sql.NumberAsync("select sum(sold) from products") is var sold && sold != sales.Count)
            Report.Fail($"The same scopes have counted {sold} sales in rows, and stored {sales.Count} as keys.");
        await WithServicesAsync(db, services => World.UntilAsync("the consumers have counted each sale once", async () =>
            (await sql.NumberAsync("select total from revenue"), services.GetRequiredService<Mirror>().Sold.Values.Sum()) is var totals
            && totals != (sold, sold) ? $"they have {totals} of {sold}" : null));
    }

    private static async Task<long?> QueryAsync(ShardForgeCluster db, string text)
    {
        await using ISqlSession sql = new AdoSession(await db.Sql.OpenConnectionAsync());
        return await sql.NumberAsync(text);
    }

    private static Task MigrateAsync(Client client) => client.Dice.OneIn(12) && client.Dice.Pick(s_migrations) is var text
        ? client.SqlAsync($"runs {text}", Kind | CallKind.MayBeInvalid, sql => sql.QueryAsync(text))
        : Task.CompletedTask;

    private async Task WithServicesAsync(ShardForgeCluster db, Func<IServiceProvider, Task> work)
    {
        TableConsumerOptions batches = new() { BatchSize = dice.Pick(1, 3, 1_000) };
        Services services = new(new ServiceCollection().AddSingleton(db).AddSingleton(new Revenue(db, dice)).AddSingleton(new Mirror())
            .AddShardForgeLeaderTableConsumer<Revenue>("products", "revenue", dice.Pick(null, batches))
            .AddShardForgeTableConsumer<Mirror>("Products", batches with { Database = dice.Pick(null, "shardforge") })
            .AddShardForgeTableCache<int, long?>("products",
                (_, id, _) => new(QueryAsync(db, $"select sold from products where id = {id}")))
            .AddShardForgeTableCache<(long Id, DateOnly Day), long?>("public.products",
                (_, key, _) => new(QueryAsync(db, $"select sold from products where id = {key.Id}")),
                new() { KeyColumns = ["Id", "day"], Capacity = 2 }));
        IHostedService[] hosted = [.. services.All(typeof(IHostedService)).Cast<IHostedService>()];
        await Task.WhenAll(hosted.Select(static each => each.StartAsync(CancellationToken.None)));
        try
        {
            await work(services);
        }
        finally
        {
            await Task.WhenAll(hosted.Select(static each => each.StopAsync(CancellationToken.None)));
        }
    }

    private Task HostAsync(Client client) => client.CallAsync("hosts a consumer and a cache", CallKind.Endless, _ =>
        WithServicesAsync(client.Db, async services =>
        {
            while (!client.IsStopping)
            {
                await (client.Dice.OneIn(2) ? ReadAsync(client, services, static id => id)
                    : ReadAsync(client, services, static id => ((long)id, s_day)));
                await Pace.ThinkAsync(client.Dice);
            }
        }));

    private Task<Outcome> ReadAsync<TKey>(Client client, IServiceProvider services, Func<int, TKey> keyOf)
        where TKey : notnull =>
        client.CallAsync("reads from the cache", CallKind.Reads, async token =>
        {
            TableCache<TKey, long?> cache = services.GetRequiredService<TableCache<TKey, long?>>();
            int product = client.Dice.Below(Products);
            long before = _acknowledged[product];
            await cache.CatchUpAsync(token);
            if (await cache.GetAsync(keyOf(product), token) is var sold && !(sold >= before))
                Report.Fail($"The cache of {client.Name} has caught up, but shows {sold} of the {before} sales of product {product}.");
            if (await QueryAsync(client.Db, "select total - (select sum(sold) from products) from revenue") is > 0 and var excess)
                Report.Fail($"The consumer has counted {excess} sales too many.");
        });

    private async Task SellAsync(Client client)
    {
        (int id, int product) = (_sales.Add(), client.Dice.Below(Products));
        System.Transactions.TransactionOptions options = new() { IsolationLevel = System.Transactions.IsolationLevel.ReadCommitted };
        _sales[id] = await client.CallAsync($"makes sale {id}", Kind, async token =>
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

    /// <summary>A copy of the table in memory. Each change must continue from the row that the copy has.</summary>
    private sealed class Mirror : ITableConsumer
    {
        public Dictionary<int, long> Sold { get; private set; } = [];

        public async Task ConsumeAsync(TableChangeSet set, CancellationToken cancellationToken)
        {
            if (set.IsReset)
            {
                Sold = (await set.ReadRowsAsync(cancellationToken).ToListAsync(cancellationToken))
                    .ToDictionary(static row => row.Get<int>("id"), static row => row.Get<long>("sold"));
            }

            foreach (TableRowChange change in set.Changes)
            {
                int id = change.Row.Get<int>("id");
                if (change.Kind != RowChangeKind.Update || change.Old!.Get<long>("sold") != Sold.GetValueOrDefault(id, -1))
                    Report.Fail($"At {change.Position}, a consumer gets a change that does not continue from its row {id}.");
                Sold[id] = change.Row.Get<int>("sold");
            }
        }
    }

    private sealed class Revenue(ShardForgeCluster db, Dice dice) : ITableConsumer
    {
        public async Task ConsumeAsync(TableChangeSet set, CancellationToken cancellationToken)
        {
            string total = set.IsReset ? $"{await set.ReadRowsAsync(cancellationToken).Select(SoldOf).SumAsync(cancellationToken)}"
                : $"total + {set.Changes.Sum(static change => SoldOf(change.New) - SoldOf(change.Old))}";
            await QueryAsync(db, $"update revenue set total = {total}");

            // A transient error must undo the update, and bring the same set again.
            if (dice.OneIn(10))
                await QueryAsync(db, "do $$ begin raise serialization_failure; end $$");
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
