using System.Runtime.CompilerServices;
using ShardForge.Common;
using ShardForge.Metadata;
using ShardForge.Metadata.History;
using ShardForge.Mvcc;
using ShardForge.Node;
using ShardForge.Replication;
using ShardForge.Replication.Locks;
using ShardForge.Transactions;

namespace ShardForge.Tests.Simulation;

/// <summary>Checks that a healthy cluster without clients comes to rest, and that nothing of their work is left.</summary>
internal static class Quiescence
{
    /// <summary>An idle replica causes about a sixth of so many events in a second.</summary>
    private const int IdleEventsPerReplica = 400;

    /// <summary>No background work that a run leaves behind takes so many events.</summary>
    private const int BusyEventsMax = 1_000_000;

    private static readonly TimeSpan s_look = TimeSpan.FromMilliseconds(100);

    public static async Task CheckAsync(World world, Dice dice)
    {
        StoreModel store = Invariants.Store;
        (int reads, Dictionary<ShardId, LogIndex> written) = (store.Reads.Count, new(store.LastEntries));

        // The report of a client node that was killed holds history back for a minute.
        Timestamp due = world.Plan is { HasShortHistory: true, ClientNodes: 0 } && dice.OneIn(3) ? TimestampInvariants.Issued : default;
        await World.UntilAsync("nothing is left of the clients' work", () => World.FindAsync(world.Serving, machine =>
            machine.CallAsync(node => Task.FromResult(node.IsOpen ? FindLeftover(node.Db!.Node, written, due) : "it is opening"),
                otherwise: "it does not answer")));
        store.Reads.Check(reads);
        await dice.Pick(world.Members).CallAsync(node => Task.FromResult(CompareWithModel(node.Db!.Node, dice)), World.RecoveryLimit);

        await using IdleFeed? feed = dice.OneIn(2) ? await IdleFeed.OpenAsync(world, dice) : null;
        await UntilAtRestAsync(world);
        await (feed?.CheckAsync(world, dice) ?? Task.CompletedTask);
    }

    private static async Task UntilAtRestAsync(World world)
    {
        int replicas = world.Serving.Sum(static machine => 1 + (machine.Node?.Db?.Node.Replicas.Count ?? 0));
        for (long first = Scheduler.EventCount, before = first; ; before = Scheduler.EventCount)
        {
            await Task.Delay(s_look);
            if (Scheduler.EventCount - before <= IdleEventsPerReplica * replicas * s_look.TotalSeconds)
                return;
            if (Scheduler.EventCount - first > BusyEventsMax)
                Report.Fail($"The cluster has no clients, but is still busy after {BusyEventsMax:N0} events.");
        }
    }

    /// <summary>Stops a node of the idle cluster, which must not need its grace period.</summary>
    public static async Task StopAsync(Machine machine)
    {
        ErrorJudge.Begin(Effects.Outage);
        NodeProcess? node = machine.Node;
        machine.Retire();
        await machine.StopAsync();
        if (node is { Process.HasStopped: false })
            Report.Fail($"{node.Process.Name} does not stop, although the cluster is healthy and idle.");
    }

    // Clients read only some keys, and mostly of the present. This reads all, also at the oldest time that the replica must still have.
    private static bool CompareWithModel(NodeRuntime node, Dice dice)
    {
        StoreModel store = Invariants.Store;
        byte[][] starts = [.. store.Keys.GroupBy(static key => NamespaceKey.NamespaceOf(key.Bytes), static key => key.Bytes)
            .Select(static keys => keys.Min(ByteOrder.Instance)!)];
        foreach (ShardReplica replica in node.Replicas.ToArray())
        {
            (Timestamp oldest, Timestamp now) = (replica.HistoryLimit, TimestampInvariants.Issued.Next.Spaced);
            Timestamp past = dice.OneIn(2) && !oldest.IsZero ? oldest
                : dice.Some(store.Feeds.Above(oldest).Select(static each => each.Version.Commit), 1).FirstOrDefault(now);
            foreach (Timestamp at in new[] { past, now })
                Array.ForEach(starts, start => Compare(replica, KeyRange.From(start), at, reverse: dice.OneIn(4)));
        }

        return true;
    }

