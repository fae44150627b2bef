using ShardForge.Metadata;
using ShardForge.Mvcc;
using ShardForge.Sql.Rows.CatalogStore;

namespace ShardForge.Admin.Recovery;

/// <summary>Puts the result of planning a recovery into words.</summary>
internal static class RecoveryReporter
{
    public static RecoveryReport Describe(SurvivingShards shards, RecoveryCut cut, CancellationToken cancellationToken)
    {
        List<RecoveredShard> listed = List(shards);
        long discarded = 0;
        foreach (SurvivingShard shard in shards.All.Where(shard => shard.NewestWrite > cut.At))
        {
            shards.Visit(
                shard, KeySpace.Version, (_, suffix, _) => discarded += MvccKey.ReadSuffix(suffix) > cut.At ? 1 : 0, cancellationToken);
        }

        bool areWhole = cut.Needed is null && listed.TrueForAll(static shard => shard.Node is not null);
        return new RecoveryReport
        {
            IsConsistent = areWhole && TakenForIdle(shards, cut).Length == 0,
            AreTransactionsWhole = areWhole,
            At = cut.At.Time,
            DiscardedWrites = discarded,
            Shards = listed,
            Missing = [.. DescribeMissing(shards, cut, listed, discarded)],
            Warnings = [.. DescribeWarnings(shards, cut)],
        };
    }

    private static List<RecoveredShard> List(SurvivingShards shards)
    {
        List<RecoveredShard> listed = [];
        for (int slot = 0; slot < Slot.Count; slot++)
        {
            SurvivingShard? owner = shards.OwnerOf(slot);
            int id = (owner?.Replica.Shard ?? shards.State.ShardOf(new Slot((ushort)slot)).Shard).Value;
            if (listed is [.., { } last] && last.Shard == id && last.Node == owner?.Node.NodeId)
            {
                listed[^1] = last with { Slots = last.Slots with { Last = slot } };
                continue;
            }

            listed.Add(new RecoveredShard
            {
                Shard = id,
                Slots = new SlotSpan(slot, slot),
                Node = owner?.Node.NodeId,
                State = owner is null ? RecoveredShardState.Missing : owner.IsComplete ? RecoveredShardState.Complete
                    : owner.IsBehind ? RecoveredShardState.Behind : RecoveredShardState.Unconfirmed,
                Reached = owner is { Reached.IsZero: false } ? owner.Reached.Time : null,
            });
        }

        return listed;
    }

    private static IEnumerable<string> DescribeMissing(SurvivingShards shards, RecoveryCut cut, List<RecoveredShard> listed, long discarded)
    {
        foreach (RecoveredShard lost in listed.Where(static shard => shard.Node is null))
        {
            ShardInfo shard = shards.State.ShardOf(new Slot((ushort)lost.Slots.First));
            yield return $"Shard {lost.Shard} (slots {lost.Slots.First}-{lost.Slots.Last}) is missing: no directory has its data. Its "
                + $"replicas were on {string.Join(", ", shard.Group.Replicas.Select(static replica => replica.NodeId))}.";
        }

        if (shards.OwnerOf(SystemTables.Slot.Value) is null)
            yield return "The SQL catalog was in a missing shard, so no table can be read.";
        if (cut.UnknownOutcomes > 0)
            yield return $"The outcome of {cut.UnknownOutcomes:N0} transactions was lost with the missing shards. They are rolled back.";
        if (cut.NewestWrite > cut.At)
        {
            SurvivingShard[] behind = [.. shards.All.Where(shard => !shard.IsComplete && (shard.IsBehind || shard.Reached <= cut.At))];
            yield return $"The writes from the recovered moment until at least {Show(cut.NewestWrite)} are missing, because they could not "
                + $"be confirmed for {Name(behind.Length > 0 ? behind : shards.All.Where(static shard => !shard.IsComplete))}. "
                + $"{discarded:N0} later writes are left out.";
        }

        if (cut.Needed is { } needed)
        {
            yield return $"The shards have no moment in common: {Name(shards.All.Where(static shard => !shard.IsComplete))} can be "
                + $"confirmed only up to {Show(needed)}, and the history of another begins at {Show(cut.HistoryLimit)}. Each shard is "
                + "recovered as it last was, so transactions may come back in part.";
        }
    }

    private static IEnumerable<string> DescribeWarnings(SurvivingShards shards, RecoveryCut cut)
    {
        if (shards.All.Any(static shard => !shard.IsComplete))
        {
            yield return $"The survivors are {string.Join(", ", shards.Nodes.Select(static node => node.NodeId))}, and the others may have "
                + "gone on without them. What was committed after the recovered moment is lost.";
        }

        SurvivingShard[] idle = TakenForIdle(shards, cut);
        if (idle.Length > 0 && cut.Needed is null)
        {
            yield return $"The log of {Name(idle)} ends earlier, at {Show(idle.Min(static shard => shard.Reached))} or after. This is "
                + "taken for idleness, which cannot be confirmed: a later write there may be absent although writes that depend on it are "
                + "present. A strict recovery (--strict) cuts at that time.";
        }
    }

    private static SurvivingShard[] TakenForIdle(SurvivingShards shards, RecoveryCut cut) =>
        [.. shards.All.Where(shard => !shard.IsComplete && shard.Reached < Timestamp.Earlier(cut.At, cut.NewestWrite))];

    private static string Name(IEnumerable<SurvivingShard> shards)
    {
        int[] ids = [.. shards.Select(static shard => shard.Replica.Shard.Value).Order()];
        return $"{(ids.Length == 1 ? "shard" : "shards")} {string.Join(", ", ids)}";
    }

    private static string Show(Timestamp moment) => moment.IsZero ? "the cluster's start" : $"{moment.Time:O}";
}
