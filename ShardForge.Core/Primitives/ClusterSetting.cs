namespace ShardForge;

/// <summary>
/// Identifies a cluster-wide setting that can be changed at run time through <see cref="P:ShardForge.ShardForgeCluster.Settings"/>.
/// </summary>
public abstract class ClusterSetting
{
    private static readonly TimeSpan s_year = TimeSpan.FromDays(365), s_day = TimeSpan.FromDays(1);
    private const long BytesMin = 64 * 1024;
    private const int ReplicasMax = 9, TextLengthMax = 1_000;

    private protected ClusterSetting(string name, string range, string description)
    {
        Name = name;
        Range = range;
        Description = description;
    }

    /// <summary>
    /// <c>history.window</c>: overrides <see cref="P:ShardForge.ShardForgeConfig.HistoryWindow"/>. A longer window does not bring back
    /// history that is already gone.
    /// </summary>
    public static ClusterSetting<TimeSpan> HistoryWindow { get; } = new("history.window", "0 to 365 days",
        "For how long overwritten and deleted values can still be read.",
        SettingText.ParseTime, SettingText.Show, static time => time >= TimeSpan.Zero && time <= s_year);

    /// <summary>
    /// <c>history.hold-age</c>: how long old versions are retained beyond the history window for a change archive that cannot reach its
    /// store. After that the space is reclaimed and the archive has a gap.
    /// A replication slot that falls this far behind is invalidated.
    /// </summary>
    public static ClusterSetting<TimeSpan> HoldAge { get; } = new("history.hold-age", "1 minute to 365 days",
        "For how long old values are kept for an archive that cannot send, or for a replication slot.",
        SettingText.ParseTime, SettingText.Show, static time => time >= TimeSpan.FromMinutes(1) && time <= s_year);

    /// <summary><c>operation.timeout</c>: overrides <see cref="P:ShardForge.ShardForgeConfig.OperationTimeout"/>, on all nodes.</summary>
    public static ClusterSetting<TimeSpan> OperationTimeout { get; } = new("operation.timeout", "above 0, up to 1 day",
        "How long a call may take before it fails.",
        SettingText.ParseTime, SettingText.Show, static time => time > TimeSpan.Zero && time <= s_day);

    /// <summary>
    /// <c>replication.factor</c>: overrides <see cref="P:ShardForge.ShardForgeConfig.ReplicationFactor"/>. Replicas are added or removed
    /// one at a time.
    /// </summary>
    public static ClusterSetting<int> ReplicationFactor { get; } = new("replication.factor", "1 to 9",
        "On how many nodes each shard has a replica, as far as there are nodes.",
        SettingText.ParseCount, SettingText.Show, static count => count is >= 1 and <= ReplicasMax);

    /// <summary><c>shard.max-bytes</c>: overrides <see cref="P:ShardForge.ShardForgeConfig.MaxShardBytes"/>, on all nodes.</summary>
    public static ClusterSetting<long?> MaxShardBytes { get; } = new("shard.max-bytes", "64 KiB or more, or none",
        "A shard that grows larger is split by itself.", SettingText.ParseSize, SettingText.Show,
        static size => size is null or >= BytesMin);

    /// <summary>
    /// <c>move.bytes-per-second</c>: overrides <see cref="P:ShardForge.ShardForgeConfig.MoveBytesPerSecond"/>, on all nodes.
    /// </summary>
    public static ClusterSetting<long?> MoveBytesPerSecond { get; } = new("move.bytes-per-second", "64 KiB or more, or none",
        "How much each node sends of shard copies in a second.",
        SettingText.ParseSize, SettingText.Show, static size => size is null or >= BytesMin);

    /// <summary>
    /// <c>leader.preference</c>: the labels of the nodes that should lead shards (<see cref="P:ShardForge.ShardForgeConfig.Labels"/>), most
    /// preferred first, as in <c>zone=a,zone=b</c>.
    /// </summary>
    public static ClusterSetting<string> LeaderPreference { get; } = new("leader.preference", "labels such as zone=a,zone=b, or none",
        "Which nodes lead where they can.", SettingLists.NormalizeLabels, static text => text,
        AreLabels);

