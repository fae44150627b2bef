using JasperFx;
using JasperFx.Events.Daemon;
using JasperFx.Events.Projections;
using Marten;
using Marten.Patching;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Weasel.Core;

namespace ShardForge.Tests.Libraries;

public sealed class MartenTests
{
    private const int Count = 30;

    [Test]
    public async Task Documents_are_stored_queried_and_patched()
    {
        await using Deployment deployment = await Deployment.StartAsync();
        IDocumentStore[] stores = [.. Enumerable.Range(0, Deployment.Count).Select(replica => deployment
            .CreateHost(builder => builder.Services.AddMarten(options =>
            {
                options.Connection(deployment[replica]);
                options.Schema.For<Order>().Duplicate(order => order.Customer).Index(order => order.Total).GinIndexJsonData()
                    .FullTextIndex(order => order.Remark).SoftDeleted();
                options.Schema.For<Stock>().UseOptimisticConcurrency(true);
            })).Services.GetRequiredService<IDocumentStore>())];
        await stores[0].Storage.ApplyAllConfiguredChangesToDatabaseAsync();
        await stores[1].Storage.Database.AssertDatabaseMatchesConfigurationAsync();

        await deployment.LoseNodeDuringAsync(Count, async (replica, number) =>
        {
            await using IDocumentSession session = stores[replica].LightweightSession();
            session.Store(new Order(number + 1, $"c{number % 5}", number, number == 7 ? "Wrapped as gifts" : "",
                [new($"p{number % 3}", number)]));
            await session.SaveChangesAsync();
        });

        await using IDocumentSession one = stores[1].LightweightSession(), other = stores[2].LightweightSession();
        Assert.That(await one.Query<Order>().CountAsync(), Is.EqualTo(Count));
        Assert.That(await one.Query<Order>().Where(order => order.Customer == "c1" && order.Total > 10).OrderBy(order => order.Total)
            .Select(order => order.Total).Take(2).ToListAsync(), Is.EqualTo(new[] { 11, 16 }));
        Assert.That(await one.Query<Order>().CountAsync(order => order.Lines.Any(line => line.Product == "p0")), Is.EqualTo(Count / 3));
        Assert.That(await one.Query<Order>().CountAsync(order => order.Lines.Any(line => line.Amount > 27)), Is.EqualTo(2));
        Assert.That(await one.Query<Order>().SelectMany(order => order.Lines).SumAsync(line => line.Amount), Is.EqualTo(435));
        Assert.That((await one.PlainTextSearchAsync<Order>("gift")).Single().Total, Is.EqualTo(7));

        one.Patch<Order>(1).Increment(order => order.Total, 100);
        one.Patch<Order>(1).Append(order => order.Lines, new OrderLine("extra", 1));
        one.DeleteWhere<Order>(order => order.Customer == "c4");
        one.Store(new Stock { Id = 1 });
        await one.SaveChangesAsync();
        await stores[2].BulkInsertAsync([new Order(1000, "bulk", 0, "", [])], BulkInsertMode.OverwriteExisting);
        Assert.That(await other.LoadAsync<Order>(1), Has.Property(nameof(Order.Total)).EqualTo(100).And.Property("Lines").Count.EqualTo(2));
        Assert.That(await other.Query<Order>().CountAsync(), Is.EqualTo(Count - (Count / 5) + 1));

        other.Store((await other.LoadAsync<Stock>(1))!);
        one.Store((await one.LoadAsync<Stock>(1))!);
        await one.SaveChangesAsync();
        await Assert.ThatAsync(() => other.SaveChangesAsync(), Throws.InstanceOf<ConcurrencyException>());
    }

    [Test]
    public async Task The_async_daemon_projects_every_event_once_although_its_leader_is_lost()
    {
        await using Deployment deployment = await Deployment.StartAsync();
        IHost[] hosts = [.. Enumerable.Range(0, Deployment.Count).Select(replica => deployment.CreateHost(builder => builder.Services
            .AddMarten(options =>
            {
                options.Connection(deployment[replica]);
                options.Projections.Snapshot<Account>(SnapshotLifecycle.Async);
                options.Projections.LeadershipPollingTime = 1_000;
            }).ApplyAllDatabaseChangesOnStartup().AddAsyncDaemon(DaemonMode.HotCold)))];
        IDocumentStore[] stores = [.. hosts.Select(static host => host.Services.GetRequiredService<IDocumentStore>())];
        Guid[] accounts = [.. Enumerable.Range(0, Count + 1).Select(static _ => Guid.NewGuid())];

        // The daemon of replica 0 has the lock before the others start.
        await hosts[0].StartAsync();
        await DepositAsync(replica: 0, Count);
        await deployment.UntilAsync("select count(*) from mt_doc_account", "1");
        await Task.WhenAll(hosts[1].StartAsync(), hosts[2].StartAsync());
        await deployment.LoseNodeDuringAsync(Count, DepositAsync);

        await deployment.UntilAsync("select count(*) from mt_doc_account where (data ->> 'Balance')::int >= 111", $"{accounts.Length}");
        await using IQuerySession session = stores[1].QuerySession();
        Assert.That((await session.Query<Account>().ToListAsync()).Select(static account => account.Balance), Is.All.EqualTo(111));
        Assert.That((await session.Events.AggregateStreamAsync<Account>(accounts[0]))!.Balance, Is.EqualTo(111));

        // The stream's version tells which events an earlier attempt has committed.
        async Task DepositAsync(int replica, int number)
        {
            for (long version = 0; version < 3; version++)
            {
                await using IDocumentSession writer = stores[replica].LightweightSession();
                if ((await writer.Events.FetchStreamStateAsync(accounts[number]))?.Version > version)
                    continue;
                writer.Events.Append(accounts[number], version + 1, new Deposited((int)Math.Pow(10, version)));
                await writer.SaveChangesAsync();
            }
        }
    }
}

public sealed record Order(int Id, string Customer, int Total, string Remark, List<OrderLine> Lines);

public sealed record OrderLine(string Product, int Amount);

public sealed class Stock
{
    public int Id { get; set; }
}

public sealed record Deposited(int Amount);

public sealed class Account
{
    public Guid Id { get; set; }

    public int Balance { get; set; }

    public void Apply(Deposited deposit) => Balance += deposit.Amount;
}
