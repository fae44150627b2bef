using ShardForge.Metadata;
using ShardForge.Replication;

namespace ShardForge.Transactions;

/// <summary>The cluster's list of holds on history (R54), as this node knows it, and the way to change it.</summary>
/// <param name="nodeId">Owner of the holds that are taken here.</param>
/// <param name="state">The latest state known here.</param>
/// <param name="propose">Changes it, at the metadata group's leader.</param>
/// <param name="waitFor">Waits until it is as is wanted.</param>
internal sealed class HoldList(
    string nodeId,
    Func<ClusterState> state,
    Func<MetadataCommand, CancellationToken, ValueTask<MetadataOutcome>> propose,
    Func<Func<ClusterState, bool>, CancellationToken, ValueTask<ClusterState>> waitFor)
{
    public string NodeId => nodeId;

    /// <summary>How long a hold lasts where nobody renews it, by default.</summary>
    public static readonly TimeSpan DefaultAge = TimeSpan.FromDays(1);

    public IReadOnlyList<HistoryHold> All => state().Holds;

    /// <summary>For how long history is held for an archive that cannot send: the disks of the cluster come first.</summary>
    public TimeSpan Age => state().ChangedSettings.Get(ClusterSetting.HoldAge, DefaultAge);

    /// <summary>What the holds leave of a limit of history.</summary>
    /// <param name="now">By the cluster's clock.</param>
    /// <param name="limit">Lowered to the oldest hold on history.</param>
    /// <returns>From which list it was computed, and up to where delete marks may go.</returns>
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

    /// <summary>Changes the list.</summary>
    /// <returns>The number of the list that has the change; null: it was refused, since the hold has expired.</returns>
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

    /// <summary>Ends a hold, and waits until this node knows of that.</summary>
    public async ValueTask<ClusterState> DropAsync(string name, CancellationToken cancellationToken)
    {
        HistoryHold? known = All.FirstOrDefault(hold => hold.Name == name);
        await propose(new DropHoldCommand(name), cancellationToken).ConfigureAwait(false);
        return await waitFor(it => !it.Holds.Contains(known), cancellationToken).ConfigureAwait(false);
    }
}
