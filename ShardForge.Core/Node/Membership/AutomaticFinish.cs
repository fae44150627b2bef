using ShardForge.Common;
using ShardForge.Metadata;
using ShardForge.Metadata.Group;
using ShardForge.Metadata.Settings;
using ShardForge.Node.Monitoring;

namespace ShardForge.Node.Membership;

/// <summary>Finishes an upgrade that nobody finishes, once all nodes have run one version for <c>upgrade.finish-after</c> (R42).</summary>
/// <remarks>Every storage node notes its run in <see cref="UpgradeNotes"/>, and the metadata group's leader keeps the time.</remarks>
internal sealed class AutomaticFinish(NodeCore core, OpenReplicas replicas)
{
    private const int Level = FeatureLevels.Supported;

    private static readonly TimeSpan s_round = TimeSpan.FromSeconds(1);

    private bool IsDone => core.Metadata.State.FeatureLevel >= core.Config.SupportedFeatureLevel;

    public Task RunAsync() => IsDone ? Task.CompletedTask : core.Tasks.RepeatAsync(
        new RecurringTask("upgrade finish", s_round, RunRoundAsync) { IsDone = () => IsDone, IsExpected = RecurringTask.IsOutage },
        core.Stopping);

    private async Task RunRoundAsync()
    {
        ClusterState state = core.Metadata.State;
        ulong run = (ulong)core.Directory.Identity.OpenCount;

        // A state from before this run's registration may lack the notes of the last run.
        if (IsDone || state.FindNode(core.NodeId)?.OpenCounter != run)
            return;
        if (!UpgradeNotes.HasNoted(state, core.NodeId, NodeMonitor.Version, run))
        {
            // The time is cleared first, so a crash between the two steps leaves the gap for the next run to find.
            if (run > 1 && !UpgradeNotes.HasNoted(state, core.NodeId, NodeMonitor.Version, run - 1))
                await NoteAsync(UpgradeNotes.SinceName, value: null).ConfigureAwait(false);
            await NoteAsync(UpgradeNotes.NameOf(core.NodeId), UpgradeNotes.Show(NodeMonitor.Version, run)).ConfigureAwait(false);
        }
        else if (replicas.FindGroup(ShardId.Metadata) is { Status.IsLeader: true })
        {
            await KeepTimeAsync(state).ConfigureAwait(false);
        }
    }

    private async Task KeepTimeAsync(ClusterState state)
    {
        NodeInfo[] others = [.. state.NodesExcept(core.NodeId)];
        DateTimeOffset now = core.Config.TimeProvider.GetUtcNow();
        DateTimeOffset? since = UpgradeNotes.FindSince(state);
        if (core.Metadata.KnownFeatureLevel < Level
            || Array.Exists(others, node => UpgradeNotes.HasOtherVersion(state, node.NodeId, NodeMonitor.Version)))
        {
            if (since is not null)
                await NoteAsync(UpgradeNotes.SinceName, value: null).ConfigureAwait(false);
            return;
        }

        // A node that is down, or has not noted its run yet, may be on its way to or from an older version.
        if (!Array.TrueForAll(others, node =>
            core.IsReachable(node.NodeId) && UpgradeNotes.HasNoted(state, node.NodeId, NodeMonitor.Version, node.OpenCounter)))
        {
            return;
        }

        if (since is null)
            await NoteAsync(UpgradeNotes.SinceName, UpgradeNotes.Show(now)).ConfigureAwait(false);
        else if (now >= since + UpgradeNotes.FindWait(state) && await core.RaiseFeatureLevelAsync(Level, default).ConfigureAwait(false))
            core.Logger.LogUpgradeFinished(core.NodeId, NodeMonitor.Version, UpgradeNotes.Show(since.Value), Level);
    }

    private async Task NoteAsync(string name, string? value)
    {
        using Deadline deadline = core.StartDeadline(CancellationToken.None);
        Timestamp at = await core.Metadata.Timestamps.NextAsync(deadline.Token).ConfigureAwait(false);
        SetSettingCommand command = new(name, value, null, at, core.NodeId);
        await core.Metadata.ProposeAsync(command, deadline.Token).ConfigureAwait(false);
        await core.Metadata.WaitForAsync(state => state.ChangedSettings.Has(command), deadline.Token).ConfigureAwait(false);
    }
}
