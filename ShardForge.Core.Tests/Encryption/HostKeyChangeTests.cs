using ShardForge.Backup;
using ShardForge.Testing;
using ShardForge.Tests.Cluster;
using ShardForge.Tests.Cluster.Disks;

namespace ShardForge.Tests.Encryption;

/// <summary>A start that changes the key of the host.</summary>
public sealed class HostKeyChangeTests
{
    [Test]
    public async Task A_start_waits_for_the_service_of_the_new_key_and_the_old_key_is_not_needed_afterwards()
    {
        FaultyFileSystem files = new();
        await using (ShardForgeCluster node = await OpenAsync(TestKey.Options("old")))
            await node.FillAsync();

        using TestLog log = new();
        TestKey key = new("new") { IsDown = true };
        Task<ShardForgeCluster> start = OpenAsync(TestKey.Options("new", "old") with { KeyWrapper = key }, log);
        await TestData.UntilAsync(() => log.Has("waits for the service of the key new"), HealthWaits.Patience, "the start waits");
        await Task.Delay(50);
        bool hasEnded = start.IsCompleted;
        key.IsDown = false;
        await (await start).DisposeAsync();
        Assert.That(hasEnded, Is.False);

        await Assert.ThatAsync(() => OpenAsync(TestKey.Options("old")), Throws.InstanceOf<ConfigurationException>());
        await using ShardForgeCluster again = await OpenAsync(TestKey.Options("new"));
        await again.CheckFilledAsync();

        Task<ShardForgeCluster> OpenAsync(EncryptionOptions options, TestLog? loggers = null) =>
            NodeParts.OpenAsync(files, NodeParts.Config with { Encryption = options, LoggerFactory = loggers });
    }
}
