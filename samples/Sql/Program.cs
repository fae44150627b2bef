using System.Collections.Concurrent;
using System.Globalization;
using ShardForge.Samples.Shop;
using ShardForge.Sql;
using ShardForge.Testing;

// A shop on three nodes. Orders arrive at all of them while the live tables are migrated and one node is killed. At the end every order
// that was acknowledged must be in the tables, whole, and no order that was refused.
await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(
    new() { FlushesReachDisk = true, ElectionTimeout = TimeSpan.FromMilliseconds(500) });
Store[] stores = [new(cluster[0]), new(cluster[1]), new(cluster[2])];
await stores[0].OpenAsync();
using CancellationTokenSource evening = new();
ConcurrentDictionary<Guid, Order> acknowledged = [], unknown = [];
int refused = 0;
Task[] servers = [.. Enumerable.Range(0, 6).Select(server => Task.Run(() => SellAsync(server % 3, new Random(server))))];

await WaitForOrdersAsync();
await Migration.IndexOrders.ApplyAsync(cluster[2]);
Say($"{acknowledged.Count,6:N0} orders: an index was built");
await WaitForOrdersAsync();
await Migration.PricesInCents.ApplyAsync(cluster[1]);
Say($"{acknowledged.Count,6:N0} orders: a column was added and filled, and the old one was dropped");
await WaitForOrdersAsync();
await Task.WhenAll(Migration.SwapPayments.ApplyAsync(cluster[0]), cluster.KillAsync(2));
Say($"{acknowledged.Count,6:N0} orders: a table was swapped for its copy while one of three nodes was killed");
await WaitForOrdersAsync();
await evening.CancelAsync();
await Task.WhenAll(servers);

IReadOnlySet<Order> stored = await stores[0].ReadWholeOrdersAsync();
(long gone, long ordered, long orders) = await stores[0].CountAsync();
int lost = acknowledged.Values.Count(order => !stored.Contains(order)), found = unknown.Values.Count(stored.Contains);
long unexplained = orders - (acknowledged.Count - lost) - found;
Say($"{acknowledged.Count:N0} orders were acknowledged, and {lost:N0} of them are missing or incomplete");
Say($"{refused:N0} attempts were refused; {unknown.Count:N0} had an unknown outcome, and {found:N0} of those were committed");
Say($"{unexplained:N0} other orders are stored; {gone:N0} pieces left the shelves, and {ordered:N0} are in orders");
foreach ((string city, long count, decimal revenue) in await stores[0].ReportAsync())
    Say($"  {city,-6} {count,6:N0} orders {revenue,14:N2}");
return lost == 0 && unexplained == 0 && gone == ordered ? 0 : 1;

async Task SellAsync(int node, Random random)
{
    while (!evening.IsCancellationRequested)
    {
        Order order = new(Guid.NewGuid(), random.Next(1, Store.CustomerCount + 1), random.Next(1, Store.ProductCount), random.Next(1, 4));
        try
        {
            await stores[node].PlaceAsync(order);
            acknowledged[order.Reference] = order;
        }
        catch (ShardForgeSqlException error) when (error.IsTransient)
        {
            // A conflict, or a shard without a leader. Nothing was written, and the next customer is served.
            Interlocked.Increment(ref refused);
        }
        catch (ShardForgeSqlException error) when (error.SqlState is "40003" or "57P01")
        {
            // The commit's answer was lost, or the session was ended. The order may be there.
            unknown[order.Reference] = order;
        }
        catch (ObjectDisposedException) when (node == 2)
        {
            // This node was killed, so its customers move to another one.
            unknown[order.Reference] = order;
            node = random.Next(2);
        }
    }
}

// Waits for a hundred more orders. If a server has failed, its error ends the program.
async Task WaitForOrdersAsync()
{
    for (int target = acknowledged.Count + 100; acknowledged.Count < target;)
        await await Task.WhenAny([Task.Delay(20), .. servers]);
}

static void Say(FormattableString text) => Console.WriteLine(text.ToString(CultureInfo.InvariantCulture));
