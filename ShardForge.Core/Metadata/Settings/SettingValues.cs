namespace ShardForge.Metadata.Settings;

/// <summary>Converts the stored cluster settings into the public types that users see.</summary>
internal static class SettingValues
{
    /// <param name="state">The cluster state.</param>
    /// <param name="setting">The setting to describe.</param>
    /// <param name="byDefault">The setting's value while it is unchanged.</param>
    public static SettingValue Of(ClusterState state, ClusterSetting setting, string byDefault)
    {
        StoredSetting? stored = state.ChangedSettings.Find(setting.Name);
        return new()
        {
            Name = setting.Name,
            Value = stored?.Value ?? byDefault,
            Default = byDefault,
            IsChanged = stored?.Value is not null,
            Revision = (long)(stored?.Revision ?? 0),
            Range = setting.Range,
            Description = setting.Description,
        };
    }

    /// <summary>Returns the recent changes, newest first.</summary>
    /// <param name="state">The cluster state.</param>
    /// <param name="name">The name of one setting, or null for all.</param>
    public static IReadOnlyList<SettingChange> History(ClusterState state, string? name) =>
    [
        .. state.ChangedSettings.Changes
            .Where(change => name is not null ? change.Name == name
                : change.Name != SettingTable.PurgeName && !EncryptedNodes.IsName(change.Name) && !UpgradeNotes.IsName(change.Name))
            .Reverse().Select(static change =>
            new SettingChange
            {
                Revision = (long)change.Revision,
                Name = change.Name,
                At = change.At.Time,
                By = change.By,
                OldValue = change.Old,
                NewValue = change.New,
            }),
    ];
}
