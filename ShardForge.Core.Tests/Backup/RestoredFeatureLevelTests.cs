using ShardForge.Backup;
using ShardForge.Metadata;
using ShardForge.Tests.Sql.SchemaChanges;
using ShardForge.Transactions;

namespace ShardForge.Tests.Backup;

/// <summary>A restore does not bring SQL objects to nodes that cannot read them (R42).</summary>
[Parallelizable(ParallelScope.All)]
public sealed class RestoredFeatureLevelTests
{
    [Test]
    public async Task A_restore_needs_the_feature_level_of_its_source_and_raises_it([Values] bool isInArchive, [Values] bool isOneTable)
    {
        MemoryStore store = new();
        await using ShardForgeCluster source = await OpenAsync(), target = await OpenAsync();
        await (isInArchive ? source.RunAsync("create table plain (id int)") : CreateAtNewestLevelAsync(source));
        await source.BackupAsync(store, new BackupOptions { Chain = "c", BytesPerSecond = 0 });
        if (isInArchive)
        {
            await using BackupArchive archive = await source.StartArchiveAsync(store, new ArchiveOptions { Chain = "c" });
            await CreateAtNewestLevelAsync(source);
        }

        RestoreOptions options = new() { Chain = "c", Tables = isOneTable ? ["secret"] : [] };
        ClusterFeatures present = target.Node.Transactions.Features;
        Func<int> older = static () => FeatureLevels.MinSupported;
        target.Node.Transactions.Features = new ClusterFeatures(older, older, static (_, _) => new(false));
        await Assert.ThatAsync(() => target.RestoreAsync(store, options), Throws.TypeOf<FeatureNotReadyException>());
        target.Node.Transactions.Features = present;
        await target.RestoreAsync(store, options);
        Assert.That(target.Node.ClusterState.FeatureLevel, Is.EqualTo(FeatureLevels.Supported));
    }

    [Test]
    public async Task A_restore_of_plain_tables_still_allows_a_downgrade()
    {
        MemoryStore store = new();
        await using ShardForgeCluster source = await OpenAsync(), target = await OpenAsync();
        await source.RunAsync("create table plain as select 1 as id");
        await source.BackupAsync(store, new BackupOptions { Chain = "c", BytesPerSecond = 0 });
        await target.RestoreAsync(store, new RestoreOptions { Chain = "c" });
        Assert.That(target.Node.ClusterState.FeatureLevel, Is.EqualTo(FeatureLevels.MinSupported));
    }

    private static async Task CreateAtNewestLevelAsync(ShardForgeCluster source)
    {
        await source.Admin.FinishUpgradeAsync();
        await source.RunAsync("create table secret (id int)");
    }

    private static Task<ShardForgeCluster> OpenAsync() =>
        ShardForgeCluster.OpenAsync(new() { Durable = false, ShardCount = 1, InitialFeatureLevel = FeatureLevels.MinSupported });
}
