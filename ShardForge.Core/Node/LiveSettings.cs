using ShardForge.Backup.Schedule;
using ShardForge.Metadata;
using ShardForge.Metadata.Settings;
using ShardForge.Transactions.History;

namespace ShardForge.Node;

/// <summary>
/// The effective values of the run-time settings: the cluster-wide value if one was set, otherwise this node's configuration.
/// </summary>
/// <remarks>Thread-safe.</remarks>
/// <param name="config">The node's configuration.</param>
internal sealed class LiveSettings(ShardForgeConfig config)
{
    private readonly Lock _gate = new();
    private volatile Values _values = Values.Of(config, SettingTable.Empty);
    private ulong _revision;

    /// <summary>Raised after the values have changed, outside any lock.</summary>
    public event Action? Changed;

    public TimeSpan OperationTimeout => _values.OperationTimeout;

    public long? MaxShardBytes => _values.MaxShardBytes;

    public long? MoveBytesPerSecond => _values.MoveBytesPerSecond;

    /// <summary>Applies the settings of a cluster state. States may arrive out of order; older ones are ignored.</summary>
    public void Apply(ClusterState state)
    {
        SettingTable table = state.ChangedSettings;
        lock (_gate)
        {
            if (table.Revision <= _revision)
                return;
            _revision = table.Revision;
            _values = Values.Of(config, table);
        }

        Changed?.Invoke();
    }

    /// <summary>The value that applies when a setting has not been changed at run time.</summary>
    public string DefaultOf(ClusterSetting setting, ClusterState state)
    {
        ClusterState unchanged = state with { ChangedSettings = SettingTable.Empty };
        return setting == ClusterSetting.HistoryWindow ? ClusterSetting.HistoryWindow.Show(unchanged.HistoryWindow)
            : setting == ClusterSetting.ReplicationFactor ? ClusterSetting.ReplicationFactor.Show(unchanged.ReplicationFactor)
            : setting == ClusterSetting.OperationTimeout ? ClusterSetting.OperationTimeout.Show(config.OperationTimeout)
            : setting == ClusterSetting.MaxShardBytes ? ClusterSetting.MaxShardBytes.Show(config.MaxShardBytes)
            : setting == ClusterSetting.MoveBytesPerSecond ? ClusterSetting.MoveBytesPerSecond.Show(config.MoveBytesPerSecond)
            : setting == ClusterSetting.ReplaceAfter ? ClusterSetting.ReplaceAfter.Show(unchanged.ReplaceAfter)
            : setting == ClusterSetting.FinishUpgradeAfter ? ClusterSetting.FinishUpgradeAfter.Show(UpgradeNotes.DefaultWait)
            : setting == ClusterSetting.HoldAge ? ClusterSetting.HoldAge.Show(HoldList.DefaultAge)
            : setting == ClusterSetting.AutoAnalyze ? ClusterSetting.AutoAnalyze.Show(value: true)
            : setting == ClusterSetting.LogConnections || setting == ClusterSetting.LogDisconnections
                ? ClusterSetting.LogConnections.Show(value: false)
            : setting == ClusterSetting.AllowUnencryptedNodes ? ClusterSetting.AllowUnencryptedNodes.Show(value: false)
            : BackupSchedule.DefaultOf(setting) is { } text ? text
            : setting is ClusterSetting<string> or ClusterSetting<TimeSpan?> ? SettingText.None
            : throw new InvalidOperationException($"No default for {setting.Name}.");
    }

    private sealed record Values(TimeSpan OperationTimeout, long? MaxShardBytes, long? MoveBytesPerSecond)
    {
        public static Values Of(ShardForgeConfig config, SettingTable table) => new(
            table.Get(ClusterSetting.OperationTimeout, config.OperationTimeout),
            table.Get(ClusterSetting.MaxShardBytes, config.MaxShardBytes),
            table.Get(ClusterSetting.MoveBytesPerSecond, config.MoveBytesPerSecond));
    }
}
