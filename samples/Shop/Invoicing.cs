using Microsoft.EntityFrameworkCore;

namespace ShardForge.Samples.Shop;

/// <summary>Numbers the orders without gaps or duplicates. It takes no lock, because only one copy runs it and can commit.</summary>
internal sealed class Invoicing(Store store) : BackgroundService
{
    protected override async Task ExecuteAsync(CancellationToken stoppingToken)
    {
        int last = await store.Orders.MaxAsync(order => order.Invoice, stoppingToken) ?? 0;
        IQueryable<Order> open = store.Orders.Where(order => order.Invoice == null).OrderBy(order => order.Id).Take(1_000);
        using PeriodicTimer timer = new(TimeSpan.FromSeconds(1));
        while (await timer.WaitForNextTickAsync(stoppingToken))
        {
            foreach (Order order in await open.ToListAsync(stoppingToken))
                order.Invoice = ++last;
            await store.SaveChangesAsync(stoppingToken);
            store.ChangeTracker.Clear();
        }
    }
}
