using ShardForge.Node;

namespace ShardForge;

/// <summary>
/// The cluster-wide settings that can be changed at run time. A change is stored with its author, reaches every node shortly afterwards,
/// and overrides that node's own configuration.
/// </summary>
/// <remarks>
/// Names and values can be text, as in <c>SetAsync("history.window", "02:00:00")</c>, or typed: <c>SetAsync(ClusterSetting.HistoryWindow,
/// TimeSpan.FromHours(2))</c>. Safe for concurrent use.
/// </remarks>
public sealed class SettingsRegistry
{
    private readonly SettingRequests _requests;

    internal SettingsRegistry(SettingRequests requests) => _requests = requests;

    /// <summary>Lists all settings with their effective values, as this node knows them.</summary>
    /// <param name="cancellationToken">Cancels the wait for the node to be a member.</param>
    public Task<IReadOnlyList<SettingValue>> ListAsync(CancellationToken cancellationToken = default) =>
        _requests.ListAsync(cancellationToken);

    /// <summary>Gets one setting, as this node knows it.</summary>
    /// <param name="name">The setting's name, such as <c>history.window</c>.</param>
    /// <param name="cancellationToken">Cancels the wait for the node to be a member.</param>
    /// <exception cref="ConfigurationException">There is no such setting.</exception>
    public Task<SettingValue> GetAsync(string name, CancellationToken cancellationToken = default) =>
        _requests.GetAsync(ClusterSetting.Find(name), cancellationToken);

    /// <summary>Gets the effective value of one setting, as this node knows it.</summary>
    /// <typeparam name="T">The type of the setting's value.</typeparam>
    /// <param name="setting">One of <see cref="ClusterSetting"/>.</param>
    /// <param name="cancellationToken">Cancels the wait for the node to be a member.</param>
    public async Task<T> GetAsync<T>(ClusterSetting<T> setting, CancellationToken cancellationToken = default)
    {
        ArgumentNullException.ThrowIfNull(setting);
        return setting.Parse((await _requests.GetAsync(setting, cancellationToken).ConfigureAwait(false)).Value);
    }

    /// <summary>Changes a setting, for the whole cluster.</summary>
    /// <param name="name">The setting's name, such as <c>history.window</c>.</param>
    /// <param name="value">The value as text, such as <c>02:00:00</c>, <c>2h</c>, <c>64MiB</c>, <c>3</c> or <c>none</c>.</param>
    /// <param name="cancellationToken">Cancels the wait; the change may still take effect.</param>
    /// <returns>The setting with its effective value.</returns>
    /// <exception cref="ConfigurationException">There is no such setting, or it cannot have that value. Nothing was changed.</exception>
    /// <exception cref="ShardUnavailableException">The metadata group has no leader. Nothing was changed. Transient: retry.</exception>
    /// <exception cref="OutcomeUnknownException">The setting may or may not have been changed.</exception>
    public async Task<SettingValue> SetAsync(string name, string value, CancellationToken cancellationToken = default)
    {
        ArgumentNullException.ThrowIfNull(value);
        return (await _requests.SetAsync(ClusterSetting.Find(name), value, ifRevision: null, by: null, cancellationToken)
            .ConfigureAwait(false))!;
    }

    /// <summary>Changes a setting, for the whole cluster. Errors are those of <see cref="SetAsync(string, string,
    /// CancellationToken)"/>.</summary>
    /// <typeparam name="T">The type of the setting's value.</typeparam>
    /// <param name="setting">One of <see cref="ClusterSetting"/>.</param>
    /// <param name="value">The new value.</param>
    /// <param name="cancellationToken">Cancels the wait; the change may still take effect.</param>
    /// <returns>The setting with its effective value.</returns>
    public async Task<SettingValue> SetAsync<T>(ClusterSetting<T> setting, T value, CancellationToken cancellationToken = default)
    {
        ArgumentNullException.ThrowIfNull(setting);
        return (await _requests.SetAsync(setting, setting.Show(value), ifRevision: null, by: null, cancellationToken)
            .ConfigureAwait(false))!;
    }

    /// <summary>Changes a setting only if it has not changed since it was read (compare-and-swap).</summary>
    /// <param name="name">The setting's name, such as <c>history.window</c>.</param>
    /// <param name="value">The new value, or null to reset the setting to its default.</param>
    /// <param name="revision">The <see cref="SettingValue.Revision"/> that was read.</param>
    /// <param name="cancellationToken">Cancels the wait; the change may still take effect.</param>
    /// <returns>True if the setting was changed; false if its revision differs, in which case it is left as it is.</returns>
    public async Task<bool> TrySetAsync(string name, string? value, long revision, CancellationToken cancellationToken = default)
    {
        ArgumentOutOfRangeException.ThrowIfNegative(revision);
        return await _requests.SetAsync(ClusterSetting.Find(name), value, revision, by: null, cancellationToken).ConfigureAwait(false)
            is not null;
    }

    /// <summary>
    /// Resets a setting to its default: the value chosen when the cluster was formed, or the one in each node's configuration.
    /// </summary>
    /// <param name="name">The setting's name, such as <c>history.window</c>.</param>
    /// <param name="cancellationToken">Cancels the wait; the change may still take effect.</param>
    /// <returns>The setting with its effective value.</returns>
    public async Task<SettingValue> ResetAsync(string name, CancellationToken cancellationToken = default) =>
        (await _requests.SetAsync(ClusterSetting.Find(name), text: null, ifRevision: null, by: null, cancellationToken)
            .ConfigureAwait(false))!;

    /// <summary>Lists recent changes of settings, newest first. The last 1,000 changes are kept.</summary>
    /// <param name="name">The name of one setting, or null for all settings.</param>
    /// <param name="cancellationToken">Cancels the wait for the node to be a member.</param>
    public Task<IReadOnlyList<SettingChange>> GetHistoryAsync(string? name = null, CancellationToken cancellationToken = default) =>
        _requests.GetHistoryAsync(name is null ? null : ClusterSetting.Find(name), cancellationToken);
}
