using System.Transactions;
using Microsoft.EntityFrameworkCore;
using Microsoft.EntityFrameworkCore.Storage;
using Microsoft.Extensions.DependencyInjection;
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
        // ShardForge has a TransactionOptions and an IsolationLevel too, for transactions of keys alone.
        System.Transactions.TransactionOptions options = new() { IsolationLevel = System.Transactions.IsolationLevel.ReadCommitted };
        using TransactionScope scope = new(TransactionScopeOption.Required, options, TransactionScopeAsyncFlowOption.Enabled);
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

    public static HostApplicationBuilder KeepRunning(HostApplicationBuilder builder)
    {
        // snippet: ignore-exceptions
        builder.Services.Configure<HostOptions>(
            host => host.BackgroundServiceExceptionBehavior = BackgroundServiceExceptionBehavior.Ignore);
        // end
        return builder;
    }

    public static HostApplicationBuilder Elect(HostApplicationBuilder builder)
    {
        // snippet: leader-service
        builder.Services.AddShardForgeLeaderService<Ticker>("ticker");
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
