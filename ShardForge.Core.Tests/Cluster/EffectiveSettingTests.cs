using ShardForge.Common;
using ShardForge.Metadata;
using ShardForge.Metadata.Settings;
using ShardForge.Node;
using ShardForge.Node.Membership;

namespace ShardForge.Tests.Cluster;

/// <summary>Which value applies if a node's configuration and the cluster differ, and how the node says so.</summary>
public sealed class EffectiveSettingTests
{
    private static readonly ShardForgeConfig s_config = new()
    {
        DataDirectory = "/data",
        ShardCount = 1,
        OperationTimeout = TimeSpan.FromMinutes(2),
        MaxShardBytes = 1 << 30,
        MoveBytesPerSecond = 1 << 20,
    };

    [Test]
    public async Task A_late_state_does_not_undo_a_change_and_a_reset_returns_to_the_configuration()
    {
        await using ShardForgeCluster node = await OpenAsync(s_config, new());
        LiveSettings live = new(s_config);
        List<(long?, long?)> seen = [];
        live.Changed += () => seen.Add((live.MaxShardBytes >> 20, live.MoveBytesPerSecond >> 20));
        ClusterState first = With(1, "shard.max-bytes", "2097152"), second = With(2, "move.bytes-per-second", "3145728");
        Array.ForEach([first, second, first, second, With(3, "move.bytes-per-second", null)], live.Apply);
        Assert.That(seen, Is.EqualTo(new (long?, long?)[] { (2, 1), (1024, 3), (1024, 1) }));

        ClusterState With(ulong revision, string name, string? value) =>
            node.Node.ClusterState with { ChangedSettings = new SettingTable(revision, [new(name, value, revision)], []) };
    }

    [Test]
    public async Task Changed_settings_keep_their_defaults_and_each_has_its_own_history()
    {
        await using ShardForgeCluster node = await OpenAsync(s_config, new());
        (string Name, string Value)[] changes =
        [
            ("history.window", "02:00:00"), ("replication.factor", "2"), ("operation.timeout", "00:03:00"), ("shard.max-bytes", "none"),
            ("move.bytes-per-second", "none"),
        ];
        foreach ((string name, string value) in changes)
        {
            SettingValue before = await node.Settings.GetAsync(name), after = await node.Settings.SetAsync(name, value);
            Assert.That((after.Value, after.Default, after.IsChanged), Is.EqualTo((value, before.Value, true)));
            Assert.That((await node.Settings.GetHistoryAsync(name)).Select(static change => change.NewValue), Is.EqualTo(new[] { value }));
        }

        Assert.That((await node.Settings.ResetAsync("shard.max-bytes")).Value, Is.EqualTo(ClusterSetting.MaxShardBytes.Show(1 << 30)));
        Assert.That((await node.Settings.ResetAsync("move.bytes-per-second")).Value,
            Is.EqualTo(ClusterSetting.MoveBytesPerSecond.Show(1 << 20)));
    }

    [Test]
    public async Task A_start_names_each_setting_that_the_cluster_overrides_and_no_other()
    {
        InMemoryFileSystem files = new();
        Assert.That(await OverriddenAsync(s_config), Is.Empty);
        Assert.That(await OverriddenAsync(s_config with { ShardCount = 2, HistoryWindow = TimeSpan.FromHours(1) }),
            Is.EqualTo("1004:ShardCount 1004:HistoryWindow"));
        await using (ShardForgeCluster node = await OpenAsync(s_config, files))
        {
            await node.Settings.SetAsync("history.window", "01:00:00");
            await node.Settings.SetAsync("operation.timeout", "00:03:00");
            await node.Settings.SetAsync("shard.max-bytes", "none");
            long revision = (await node.Settings.SetAsync("move.bytes-per-second", "none")).Revision;

            // A start compares with the stored state, which is written in the background.
            await TestData.UntilAsync(
                () => StoredNode.Read(s_config, new() { FileSystem = files })!.State!.ChangedSettings.Revision == (ulong)revision,
                "the state to be stored");
        }

        Assert.That(await OverriddenAsync(s_config with { HistoryWindow = TimeSpan.FromHours(1) }),
            Is.EqualTo("1016:OperationTimeout 1016:MaxShardBytes 1016:MoveBytesPerSecond"));

        async Task<string> OverriddenAsync(ShardForgeConfig config)
        {
            using TestLog log = new();
            await using ShardForgeCluster node = await OpenAsync(config with { LoggerFactory = log }, files);
            string[] ids = ["1004:", "1016:"];
            return string.Join(' ', ids.SelectMany(id => log.With($"{id} Node").Select(line => id + line.Split(id)[^1].Split(' ')[3])));
        }
    }

    private static Task<ShardForgeCluster> OpenAsync(ShardForgeConfig config, InMemoryFileSystem files) => ShardForgeCluster.OpenAsync(
        config, new NodeEnvironment { FileSystem = files, LogSegmentBytes = 1024 * 1024, DiskReserveBytes = 4096 }, CancellationToken.None);
}
