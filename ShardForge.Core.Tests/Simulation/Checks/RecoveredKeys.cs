using System.Runtime.CompilerServices;
using ShardForge.Admin;
using ShardForge.Admin.Recovery;
using ShardForge.Mvcc;
using ShardForge.Replication.Staging;

namespace ShardForge.Tests.Simulation;

/// <summary>Checks each key of a recovery from surviving nodes against the <see cref="StoreModel"/>.</summary>
/// <remarks>
/// A key has one of its own versions, none above the recovered moment, and at least the last one that its replica is certain to have. No
/// transaction comes back in part.
/// </remarks>
internal static class RecoveredKeys
{
    public static void Check(ClusterRecovery recovery, Disaster disaster)
    {
        (SurvivingShards shards, Timestamp at) = (ShardsOf(recovery), CutOf(recovery).At);

        // A recovery also takes entries that the cluster has discarded later, and the model knows nothing of those.
        if (!shards.All.All(static shard => RaftInvariants.WasApplied(
            shard.Replica.Shard, shard.Node.Replicas.Single(each => each.Replica == shard.Replica).Applied)))
        {
            return;
        }

        Report.Count("recoveries compared");
        Dictionary<KeyModel, ulong> found = shards.All.SelectMany(shard => Read(recovery, shard))
            .ToDictionary(static each => Invariants.Store[each.Key], static each => KeyModel.HashOf(each.Value));
        HashSet<OperationId> committed =
            [.. shards.All.SelectMany(CutOf(recovery).CommittedLocksOf).Select(static each => each.Value.Lock.Transaction)];
        Dictionary<SurvivingShard, List<StagedTransaction>> staged =
            shards.All.ToDictionary(static shard => shard, static shard => StagedTransactions.Read(shard.Engine));
        Dictionary<(OperationId, Timestamp), (KeyModel Key, bool IsPresent)> parts = [];
        foreach (KeyModel key in Invariants.Store.Keys.Where(IsChecked))
        {
            SurvivingShard shard = shards.OwnerOf(key.Bytes)!;
            Timestamp applied = shard.IsComplete ? disaster.Applied.GetValueOrDefault(key) : default;
            if (applied > at && shards.All.All(static each => each.IsComplete))
                Report.Fail($"A recovery of complete shards is cut at {at}, below the version {applied} of {key}.");

            // A closed timestamp says nothing about a lock. And a transaction that had all its locks but no decision may end either way.
            LockRecord? held = MvccReader.ReadLock(shard.Engine, key.Bytes) is { } stored ? LockRecord.Decode(stored) : null;
            if (held is { IsExplicit: false } && !key.HasVersionOf(held.Transaction) && committed.Contains(held.Transaction))
                continue;
            Timestamp closed = held is null ? shard.Closed : Timestamp.Earlier(shard.Closed, held.MinimumCommit.Previous);

            // Prepared staged writes count as locks too (R87).
            closed = staged[shard].Where(each => each.Phase == StagedPhase.Prepared && each.Covers(key.Bytes))
                .Aggregate(closed, static (earliest, each) => Timestamp.Earlier(earliest, each.Commit.Previous));
            KeyModel.Version least = key.VersionAt(Timestamp.Earlier(at, Timestamp.Later(closed, applied)));
            KeyModel.Version[] possible = [least, .. key.Versions.Where(each => each.Commit > least.Commit && each.Commit <= at)];
            ulong? value = found.TryGetValue(key, out ulong hash) ? hash : null;
            int first = Array.FindIndex(possible, each => each.Value == value);
            int last = Array.FindLastIndex(possible, each => each.Value == value);
            if (first < 0)
                Report.Fail($"A recovery at {at} has none of the versions of {key} from {least.Commit} on.");
            foreach ((int i, KeyModel.Version version) in possible.Index().Where(each => !each.Item.Writer.IsNone))
            {
                if ((i == first || i > last) && !parts.TryAdd((version.Writer, version.Commit), (key, i == first))
                    && parts[(version.Writer, version.Commit)] is var other && other.IsPresent != (i == first))
                {
                    Report.Fail($"A recovery at {at} has the write of {version.Writer} to only one of {key} and {other.Key}.");
                }
            }
        }
    }

    // The model lacks the version of a commit whose lock is still there. Erased and expired values go without a version.
    private static bool IsChecked(KeyModel key) => key is { Holder: null, ErasedUpTo.IsZero: true }
        && NamespaceKey.NamespaceOf(key.Bytes) != KeyNamespace.System && key.Versions.TrueForAll(static each => each.Expiry.IsZero);

    [UnsafeAccessor(UnsafeAccessorKind.Field, Name = "_shards")]
    private static extern ref SurvivingShards ShardsOf(ClusterRecovery recovery);

    [UnsafeAccessor(UnsafeAccessorKind.Field, Name = "_cut")]
    private static extern ref RecoveryCut CutOf(ClusterRecovery recovery);

    [UnsafeAccessor(UnsafeAccessorKind.Method)]
    private static extern IEnumerable<ScanEntry> Read(ClusterRecovery recovery, SurvivingShard shard);
}
