using System.Runtime.CompilerServices;
using ShardForge.Common;
using ShardForge.Consensus;
using ShardForge.Consensus.Entries;
using ShardForge.Consensus.Snapshots;
using ShardForge.Replication;

namespace ShardForge.Tests.Simulation;

/// <summary>Snapshots that take as long as those of large shards, and the check that the other nodes do not notice (R241, R242).</summary>
internal static class SnapshotFaults
{
    private static readonly TimeSpan s_stuckChunk = TimeSpan.FromSeconds(40), s_serviceLimit = TimeSpan.FromSeconds(15);

    private static readonly List<TimeSpan> s_chunkTimes = [];
    private static readonly List<RateLimiter> s_limiters = [];
    private static List<string>? s_begun;       // the replicas that have begun to receive a snapshot, while that is watched

    public static void Reset()
    {
        s_chunkTimes.Clear();
        s_limiters.Clear();
        s_begun = null;
    }

    /// <summary>Lets a member miss more than the logs keep, and slows every chunk, so that other faults strike during a transfer.</summary>
    public static async Task SlowAsync(Nemesis nemesis)
    {
        if (!Operator.HasSpareCopies(nemesis.World))
            return;
        Machine victim = nemesis.Dice.Pick(nemesis.World.Members);
        TimeSpan time = nemesis.Dice.AnyScale(10, 500);
        using IDisposable fault =
            nemesis.Begin(Effects.Outage, $"{victim.Name} needs snapshots, whose chunks take {time.TotalMilliseconds:0} ms");
        s_chunkTimes.Add(time);
        await OvertakeAsync(nemesis, victim);
        await Task.Delay(nemesis.Dice.Milliseconds(1_000, 4_000));
        s_chunkTimes.Remove(time);
    }

    /// <summary>Pauses a node while another gets a snapshot that hardly moves. The rest must serve, and the transfer must go on.</summary>
    public static async Task OutliveAsync(Nemesis nemesis)
    {
        Machine victim = nemesis.Dice.Pick(nemesis.World.Members);
        List<Machine> others = nemesis.World.Members.FindAll(each => each != victim);
        using IDisposable fault = nemesis.Begin(Effects.Outage, $"The rest must serve while {victim.Name} gets snapshots");
        s_chunkTimes.Add(s_stuckChunk);
        await OvertakeAsync(nemesis, victim);
        List<string> begun = s_begun = [];
        for (int waits = 0; waits < 50 && begun.Count == 0; waits++)
            await Task.Delay(100);
        await Task.Delay(nemesis.Dice.AnyScale(1, 1_000));

        if (nemesis.Dice.Pick(others).Node?.Process is { } paused)
        {
            Report.Step($"{paused.Name} is paused.");
            paused.Pause();
            await Task.Delay(1_500);
            paused.Resume();
        }

        TimeSpan end = Scheduler.RunningTime + s_serviceLimit;
        foreach (Machine machine in others)
        {
            while (!await machine.CallAsync(TryWriteAsync, s_serviceLimit))
            {
                if (Scheduler.RunningTime > end)
                    Report.Fail($"{machine.Name} takes no writes while {victim.Name} gets a snapshot, although a majority is healthy.");
                await Task.Delay(100);
            }
        }

        if (begun.GroupBy(static replica => replica, StringComparer.Ordinal).FirstOrDefault(static each => each.Count() > 1) is { } again)
            Report.Fail($"A short pause has made the snapshot for {again.Key} start over.");
        Report.Count(begun.Count > 0 ? "outlived snapshots" : "missed snapshots");
        s_chunkTimes.Remove(s_stuckChunk);
        s_begun = null;
    }

    [Hook(typeof(RateLimiter), nameof(RateLimiter.Take), Kind = HookKind.Wraps)]
    public static TimeSpan SlowChunk(RateLimiter limiter, long bytes, long now)
    {
        TimeSpan wait = HookAttribute.Original(limiter).Take(bytes, now);

        // Backups and scrubbing have limiters of their own.
        return s_chunkTimes.Count > 0 && s_limiters.Contains(limiter) ? wait + s_chunkTimes.Max() : wait;
    }

    [Hook(typeof(SnapshotTransfer), nameof(SnapshotTransfer.RunAsync), Kind = HookKind.Observes)]
    public static void BeginTransfer(SnapshotTransfer transfer, BackgroundJob job) => s_limiters.Add(GroupOf(transfer).Node.SnapshotRate);

    [Hook(typeof(IncomingSnapshot), nameof(IncomingSnapshot.Prepare), Kind = HookKind.Observes)]
    public static void BeginSnapshot(IncomingSnapshot snapshot, IFileSystem files) =>
        s_begun?.Add(Path.GetDirectoryName(snapshot.Directory)!);

    /// <summary>Keeps a member down while the others write, and then makes them drop their logs, as if it had missed much.</summary>
    private static async Task OvertakeAsync(Nemesis nemesis, Machine victim)
    {
        using IDisposable down = victim.KeepDown();
        victim.Kill();
        await Task.Delay(nemesis.Dice.Milliseconds(700, 1_500));
        Pace.Rush();
        await Task.Delay(100);
        foreach (Machine machine in nemesis.World.Members.FindAll(each => each != victim))
            await machine.CallAsync(DropLogsAsync);
    }

    private static async Task<bool> DropLogsAsync(NodeProcess node)
    {
        try
        {
            foreach (ShardReplica replica in node.IsOpen ? node.Db!.Node.Replicas.ToArray() : [])
            {
                if (node.Db!.Node.FindGroup(replica.Shard) is not RaftGroup group || group.LocalReplica != replica.Replica)
                    continue;
                LogIndex applied = replica.AppliedIndex;
                await replica.FlushAsync(CancellationToken.None);
                if (replica.EngineStatistics is not null && group.Retention.Pins.Lowest(~LogPinKind.None) == long.MaxValue)
                    group.Log.Stored.Compact(applied);
            }

            return true;
        }
        catch (Exception error)
            when (error is ShardForgeException or IOException or InvalidOperationException or OperationCanceledException)
        {
            return false;       // another fault has stopped the replica or its log
        }
    }

    private static async Task<bool> TryWriteAsync(NodeProcess node)
    {
        try
        {
            // So many keys reach every shard.
            for (int key = 0; key < 16; key++)
                await node.Db!.PutAsync($"serves/snapshot/{key}", "yes");
            return true;
        }
        catch (ShardForgeException)
        {
            return false;
        }
    }

    [UnsafeAccessor(UnsafeAccessorKind.Field, Name = "<group>P")]
    private static extern ref RaftGroup GroupOf(SnapshotTransfer transfer);
}
