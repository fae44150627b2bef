using System.Transactions;
using Microsoft.EntityFrameworkCore;
using Microsoft.EntityFrameworkCore.Storage;
using Microsoft.Extensions.Hosting;
using ShardForge.Hosting;
using ShardForge.Sql;

namespace ShardForge.Samples;

/// <summary>Examples for the pages about what a node gives its host.</summary>
public static class HostSnippets
{
    public static async Task SaveInScopeAsync(ShardForgeCluster db, DbContext context)
    {
        // snippet: scope
        using TransactionScope scope = new(TransactionScopeAsyncFlowOption.Enabled);
        await context.SaveChangesAsync();
        await db.DeleteAsync("cart/42");
        scope.Complete();
        // end
    }

    public static async Task SaveWithKeysAsync(ShardForgeCluster db, DbContext context)
    {
        // snippet: ef-keys
        await using IDbContextTransaction both = await context.Database.BeginTransactionAsync();
        IKeyValueStore keys = await db.GetKeyValuesAsync(both.GetDbTransaction());
        await context.SaveChangesAsync();
        await keys.DeleteAsync("cart/42");
        await both.CommitAsync();
        // end
    }

    public static async Task WatchAsync(ShardForgeCluster db, CancellationToken token)
    {
        // snippet: watch-table
        await foreach (TableChangeSet set in db.Sql.WatchTableAsync("products", FeedPosition.Now, cancellationToken: token))
        {
            if (set.IsReset)
                Console.WriteLine("Any product may have changed.");
            foreach (TableRowChange change in set.Changes)
                Console.WriteLine($"{change.Kind} {change.Row.Get<int>("id")}: {change.Old?["price"]} -> {change.New?["price"]}");
        }
        // end
    }

    public static HostApplicationBuilder Elect(HostApplicationBuilder builder)
    {
        // snippet: leader-service
        builder.Services.AddShardForgeLeaderService<Ticker>();
        // end
        return builder;
    }

    // snippet: leader-service
    public sealed class Ticker(ShardForgeCluster db) : BackgroundService
    {
        protected override async Task ExecuteAsync(CancellationToken stoppingToken)
        {
            using PeriodicTimer timer = new(TimeSpan.FromMinutes(1));
            while (await timer.WaitForNextTickAsync(stoppingToken))
                await db.AddAsync("minutes", 1, stoppingToken);
        }
    }
    // end
}
