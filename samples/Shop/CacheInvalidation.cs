using Microsoft.Extensions.Caching.Hybrid;
using ShardForge.Sql;

namespace ShardForge.Samples.Shop;

/// <summary>Removes changed products from this copy's cache, whoever has changed them. It runs on every copy.</summary>
internal sealed class CacheInvalidation(ShardForgeDataSource sql, HybridCache cache) : BackgroundService
{
    // Unlike the removal of a key, that of a tag also covers a value that is just being loaded.
    protected override async Task ExecuteAsync(CancellationToken stoppingToken)
    {
        // snippet: cache-invalidation
        await foreach (TableChangeSet set in sql.WatchTableAsync("Products", stoppingToken))
            await cache.RemoveByTagAsync(set.IsReset ? ["*"] : set.Changes.Select(change => $"product {change.Row["Id"]}"), stoppingToken);
        // end
    }
}
