using System.Collections.Concurrent;
using System.Data.Common;
using System.Transactions;
using Npgsql;
using ShardForge.Sql;
using ShardForge.Testing;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Hosting;

/// <summary>Two client nodes take orders in scopes, elect one of them to number invoices, and follow the orders.</summary>
[Category("Slow")]
public sealed class ServiceOnClientNodesTests
{
    private readonly ConcurrentQueue<string> _acknowledged = new(), _aborted = new();
    private readonly ConcurrentQueue<int> _invoicedBy = new();
    private int _lastOrder;

    [Test]
    public async Task Scopes_stay_atomic_the_leader_stays_alone_and_feeds_stay_complete_through_faults()
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(
            new() { ShardCount = 2, Enlist = true, ElectionTimeout = TimeSpan.FromMilliseconds(400) });
        await TestContext.Out.WriteLineAsync($"seed {cluster.Seed}");
        int[] clients = [await cluster.AddClientNodeAsync(), await cluster.AddClientNodeAsync()];
        await cluster[0].RunAsync("create table orders (id text); create table invoices (n int)");
        FeedPosition start = await cluster[0].GetFeedPositionAsync();
        using CancellationTokenSource stop = new(), limit = new(5 * SqlCalls.Limit);
        Task<List<string>>[] feeds = [.. clients.Select(client => cluster[client].Sql.WatchTableAsync("orders", start)
            .SelectMany(static set => set.Changes).Select(static change => change.Row.Get<string>("id")!)
            .TakeWhile(static id => id != "end").ToListAsync(limit.Token).AsTask())];
        Task[] leaders = [.. clients.Select(client =>
            cluster[client].RunAsLeaderAsync("invoices", _ => InvoiceAsync(cluster, client, stop.Token), limit.Token))];
        Task[] loops = [.. leaders, .. clients.Concat(clients).Select(client => Task.Run(() => OrderAsync(cluster[client], stop.Token)))];
        try
        {
            await InjectFaultsAsync(cluster, () => UntilProgressAsync([.. loops, .. feeds]));
        }
        finally
        {
            await stop.CancelAsync();
        }

        await Task.WhenAll(loops).WaitAsync(limit.Token);
        string[] orders = (await cluster[0].RunAsync("table orders")).Split(' ');
        await cluster[0].RunAsync("insert into orders values ('end')");
        Assert.That(orders, Is.Unique.And.SupersetOf(_acknowledged));
        Assert.That(orders.Intersect(_aborted), Is.Empty);
        Assert.That(await cluster[0].ScanAsync(KeyRange.All).Select(static entry => System.Text.Encoding.UTF8.GetString(entry.Key))
            .ToListAsync(), Is.EquivalentTo(orders));
        Assert.That(await Task.WhenAll(feeds), Has.All.EquivalentTo(orders));
        Assert.That((await cluster[0].RunAsync("table invoices")).Split(' '), Is.Unique);
    }

    private async Task InjectFaultsAsync(ShardForgeTestCluster cluster, Func<Task> progress)
    {
        await progress();
        for (int node = 0; node < 3; node++)
        {
            await cluster.KillAsync(node);
            await progress();
            await cluster.RestartAsync(node);
            cluster.CutLink(3, node);
            cluster.CutLink(4, (node + 1) % 3);
            cluster.CutLink(4, (node + 2) % 3);
            await progress();
            cluster.Heal();
        }

        int paused = _invoicedBy.Last();
        await cluster.PauseAsync(paused);
        await progress();
        await cluster.ResumeAsync(paused);
        await progress();
        cluster.Isolate(_invoicedBy.Last());
        await progress();
        cluster.Heal();
        await progress();
    }

    private async Task UntilProgressAsync(Task[] running)
    {
        (int orders, int invoices) = (_acknowledged.Count + 10, _invoicedBy.Count + 5);
        await await Task.WhenAny([.. running, SqlCalls.UntilAsync(
            () => Task.FromResult(_acknowledged.Count >= orders && _invoicedBy.Count >= invoices), "more orders and invoices")]);
    }

    private async Task OrderAsync(ShardForgeCluster node, CancellationToken stop)
    {
        await using NpgsqlDataSource npgsql = NpgsqlDataSource.Create(node.ConnectionString);
        while (!stop.IsCancellationRequested)
        {
            int id = Interlocked.Increment(ref _lastOrder);
            try
            {
                using (TransactionScope scope = new(TransactionScopeAsyncFlowOption.Enabled))
                {
                    await using DbConnection connection = id % 2 == 0 ? npgsql.CreateConnection() : node.Sql.CreateConnection();
                    await connection.OpenAsync(CancellationToken.None);
                    await using DbCommand insert = connection.CreateCommand();
                    insert.CommandText = $"insert into orders values ('{id}')";
                    await insert.ExecuteNonQueryAsync(CancellationToken.None);
                    await node.AddAsync($"{id}", 1, CancellationToken.None);
                    scope.Complete();
                }

                _acknowledged.Enqueue($"{id}");
            }
            catch (Exception error) when (error is TransactionException or ShardForgeException or DbException { SqlState: not "XX000" })
            {
                await TestContext.Out.WriteLineAsync($"order {id}: {error.GetType().Name}: {error.GetBaseException().Message}",
                    CancellationToken.None);
                if (error is not (TransactionInDoubtException or { InnerException: DbException { SqlState: "40003" } }))
                    _aborted.Enqueue($"{id}");
            }

            await Task.Delay(300, CancellationToken.None);
        }
    }

    // The work ignores its token, so only the fence keeps a deposed leader from using its successor's numbers.
    private async Task InvoiceAsync(ShardForgeTestCluster cluster, int client, CancellationToken stop)
    {
        for (int? last = null; !stop.IsCancellationRequested; await Task.Delay(200, CancellationToken.None))
        {
            try
            {
                last ??= int.Parse(await cluster[client].RunAsync("select coalesce(max(n), 0) from invoices"));
                await cluster[client].RunAsync($"insert into invoices values ({++last})");
                _invoicedBy.Enqueue(client);
            }
            catch (DbException error) when (error.SqlState is not ("25006" or "XX000"))
            {
                await TestContext.Out.WriteLineAsync($"invoice {last}: {error.Message}", CancellationToken.None);
            }
        }
    }
}
