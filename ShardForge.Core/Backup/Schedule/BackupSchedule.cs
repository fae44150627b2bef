using ShardForge.Metadata.Settings;

namespace ShardForge.Backup.Schedule;

/// <summary>The values of the cluster settings <c>backup.*</c>, and the decisions that follow from them.</summary>
/// <param name="Store">The name of the store, or null if no backups are scheduled.</param>
/// <param name="Chain">The backup chain.</param>
/// <param name="Interval">The time between two backups.</param>
/// <param name="FullInterval">The time between two full backups.</param>
/// <param name="Retention">How far back times stay restorable, or null to keep every backup.</param>
/// <param name="IsArchiving">Whether continuous archiving is on.</param>
internal sealed record BackupSchedule(
    string? Store, string Chain, TimeSpan Interval, TimeSpan FullInterval, TimeSpan? Retention, bool IsArchiving)
{
    private static readonly TimeSpan s_graceMin = TimeSpan.FromMinutes(1);

    public static BackupSchedule Of(SettingTable table) => new(
        table.Get(ClusterSetting.BackupStore, SettingText.None) is var store and not SettingText.None ? store : null,
        table.Get(ClusterSetting.BackupChain, "scheduled"),
        table.Get(ClusterSetting.BackupInterval, TimeSpan.FromDays(1)),
        table.Get(ClusterSetting.BackupFullInterval, TimeSpan.FromDays(7)),
        table.Get(ClusterSetting.BackupRetention, otherwise: null),
        table.Get(ClusterSetting.BackupArchive, otherwise: false));

    /// <summary>Returns the default of a setting as text, or null if the setting is not one of the schedule's.</summary>
    public static string? DefaultOf(ClusterSetting setting)
    {
        BackupSchedule defaults = Of(SettingTable.Empty);
        return setting == ClusterSetting.BackupChain ? defaults.Chain
            : setting == ClusterSetting.BackupInterval ? SettingText.Show(defaults.Interval)
            : setting == ClusterSetting.BackupFullInterval ? SettingText.Show(defaults.FullInterval)
            : setting == ClusterSetting.BackupRetention ? ClusterSetting.BackupRetention.Show(defaults.Retention)
            : setting == ClusterSetting.BackupArchive ? ClusterSetting.BackupArchive.Show(defaults.IsArchiving) : null;
    }

    public DateTimeOffset NextDue(ScheduleRecord record) => record.LastBackup + Interval ?? record.Since;

    /// <summary>Whether a backup is to begin. One that was cancelled is put off, but not until it is overdue.</summary>
    public bool IsDue(ScheduleRecord record, DateTimeOffset now) =>
        record.BegunOn is not null || (now >= NextDue(record) && !(now < record.CancelledAt + (Interval / 4)));

    public bool NeedsFull(ScheduleRecord record, DateTimeOffset now) => now >= (record.LastFull ?? record.Since) + FullInterval;

    /// <summary>Whether a due backup has failed, or has not been completed within half an interval.</summary>
    public bool IsOverdue(ScheduleRecord record, DateTimeOffset now) =>
        now >= NextDue(record) + (record.FailedOn is not null ? TimeSpan.Zero : Interval / 2 > s_graceMin ? Interval / 2 : s_graceMin);
}