    /// <summary>
    /// <c>replica.require</c>: the labels that a node must have to hold replicas of shards. Labels with the same name are alternatives, so
    /// <c>zone=a,zone=b,disk=ssd</c> admits the nodes with an SSD in zone a or b. A value that admits too few nodes is refused.
    /// </summary>
    public static ClusterSetting<string> RequiredLabels { get; } = new("replica.require", "labels such as disk=ssd,zone=a, or none",
        "Which labels a node must have to hold replicas.", SettingLists.NormalizeLabels, static text => text, AreLabels);

    /// <summary>
    /// <c>replica.forbid</c>: a node with any of these labels holds no replicas of shards. A value that admits too few nodes is refused.
    /// </summary>
    public static ClusterSetting<string> ForbiddenLabels { get; } = new("replica.forbid", "labels such as zone=c, or none",
        "Which labels keep replicas off a node.", SettingLists.NormalizeLabels, static text => text, AreLabels);

    /// <summary>
    /// <c>node.replace-after</c>: how long a node may be unreachable before its replicas are rebuilt on other nodes. The node stays a
    /// member. The default is ten minutes, and applies only while no second node with replicas is down. With null, the replicas of a node
    /// that has crashed stay until it is removed.
    /// </summary>
    public static ClusterSetting<TimeSpan?> ReplaceAfter { get; } = new("node.replace-after", "1 second to 365 days, or none",
        "After how long the replicas of a dead node are rebuilt on the others.",
        static text => SettingText.IsNone(text) ? null : SettingText.ParseTime(text),
        static time => time is { } some ? SettingText.Show(some) : SettingText.None,
        static time => time is null || (time >= TimeSpan.FromSeconds(1) && time <= s_year));

    /// <summary><c>node.drained</c>: the ids of drained nodes, which lead no shard as long as another node can.</summary>
    public static ClusterSetting<string> DrainedNodes { get; } = new("node.drained", "ids of nodes, or none",
        "Which nodes lead nothing, as before maintenance.", SettingLists.NormalizeIds, static text => text,
        static text => text.Length <= TextLengthMax);

    /// <summary>
    /// <c>node.allow-unencrypted</c>: whether a storage node without a key may join a cluster whose storage nodes all have one. It then
    /// stores their data as plain text. Default off.
    /// </summary>
    public static ClusterSetting<bool> AllowUnencryptedNodes { get; } = new("node.allow-unencrypted", "on or off",
        "Whether a node without a key may join an encrypted cluster.", SettingText.ParseSwitch, static isOn => isOn ? "on" : "off",
        static _ => true);

    /// <summary>
    /// <c>backup.store</c>: the name of the store for scheduled backups, one of each node's
    /// <see cref="P:ShardForge.ShardForgeConfig.BackupStores"/>. With <c>none</c>, the default, no backups are scheduled.
    /// </summary>
    public static ClusterSetting<string> BackupStore { get; } = new("backup.store", "the name of a store, or none",
        "Where scheduled backups are written.", static text => text.Trim(), static text => text, SettingText.IsName);

    /// <summary><c>backup.chain</c>: the chain of the scheduled backups within their store. Default <c>scheduled</c>.</summary>
    public static ClusterSetting<string> BackupChain { get; } = new("backup.chain", "letters, digits and -_.",
        "The name of the chain of scheduled backups.", static text => text.Trim(), static text => text, SettingText.IsName);

    /// <summary><c>backup.interval</c>: the time from one scheduled backup to the next. Default one day.</summary>
    public static ClusterSetting<TimeSpan> BackupInterval { get; } = new("backup.interval", "1 second to 365 days",
        "How often a backup is made.", SettingText.ParseTime, SettingText.Show, IsBackupPeriod);

    /// <summary><c>backup.full-interval</c>: the time after which a scheduled backup is a full one again. Default seven days.</summary>
    public static ClusterSetting<TimeSpan> BackupFullInterval { get; } = new("backup.full-interval", "1 second to 365 days",
        "How often a scheduled backup is a full one.", SettingText.ParseTime, SettingText.Show, IsBackupPeriod);