    private static void Compare(ShardReplica replica, KeyRange range, Timestamp at, bool reverse)
    {
        LogIndex applied = replica.AppliedIndex;
        try
        {
            replica.TryReadEngine((engine, shape) =>
            {
                (SlotRange slots, PartitionRule rule) = (shape.Slots, replica.Options.PartitionRule);
                ScanRecord scan =
                    new(range, key => slots.Contains(rule.SlotOf(key.Bytes))) { At = at, Reverse = reverse, IsComplete = true };
                using (MvccCursor cursor = new(engine, range, at, reverse, snapshot: null))
                {
                    while (shape.MoveToOwn(cursor))
                        scan.Entries.Add(ScanRecord.EntryOf(cursor.Key, cursor.Value) with { Commit = cursor.Timestamp });
                }

                if (applied >= Invariants.Store.LastEntries.GetValueOrDefault(replica.Shard) && replica.HistoryLimit <= at)
                    Invariants.Store.Reads.CheckNow(scan);
            });
        }
        catch (CorruptionException) when (ErrorJudge.Since(TimeSpan.Zero).HasFlag(Effects.Corruption))
        {
            Report.Detail($"has not repaired its replica of shard {replica.Shard} yet");
        }
    }

    private static string? FindLeftover(NodeRuntime node, Dictionary<ShardId, LogIndex> written, Timestamp historyDue)
    {
        TransactionContext context = node.Transactions;
        ClusterState state = node.ClusterState;
        bool isHeld = state.Holds.Any(static hold => hold.Kind == HoldKind.History);
        return Progress.FindUnfinished(node) ?? First(
            (state.Shards.Any(shard => shard.Group.IsOn(node.Config.NodeId) && node.Replicas.All(each => each.Shard != shard.Shard)),
                "a replica is not open"),
            (context.Open.Since(long.MaxValue).Count > 0, "a commit is open"),
            (!context.OpenLocks.IsEmpty, "a transaction has pessimistic locks"),
            (context.RowLocks.Report(SlotRange.All, isRecovery: false).Count > 0, "a transaction has row locks"),
            (!context.Staging.Open.IsEmpty, "a transaction stages its writes"),
            (context.Background.Count > 0, "a transaction's background work is running"),
            (context.Snapshots.Oldest() is not null, "a snapshot is open"),
            (context.Memory.Bytes != 0, $"transactions are charged {context.Memory.Bytes} bytes"),
            (context.IndexBuildMemory.Bytes != 0, $"index builds are charged {context.IndexBuildMemory.Bytes} bytes"),
            (context.Gate.Read().Waiting > 0, "a request waits for admission"))
            ?? node.Replicas.Select(replica => First(
                (replica.AppliedIndex < written.GetValueOrDefault(replica.Shard), "has not caught up"),
                (!LocksOf(replica).IsEmpty || LocksOf(replica).Ordered.Count > 0, "has prewrite locks"),
                (replica.HasStagedWrites, "has staged writes"),
                (replica.WritesUnderWay != 0, "has registered writes"),
                (replica.LingeringCount != 0, "has deferred resolutions"),
                (replica.ProposalBytes != 0, $"is charged {replica.ProposalBytes} bytes of proposals"),
                (!isHeld && replica.HistoryLimit < historyDue, "keeps history that nobody needs")) is { } fault
                    ? $"its replica of shard {replica.Shard} {fault}" : null).FirstOrDefault(static fault => fault is not null);
    }

    private static string? First(params (bool IsTrue, string Text)[] findings) => Array.Find(findings, static each => each.IsTrue).Text;

    [UnsafeAccessor(UnsafeAccessorKind.Field, Name = "_locks")]
    private static extern ref ReplicaLocks LocksOf(ShardReplica replica);
}
