using ShardForge.Admin;
using ShardForge.Common;
using ShardForge.Metadata;
using ShardForge.Metadata.Group;
using ShardForge.Metadata.Rebalancing;
using ShardForge.Metadata.Settings;
using ShardForge.Transactions;

namespace ShardForge.Node;

/// <summary>Reads and changes the settings of the cluster, for programs in this process and for administrators.</summary>
internal sealed class SettingRequests(NodeCore core, Func<CancellationToken, Task<Dictionary<string, NodeReport>>> collectReports)
{
    public async Task<IReadOnlyList<SettingValue>> ListAsync(CancellationToken cancellationToken)
    {
        ClusterState state = await GetStateAsync(cancellationToken).ConfigureAwait(false);
        return [.. ClusterSetting.All.Select(setting => Show(setting, state))];
    }

    public async Task<SettingValue> GetAsync(ClusterSetting setting, CancellationToken cancellationToken) =>
        Show(setting, await GetStateAsync(cancellationToken).ConfigureAwait(false));

    public async Task<IReadOnlyList<SettingChange>> GetHistoryAsync(ClusterSetting? setting, CancellationToken cancellationToken) =>
        SettingValues.History(await GetStateAsync(cancellationToken).ConfigureAwait(false), setting?.Name);

    /// <summary>Changes a setting. On return this node has the new value; the others follow shortly.</summary>
    /// <param name="setting">The setting to change.</param>
    /// <param name="text">The new value, or null for the default.</param>
    /// <param name="ifRevision">The revision that the setting must still have, or null to change it unconditionally.</param>
    /// <param name="by">The requester's name, or null for a program on this node.</param>
    /// <param name="cancellationToken">Cancels the wait.</param>
    /// <returns>The new effective value, or null if the revision did not match.</returns>
    public async Task<SettingValue?> SetAsync(
        ClusterSetting setting, string? text, long? ifRevision, string? by, CancellationToken cancellationToken)
    {
        string? value = text is null ? null : setting.Normalize(text);
        bool isSent = false;
        using Deadline deadline = core.StartDeadline(cancellationToken);
        try
        {
            await core.BroughtUp.WaitAsync(deadline.Token).ConfigureAwait(false);
            if (await WhyRefusedAsync(setting, value, deadline.Token).ConfigureAwait(false) is { } refusal)
                throw new ConfigurationException(setting.Name, $"{refusal} Nothing was changed.");
            Timestamp at = await core.Metadata.Timestamps.NextAsync(deadline.Token).ConfigureAwait(false);
            SetSettingCommand command = new(
                setting.Name, value, (ulong?)ifRevision, at, by is null ? core.NodeId : $"{core.NodeId}: {by}");
            isSent = true;
            if (await core.Metadata.ProposeAsync(command, deadline.Token).ConfigureAwait(false) == MetadataOutcome.Outdated)
                return null;
            Audit(AuditLog.Ok, at);
            if (setting.WarnAbout(text) is { } warning)
                core.Logger.LogDoubtfulSetting(core.NodeId, setting.Name, warning);
            return Show(setting, await core.Metadata.WaitForAsync(
                state => state.ChangedSettings.Has(command), deadline.Token).ConfigureAwait(false));
        }
        catch (OperationCanceledException error)
        {
            if (isSent)
                Audit(AuditLog.Unconfirmed, default);
            string what = isSent ? $"{setting.Name} may or may not be changed." : "Nothing was changed.";
            deadline.ThrowUnlessOutOfTime(error, what);
            string message = $"The metadata group did not record a change of {setting.Name} in time: {deadline.WhyEnded}. {what}";
            throw isSent ? new OutcomeUnknownException(message, error) : new ShardUnavailableException(message, error);
        }

        void Audit(string outcome, Timestamp at) => core.Audit.Write(EventHistory.Setting, outcome,
            core.Audit.Caller with { Role = by ?? "" }, $"{setting.Name} = {value ?? "its default"}", at);
    }

    /// <summary>Says why the cluster as it is cannot use a well-formed value, or returns null.</summary>
    public async Task<string?> WhyRefusedAsync(ClusterSetting setting, string? value, CancellationToken cancellationToken)
    {
        ClusterState state = core.Metadata.State;
        if (value is null or SettingText.None)
            return PlacementForecast.WhyRefused(state, setting, value);
        if (setting == ClusterSetting.DrainedNodes)
        {
            // A node that was removed while it was drained may stay in the list.
            string[] nodes = [.. state.Nodes.Where(static node => !node.IsRemoved).Select(static node => node.NodeId)];
            return SettingText.ParseList(value).Except([.. nodes, .. SettingText.ParseList(Show(setting, state).Value)]).FirstOrDefault()
                is { } unknown ? $"The cluster has no node '{unknown}'. Its nodes are {string.Join(", ", nodes)}." : null;
        }

        if (setting != ClusterSetting.BackupStore || core.Config.BackupStores.ContainsKey(value))
            return PlacementForecast.WhyRefused(state, setting, value);

        Dictionary<string, NodeReport> reports = await collectReports(cancellationToken).ConfigureAwait(false);
        string[] stores = [.. core.Config.BackupStores.Keys.Union(reports.Values.SelectMany(static report => report.BackupStores ?? []))];
        return stores.Contains(value) ? null : $"No node that answers has a backup store named '{value}'. "
            + (stores is [] ? "Add it to the nodes' BackupStores first." : $"The nodes' BackupStores have {string.Join(", ", stores)}.");
    }

    private async Task<ClusterState> GetStateAsync(CancellationToken cancellationToken)
    {
        using Deadline deadline = core.StartDeadline(cancellationToken);
        try
        {
            await core.BroughtUp.WaitAsync(deadline.Token).ConfigureAwait(false);
            return core.Metadata.State;
        }
        catch (OperationCanceledException error)
        {
            deadline.ThrowUnlessOutOfTime(error);
            throw new ShardUnavailableException($"Node {core.NodeId} is not a member of its cluster yet: {deadline.WhyEnded}.", error);
        }
    }

    private SettingValue Show(ClusterSetting setting, ClusterState state) =>
        SettingValues.Of(state, setting, core.Live.DefaultOf(setting, state));
}
