using System.Text.Json;
using ShardForge.Cli;
using ShardForge.Tests.Cluster;

namespace ShardForge.Tests.Cli;

/// <summary>Tests the <c>settings</c> command against an in-process node.</summary>
[Parallelizable(ParallelScope.All)]
public sealed class SettingToolTests
{
    [Test]
    public async Task A_setting_is_changed_and_its_history_kept()
    {
        using TempFolder data = new();
        await using ShardForgeCluster db = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { NodeId = "n1", DataDirectory = data });
        Assert.That(await ToolRun.ReadAsync("settings", "get", "history.window", "--data", data), Is.EqualTo("00:10:00\n"));
        Assert.That(await ToolRun.ReadAsync("settings", "set", "history.window", "2h", "--dry-run", "--data", data),
            Is.EqualTo("history.window would be 02:00:00 instead of 00:10:00, on all nodes.\n"));
        Assert.That(await db.Settings.GetHistoryAsync(), Is.Empty);
        Assert.That(await ToolRun.ReadAsync("settings", "set", "history.window", "2h", "--data", data),
            Is.EqualTo("history.window is 02:00:00.\n"));
        Assert.That(await db.Settings.GetAsync(ClusterSetting.HistoryWindow), Is.EqualTo(TimeSpan.FromHours(2)));
        await ToolRun.ReadAsync("settings", "reset", "history.window", "--data", data);
        JsonElement history = JsonElement.Parse(await ToolRun.ReadAsync("settings", "history", "--json", "--data", data));
        Assert.That(history.EnumerateArray().Select(static change => $"{change.GetProperty("oldValue")}->{change.GetProperty("newValue")}"),
            Is.EqualTo(new[] { "02:00:00->", "->02:00:00" }));
        Assert.That(history[0].GetProperty("by").GetString(), Does.StartWith("n1: "));
        JsonElement list = JsonElement.Parse(await ToolRun.ReadAsync("settings", "list", "--json", "--data", data));
        Assert.That(list.GetArrayLength(), Is.EqualTo(ClusterSetting.All.Count));
    }

    [Test]
    public async Task An_unknown_setting_or_invalid_value_is_reported()
    {
        using TempFolder data = new();
        await using ShardForgeCluster db = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { DataDirectory = data });
        ToolRun name = await ToolRun.CallAsync("settings", "set", "history", "2h", "--data", data);
        Assert.That((name.Code, name.Error), Is.EqualTo((ExitCode.Failed,
            "shardforge: There is no setting 'history' that can be changed while the cluster runs. There are backup.archive, backup.chain, "
            + "backup.full-interval, backup.interval, backup.retention, backup.store, history.hold-age, history.window, "
            + "leader.preference, move.bytes-per-second, node.allow-unencrypted, node.drained, node.replace-after, "
            + "operation.timeout, replica.forbid, "
            + "replica.require, replication.factor, shard.max-bytes, sql.auto-analyze, sql.log-connections, sql.log-disconnections, "
            + "sql.log-min-duration, sql.log-statement, upgrade.finish-after. Nothing was changed.\n")));
        ToolRun value = await ToolRun.CallAsync("settings", "set", "history.window", "25:00:00", "--dry-run", "--data", data);
        Assert.That((value.Code, value.Error), Is.EqualTo((ExitCode.Failed, "shardforge: history.window: '25:00:00' is not a duration. "
            + "Write 00:10:00, with days 1.00:00:00, or 90s, 10m, 25h, 7d. Nothing was changed.\n")));
    }
}
