using ShardForge.Metadata.History;

namespace ShardForge.Metadata.Group;

/// <summary>The commands for holds on history (R54, R56).</summary>
internal sealed partial record MetadataImage
{
    private const int HoldsMax = 1_000;

    private ClusterState? Set(SetHoldCommand command, out MetadataOutcome outcome)
    {
        HistoryHold wanted = command.Hold;
        List<HistoryHold> holds = [.. State.Holds.Where(hold => hold.Expires > command.Now && hold.Name != command.Drops)];
        HistoryHold? known = holds.Find(hold => hold.Name == wanted.Name);

        // An expired hold cannot be renewed, because its history may already be gone.
        if (command.IsRenewal && (known is null || known.At != wanted.At))
        {
            outcome = MetadataOutcome.Outdated;
            return null;
        }

        if (known is null && holds.Count >= HoldsMax)
        {
            outcome = MetadataOutcome.TooManyHolds;
            return null;
        }

        holds.RemoveAll(hold => hold.Name == wanted.Name);
        holds.Add(known is not null && command.IsRenewal ? wanted with { Created = known.Created } : wanted);
        outcome = MetadataOutcome.Ok;
        return State with { Holds = holds, HoldsNumber = State.HoldsNumber + 1 };
    }

    private ClusterState? Drop(DropHoldCommand command, out MetadataOutcome outcome)
    {
        outcome = MetadataOutcome.Ok;
        HistoryHold[] left = [.. State.Holds.Where(hold => hold.Name != command.Name)];
        return left.Length == State.Holds.Count ? null : State with { Holds = left, HoldsNumber = State.HoldsNumber + 1 };
    }
}
