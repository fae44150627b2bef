using System.Data.Common;
using System.Runtime.InteropServices;
using System.Security.Cryptography;
using Microsoft.AspNetCore.OutputCaching;
using Microsoft.Extensions.Caching.Hybrid;
using Microsoft.Extensions.DependencyInjection;
using ShardForge.Admin;
using ShardForge.Backup;
using ShardForge.Testing;

namespace ShardForge.Tests.AspNetCore;

/// <summary>What becomes of the values in the cluster: their size, a replaced database, a purge, a backup, and version 0.7.</summary>
public sealed class StoredValuesTests
{
    private const string Chain = "nightly";

    private static readonly BackupOptions s_backup = new() { Chain = Chain };
    private static readonly TimeSpan s_hour = TimeSpan.FromHours(1);
    private static readonly HybridCacheEntryOptions s_local = new() { Flags = HybridCacheEntryFlags.DisableDistributedCache };

    private ShardForgeTestCluster _cluster = null!;
    private DirectoryInfo _folder = null!;

    [SetUp]
    public async Task StartAsync()
    {
        _folder = Directory.CreateTempSubdirectory("stored-");
        _cluster = await ShardForgeTestCluster.StartAsync(new ShardForgeTestClusterOptions { HistoryWindow = TimeSpan.FromSeconds(5) });
    }

    [TearDown]
    public async Task StopAsync()
    {
        await _cluster.DisposeAsync();
        _folder.Delete(recursive: true);
    }

    [Test]
    public async Task A_database_does_not_get_the_values_of_an_earlier_one_of_its_name(
        [Values("drop", "exchange", "restore", "default")] string how)
    {
        string name = how == "default" ? "test" : "shop";
        FolderObjectStore backups = new(_folder.FullName);
        await SqlAsync("create database shop", "create database other");
        await _cluster[1].BackupAsync(backups, s_backup);
        await using Tenant running = new(_cluster[0], name);
        await Copies.UntilAsync(async () => await GetAsync(running.Cache, "local", "old", s_local) == "old"
            && await GetAsync(running.Cache, "local", "lost", s_local) == "old");
        await running.Cache.SetAsync("key", "old");
        await Responses(running.Services).SetAsync("page", [1], tags: null, s_hour, CancellationToken.None);

        if (how == "exchange")
            await SqlAsync("alter database shop rename to broken", "alter database other rename to shop");
        else if (how == "restore")
            await SqlAsync("drop database shop");
        else
            await SqlAsync($"drop database \"{name}\"", $"create database \"{name}\"");
        if (how == "restore")
            await _cluster[1].RestoreAsync(backups, new RestoreOptions { Chain = Chain, Database = "shop" });

        await using Tenant started = new(_cluster[2], name);
        Assert.That(await GetAsync(started.Cache, "key", "new"), Is.EqualTo("new"));
        Assert.That(await Responses(running.Services).GetAsync("page", CancellationToken.None), Is.Null);
        await Copies.UntilAsync(async () => await GetAsync(running.Cache, "key", "newer") == "new");
        Assert.That(await GetAsync(running.Cache, "local", "new", s_local), Is.EqualTo("new"));
    }

    [Test]
    public async Task An_idle_copy_notices_that_its_database_is_replaced()
    {
        await SqlAsync("create database shop");
        await using Tenant idle = new(_cluster[0], "shop");
        await idle.Cache.SetAsync("key", "old");
        await SqlAsync("drop database shop", "create database shop");
        await Copies.UntilAsync(async () => await GetAsync(idle.Cache, "key", "new") == "new");
    }

    [Test]
    public async Task Values_outlive_other_schema_changes()
    {
        await SqlAsync("create database shop");
        await using Tenant first = new(_cluster[0], "shop postgres"), second = new(_cluster[1], "postgres shop");
        await first.Cache.SetAsync("key", "old");
        await SqlAsync("create database other", "drop database other", "create table t (id int)");
        Assert.That(await GetAsync(second.Cache, "key", "new"), Is.EqualTo("old"));
    }

    [Test]
    public async Task The_responses_of_all_copies_stay_within_the_size_limit([Values(1, 10)] int atOnce)
    {
        const int Limit = 100_000;
        for (int node = 0; node < _cluster.Count; node++)
        {
            await using ServiceProvider copy = Copy(node, Limit);
            foreach (int[] pages in Enumerable.Range(node * 40, 40).Chunk(atOnce))
            {
                await Task.WhenAll(pages.Select(page =>
                    Responses(copy).SetAsync($"{page}", new byte[4000], tags: null, s_hour, CancellationToken.None).AsTask()));
                Assert.That(await StoredBytesAsync(_cluster[0]), Is.LessThanOrEqualTo(Limit));
            }
        }

        await using ServiceProvider last = Copy(0, Limit);
        Assert.That(await StoredBytesAsync(_cluster[0]), Is.GreaterThan(Limit / 2));
        Assert.That(await Responses(last).GetAsync("0", CancellationToken.None), Is.Null);
        Assert.That(await Responses(last).GetAsync("119", CancellationToken.None), Is.Not.Null);
        await Responses(last).SetAsync("119", new byte[Limit + 1], tags: null, s_hour, CancellationToken.None);
        Assert.That(await Responses(last).GetAsync("119", CancellationToken.None), Is.Null);
    }

    [Test]
    public async Task A_purge_deletes_values_and_messages()
    {
        await FillAsync();
        await _cluster[0].Admin.StartPurgeAsync();
        await Copies.UntilAsync(async () => (await _cluster[0].Admin.GetPurgeAsync()).State == PurgeState.Done);
        await AssertOnlyOwnKeyAsync(_cluster[0]);
    }