    /// <summary>
    /// <c>backup.retention</c>: how far back from the newest backup times stay restorable. With null (<c>none</c>), the default, no
    /// backup is removed.
    /// </summary>
    public static ClusterSetting<TimeSpan?> BackupRetention { get; } = new("backup.retention", "up to 36,500 days, or none",
        "For how long scheduled backups are kept.", static text => SettingText.IsNone(text) ? null : SettingText.ParseTime(text),
        static time => time is { } kept ? SettingText.Show(kept) : SettingText.None,
        static time => time is null || (time > TimeSpan.Zero && time <= 100 * s_year));

    /// <summary><c>backup.archive</c>: whether every change is archived to the backups' chain, for point-in-time recovery.</summary>
    public static ClusterSetting<bool> BackupArchive { get; } = new("backup.archive", "on or off",
        "Whether changes are archived continuously.", SettingText.ParseSwitch, static isOn => isOn ? "on" : "off", static _ => true);

    /// <summary><c>sql.auto-analyze</c>: whether tables are analyzed in the background when they have changed. Default on.</summary>
    public static ClusterSetting<bool> AutoAnalyze { get; } = new("sql.auto-analyze", "on or off",
        "Whether tables are analyzed in the background.", SettingText.ParseSwitch, static isOn => isOn ? "on" : "off", static _ => true);

    /// <summary>
    /// <c>sql.log-min-duration</c>: SQL statements that take at least this long are logged, in sessions that have not set
    /// <c>log_min_duration_statement</c>.
    /// </summary>
    public static ClusterSetting<TimeSpan?> LogMinDuration { get; } = new("sql.log-min-duration", "0 to 1 day, or none",
        "SQL statements that take at least this long are logged.",
        static text => SettingText.IsNone(text) ? null : SettingText.ParseTime(text),
        static time => time is { } some ? SettingText.Show(some) : SettingText.None,
        static time => time is null || (time >= TimeSpan.Zero && time <= s_day));

    /// <summary>
    /// <c>sql.log-statement</c>: the statements that every session writes to the audit log, whatever its <c>log_statement</c>:
    /// <c>none</c>, the default, <c>ddl</c>, <c>mod</c> or <c>all</c>.
    /// </summary>
    public static ClusterSetting<string> LogStatement { get; } = new("sql.log-statement", "none, ddl, mod or all",
        "Which SQL statements of every session go to the audit log.", static text => text.Trim().ToLowerInvariant(), static text => text,
        static text => text is "none" or "ddl" or "mod" or "all");

    /// <summary><c>sql.log-connections</c>: whether the start of every SQL session goes to the audit log. Default off.</summary>
    public static ClusterSetting<bool> LogConnections { get; } = new("sql.log-connections", "on or off",
        "Whether the start of every SQL session goes to the audit log.", SettingText.ParseSwitch, static isOn => isOn ? "on" : "off",
        static _ => true);

    /// <summary><c>sql.log-disconnections</c>: whether the end of every new SQL session goes to the audit log. Default off.</summary>
    public static ClusterSetting<bool> LogDisconnections { get; } = new("sql.log-disconnections", "on or off",
        "Whether the end of every SQL session goes to the audit log.", SettingText.ParseSwitch, static isOn => isOn ? "on" : "off",
        static _ => true);

    /// <summary>
    /// <c>upgrade.finish-after</c>: how long all nodes have to run one version before the cluster finishes their upgrade, which ends any
    /// rollback. Default seven days. With null (<c>none</c>), the upgrade stays unfinished until you finish it.
    /// </summary>
    public static ClusterSetting<TimeSpan?> FinishUpgradeAfter { get; } = new("upgrade.finish-after", "1 second to 365 days, or none",
        "After how long on one version the cluster finishes an upgrade by itself.",
        static text => SettingText.IsNone(text) ? null : SettingText.ParseTime(text),
        static time => time is { } some ? SettingText.Show(some) : SettingText.None,
        static time => time is null || (time >= TimeSpan.FromSeconds(1) && time <= s_year));

