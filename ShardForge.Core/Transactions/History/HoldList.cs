using ShardForge.Metadata;
using ShardForge.Metadata.Group;
using ShardForge.Metadata.History;
using ShardForge.Replication.Upkeep;

namespace ShardForge.Transactions.History;

/// <summary>Reads and changes the cluster's list of holds on history (R54), which the metadata group stores.</summary>
/// <param name="nodeId">This node, which owns the holds taken here.</param>
/// <param name="state">Returns the latest cluster state known here.</param>
/// <param name="propose">Proposes a command at the metadata group's leader.</param>
/// <param name="waitFor">Waits until the local cluster state meets a condition.</param>
internal sealed class HoldList(
    string nodeId,
    Func<ClusterState> state,
    Func<MetadataCommand, CancellationToken, ValueTask<MetadataOutcome>> propose,
    Func<Func<ClusterState, bool>, CancellationToken, ValueTask<ClusterState>> waitFor)
{
    public string NodeId => nodeId;

    /// <summary>The default lifetime of a hold that is not renewed.</summary>
    public static readonly TimeSpan DefaultAge = TimeSpan.FromDays(1);

    public IReadOnlyList<HistoryHold> All => state().Holds;

    /// <summary>How long history is held for an archive that cannot upload. After that, the cluster's disk space takes priority.</summary>
    public TimeSpan Age => state().ChangedSettings.Get(ClusterSetting.HoldAge, DefaultAge);

    /// <summary>Applies the holds to a proposed history limit.</summary>
    /// <param name="now">The current time by the cluster's clock.</param>
    /// <param name="limit">The limit, which is lowered to the oldest hold on history.</param>
    /// <returns>The number of the list that was used, and the timestamp up to which tombstones may be collected.</returns>
    public HeldHistory Limit(Timestamp now, ref Timestamp limit)
    {
        ClusterState known = state();
        foreach (HistoryHold hold in known.Holds)
        {
            if (hold.Kind == HoldKind.History && hold.Expires > now)
                limit = Timestamp.Earlier(limit, hold.At);
        }

        Timestamp deletes = limit;
        foreach (HistoryHold hold in known.Holds)
        {
            if (hold.Kind != HoldKind.Notice && hold.Expires > now)
                deletes = Timestamp.Earlier(deletes, hold.At);
        }

        return new HeldHistory(known.HoldsNumber, deletes);
    }

    /// <summary>Adds or renews a hold.</summary>
    /// <returns>The number of a list that includes the change, or null if a renewal was refused because the hold has expired.</returns>
    public async ValueTask<ulong?> SetAsync(SetHoldCommand command, CancellationToken cancellationToken)
    {
        MetadataOutcome outcome = await propose(command, cancellationToken).ConfigureAwait(false);
        if (outcome == MetadataOutcome.TooManyHolds)
            throw new ShardForgeException(
                $"There are too many holds on history. Drop one that nobody needs. {command.Hold.Name} was not taken.");
        if (outcome != MetadataOutcome.Ok)
            return null;
        HistoryHold wanted = command.Hold;
        ClusterState changed = await waitFor(
            it => it.Holds.Any(
                hold => hold.Name == wanted.Name && hold.At == wanted.At && hold.Kind == wanted.Kind && hold.Expires == wanted.Expires),
            cancellationToken).ConfigureAwait(false);
        return changed.HoldsNumber;
    }

    /// <summary>Drops a hold, and waits until this node's state reflects that.</summary>
    public async ValueTask<ClusterState> DropAsync(string name, CancellationToken cancellationToken)
    {
        HistoryHold? known = All.FirstOrDefault(hold => hold.Name == name);
        await propose(new DropHoldCommand(name), cancellationToken).ConfigureAwait(false);
        return await waitFor(it => !it.Holds.Contains(known), cancellationToken).ConfigureAwait(false);
    }
}
