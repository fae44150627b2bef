using Microsoft.Extensions.Caching.Distributed;
using Microsoft.Extensions.DependencyInjection;

namespace ShardForge.Tests.Libraries;

public sealed class CacheTests
{
    private const int Entries = 30;

    [Test]
    public async Task Entries_are_shared_expire_and_survive_the_loss_of_a_node()
    {
        await using Deployment deployment = await Deployment.StartAsync();
        IDistributedCache[] caches = [.. Enumerable.Range(0, Deployment.Count).Select(replica => deployment
            .CreateHost(builder => builder.Services.AddDistributedPostgresCache(options =>
                (options.ConnectionString, options.SchemaName, options.TableName, options.CreateIfNotExists) =
                (deployment[replica], "caching", "entries", true)))
            .Services.GetRequiredService<IDistributedCache>())];
        foreach (IDistributedCache cache in caches)
            await cache.SetStringAsync("brief", "gone soon",
                new DistributedCacheEntryOptions { AbsoluteExpirationRelativeToNow = TimeSpan.FromSeconds(1) });

        await deployment.LoseNodeDuringAsync(Entries, (replica, number) =>
            caches[replica].SetStringAsync($"key{number}", $"value{number}",
                new DistributedCacheEntryOptions { SlidingExpiration = TimeSpan.FromHours(1) }));

        for (int number = 0; number < Entries; number++)
            Assert.That(await caches[1 + (number % 2)].GetStringAsync($"key{number}"), Is.EqualTo($"value{number}"));
        await caches[1].RefreshAsync("key0");
        await caches[1].RemoveAsync("key1");
        Assert.That(await caches[2].GetAsync("key1"), Is.Null);
        await deployment.UntilAsync("an entry has expired", async () => await caches[2].GetAsync("brief") is null);
    }
}