    [Test]
    public async Task A_backup_and_the_archive_leave_out_values_and_messages([Values] bool isArchived)
    {
        FolderObjectStore backups = new(_folder.FullName);
        if (isArchived)
        {
            await using BackupArchive archive = await _cluster[0].StartArchiveAsync(backups, new ArchiveOptions { Chain = Chain });
            await _cluster[0].BackupAsync(backups, s_backup);
            await FillAsync();
        }
        else
        {
            await FillAsync();
            await _cluster[0].BackupAsync(backups, s_backup);
        }

        await using ShardForgeTestCluster restored = await ShardForgeTestCluster.StartAsync(new ShardForgeTestClusterOptions { Nodes = 1 });
        await restored[0].RestoreAsync(backups, new RestoreOptions { Chain = Chain });
        await AssertOnlyOwnKeyAsync(restored[0]);
    }

    // Version 0.7 does not say which database a value is of. Its keys and bytes are spelled out here.
    [Test]
    public async Task A_value_of_version_07_is_loaded_again()
    {
        byte[] tags = [.. Hash("key key").ToByteArray(), .. new byte[16], .. Hash("tag *").ToByteArray(), .. new byte[16]];
        byte[] value = [1, .. BitConverter.GetBytes((DateTimeOffset.UtcNow + s_hour).UtcTicks), 2, 0, 0, 0, .. tags, 1, .. "old"u8];
        await _cluster[0].PutAsync($"aspnetcore/hybrid-cache/value/postgres//{Hash("key"):N}", value);
        await using ServiceProvider copy = Copy(1);
        Assert.That(await GetAsync(copy.GetRequiredService<HybridCache>(), "key", "new"), Is.EqualTo("new"));
    }

    [Test]
    public async Task Version_07_serves_a_value_until_either_version_removes_it([Values("key key", "tag red", "tag *")] string tag)
    {
        await using ServiceProvider copy = Copy(1);
        HybridCache cache = copy.GetRequiredService<HybridCache>();
        await cache.SetAsync("key", "first", new() { LocalSize = 3 }, ["red"]);
        Assert.That(await ReadAs07Async(), Is.EqualTo("first"u8.ToArray()));
        await (tag == "key key" ? cache.RemoveAsync("key") : cache.RemoveByTagAsync(tag[4..]));
        Assert.That(await ReadAs07Async(), Is.Null);

        await cache.SetAsync("key", "second", tags: ["red"]);
        await _cluster[0].PutAsync($"aspnetcore/hybrid-cache/tag/{Hash(tag):N}", Guid.NewGuid().ToByteArray());
        await Copies.UntilAsync(async () => await GetAsync(cache, "key", "third") == "third");

        async Task<byte[]?> ReadAs07Async()
        {
            byte[] stored = (await _cluster[0].GetAsync($"aspnetcore/hybrid-cache/value/postgres//{Hash("key"):N}"))!;
            int end = 13 + (32 * BitConverter.ToInt32(stored, 9));
            foreach (byte[] pair in stored[13..end].Chunk(32))
            {
                byte[]? version = await _cluster[0].GetAsync($"aspnetcore/hybrid-cache/tag/{new Guid(pair[..16]):N}");
                if (!(version ?? new byte[16]).SequenceEqual(pair.AsSpan(16)))
                    return null;
            }

            return stored[0] == 1 && stored[end] == 1 ? stored[(end + 1)..] : null;
        }
    }

    private static Guid Hash(string text) => new(SHA256.HashData(MemoryMarshal.AsBytes(text.AsSpan())).AsSpan(0, 16));

    private static IOutputCacheStore Responses(IServiceProvider copy) => copy.GetRequiredService<IOutputCacheStore>();

    private static Task<string> GetAsync(HybridCache cache, string key, string loaded, HybridCacheEntryOptions? options = null) =>
        cache.GetOrCreateAsync(key, _ => ValueTask.FromResult(loaded), options).AsTask();

    private static ValueTask<int> StoredBytesAsync(ShardForgeCluster node) =>
        node.ScanAsync("aspnetcore/").Select(static each => each.Value.Length).SumAsync();

    private static async Task AssertOnlyOwnKeyAsync(ShardForgeCluster node) =>
        Assert.That(await node.ScanStringsAsync("aspnetcore/").Select(static each => each.Key).ToListAsync(),
            Is.EqualTo(["aspnetcore/own"]));

    private ServiceProvider Copy(int node, long sizeLimit = 1 << 20) => new ServiceCollection().AddLogging().AddSingleton(_cluster[node])
        .AddShardForgeOutputCache(options => options.SizeLimit = sizeLimit).AddShardForgeHybridCache().Services.BuildServiceProvider();

    private async Task FillAsync()
    {
        await using Tenant tenant = new(_cluster[1], "shop");
        await GetAsync(tenant.Cache, "key", "secret");
        await Responses(tenant.Services).SetAsync("page", [1], tags: null, s_hour, CancellationToken.None);
        await tenant.Hub.SendUserAsync("ada", "secret", []);
        Assert.That(await _cluster[0].ScanAsync("aspnetcore/").CountAsync(), Is.EqualTo(4));
        await _cluster[0].PutAsync("aspnetcore/own", "of the application");
    }

    private async Task SqlAsync(params string[] statements)
    {
        foreach (string statement in statements)
        {
            await using DbCommand command = _cluster[1].Sql.ForDatabase("postgres").CreateCommand(statement);
            await command.ExecuteNonQueryAsync();
        }
    }
}