    /// <summary>All settings that this version knows, sorted by name.</summary>
    public static IReadOnlyList<ClusterSetting> All { get; } =
        [
            BackupArchive, BackupChain, BackupFullInterval, BackupInterval, BackupRetention, BackupStore,
            HoldAge, HistoryWindow, LeaderPreference, MoveBytesPerSecond, AllowUnencryptedNodes, DrainedNodes, ReplaceAfter,
            OperationTimeout, ForbiddenLabels,
            RequiredLabels, ReplicationFactor, MaxShardBytes, AutoAnalyze, LogConnections, LogDisconnections, LogMinDuration,
            LogStatement, FinishUpgradeAfter,
        ];

    /// <summary>The setting's name, such as <c>history.window</c>.</summary>
    public string Name { get; }

    /// <summary>Which values are allowed, in words.</summary>
    public string Range { get; }

    /// <summary>A description of the setting's purpose.</summary>
    public string Description { get; }

    private static bool IsBackupPeriod(TimeSpan time) => time >= TimeSpan.FromSeconds(1) && time <= s_year;

    /// <summary>Finds a setting by name.</summary>
    /// <param name="name">The name, in lower case.</param>
    /// <exception cref="ConfigurationException">There is no such setting.</exception>
    public static ClusterSetting Find(string name)
    {
        ArgumentNullException.ThrowIfNull(name);
        foreach (ClusterSetting setting in All)
        {
            if (setting.Name == name)
                return setting;
        }

        throw new ConfigurationException(name,
            $"There is no setting '{name}' that can be changed while the cluster runs. There are "
            + $"{string.Join(", ", All.Select(static setting => setting.Name))}. Nothing was changed.");
    }

    /// <summary>Converts a value to the canonical text in which it is stored.</summary>
    /// <exception cref="ConfigurationException">The value is malformed or out of range.</exception>
    internal abstract string Normalize(string text);

    /// <summary>Says how a value was read if its writer may have meant another. Otherwise it returns null.</summary>
    internal string? WarnAbout(string? text) => text is null ? null : this switch
    {
        ClusterSetting<TimeSpan> or ClusterSetting<TimeSpan?> => SettingText.WarnAboutTime(text),
        ClusterSetting<long?> => SettingText.WarnAboutSize(text),
        _ when this == LeaderPreference || this == RequiredLabels || this == ForbiddenLabels => SettingLists.WarnAboutLabels(text),
        _ => null,
    };

    /// <summary>Returns the setting's name.</summary>
    public override string ToString() => Name;

    private static bool AreLabels(string text) =>
        text.Length <= TextLengthMax && SettingText.ParseList(text).All(static label => label.IndexOf('=') > 0);
}

/// <summary>A cluster-wide setting with a typed value.</summary>
/// <typeparam name="T">The type of the setting's value.</typeparam>
public sealed class ClusterSetting<T> : ClusterSetting
{
    private readonly Func<string, T> _parse;
    private readonly Func<T, string> _show;
    private readonly Func<T, bool> _isAllowed;

    internal ClusterSetting(
        string name, string range, string description, Func<string, T> parse, Func<T, string> show, Func<T, bool> isAllowed)
        : base(name, range, description) => (_parse, _show, _isAllowed) = (parse, show, isAllowed);

    /// <summary>Formats a value as text.</summary>
    internal string Show(T value) => _show(value);

    /// <exception cref="ConfigurationException">The value is malformed or out of range.</exception>
    internal T Parse(string text)
    {
        try
        {
            T value = _parse(text);
            return _isAllowed(value) ? value
                : throw new ConfigurationException(Name, $"{Name} cannot be {text}; allowed are: {Range}. Nothing was changed.");
        }
        catch (FormatException error)
        {
            throw new ConfigurationException(Name, $"{Name}: {error.Message} Nothing was changed.", error);
        }
    }

    internal override string Normalize(string text) => _show(Parse(text));
}
