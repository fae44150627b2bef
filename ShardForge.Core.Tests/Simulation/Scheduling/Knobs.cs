using System.Diagnostics;
using System.Runtime.CompilerServices;
using ShardForge.Consensus;
using ShardForge.Consensus.Elections;
using ShardForge.Consensus.NodeLog;
using ShardForge.Network;
using ShardForge.Node;
using ShardForge.Replication;
using ShardForge.Replication.Leaders;
using ShardForge.Replication.Protocol;
using ShardForge.Replication.Writes;
using ShardForge.Routing;
using ShardForge.Sql.Ddl.SchemaChanges;
using ShardForge.Sql.Rows.Vectors;
using ShardForge.Storage.Lsm.Manifest;

namespace ShardForge.Tests.Simulation;

/// <summary>Changes limits that users cannot set, so that a run of seconds reaches what otherwise takes gigabytes or bad luck.</summary>
/// <remarks>The library must be correct with any of these values.</remarks>
internal static class Knobs
{
    private const int ShardsMax = 10;

    private static int s_retainedLogBytes, s_logTailBytes, s_logCacheBytes, s_messageBytes, s_smallTableRows;
    private static TimeSpan s_closedLag;

    /// <summary>The number of faults in force under which leaders take the owner of every prewrite lock for dead.</summary>
    public static int Suspicions { get; set; }

    /// <summary>The number of faults in force under which a write that is in doubt times out after a few attempts.</summary>
    public static int EarlyTimeouts { get; set; }

    /// <summary>The number of faults in force under which leaders refuse to queue or to append some writes.</summary>
    public static int Refusals { get; set; }

    /// <summary>For each such fault in force, whether a leader answers a write with an unknown outcome.</summary>
    public static List<Func<OperationId, bool>> Doubts { get; } = [];

    /// <summary>For each such fault in force, how long it delays a request to a service of the current node.</summary>
    public static List<Func<PeerService, TimeSpan>> Detours { get; } = [];

    /// <summary>For each such fault in force, whether a request to a service of another node fails.</summary>
    public static List<Func<PeerService, bool>> Failures { get; } = [];

    public static void Choose(Dice dice, bool fillsDisks)
    {
        (s_retainedLogBytes, s_logTailBytes) = dice.Pick((0, 1 << 10), (256 << 10, 1 << 10), (256 << 10, 64 << 10), (64 << 20, 16 << 20));

        // With a tiny tail, any follower that is a moment behind needs a snapshot, which no full disk holds.
        if (fillsDisks)
            (s_retainedLogBytes, s_logTailBytes) = (Math.Clamp(s_retainedLogBytes, 1 << 20, 4 << 20), FullDisks.ReserveBytes / 2);
        (s_logCacheBytes, s_messageBytes) = (dice.Pick(1 << 10, 4 << 20), dice.Pick(4 << 10, 256 << 10));
        (s_closedLag, Suspicions, EarlyTimeouts, Refusals) = (TimeSpan.FromMilliseconds(dice.Pick(0, 20, 3_000)), 0, 0, 0);
        s_smallTableRows = dice.Pick(2, 2, 1_000);
        Doubts.Clear();
        Detours.Clear();
        Failures.Clear();
    }

    [Hook(typeof(NodeLogOptions), nameof(NodeLogOptions.Validated), Kind = HookKind.Wraps)]
    public static NodeLogOptions ShrinkLog(NodeLogOptions options) => HookAttribute.Original(options).Validated() with
    {
        RetainedBytesMax = s_retainedLogBytes,
        RetainedBytesPerReplica = 0,
        CacheBytesMax = s_logCacheBytes,
        FragmentBytes = s_messageBytes,
    };

    [Hook(typeof(RaftNodeOptions), "get_" + nameof(RaftNodeOptions.LogTailBytesMax))]
    public static long LogTailBytes(object options) => s_logTailBytes;

    [Hook(typeof(RaftNodeOptions), "get_" + nameof(RaftNodeOptions.AppendBytesMax))]
    public static long AppendBytes(object options) => s_messageBytes;

    [Hook(typeof(RaftNodeOptions), "get_" + nameof(RaftNodeOptions.SnapshotChunkBytes))]
    public static int SnapshotChunkBytes(object options) => s_messageBytes;

    [Hook(typeof(ShardReplicaOptions), "get_" + nameof(ShardReplicaOptions.ClosedLag))]
    public static TimeSpan ClosedLag(object options) => s_closedLag;

    [Hook(typeof(ShardReplicaOptions), "get_" + nameof(ShardReplicaOptions.LockWait), Kind = HookKind.Wraps)]
    public static TimeSpan LockWait(ShardReplicaOptions options) =>
        Suspicions > 0 ? TimeSpan.Zero : HookAttribute.Original(options).LockWait;

    [Hook(typeof(LeaderState), nameof(LeaderState.HeardLocked), Kind = HookKind.Wraps)]
    public static long HearOwner(LeaderState leader, OperationId id, long now, bool isHeard) =>
        HookAttribute.Original(leader).HeardLocked(id, now, isHeard) - (Suspicions > 0 ? 60 * Stopwatch.Frequency : 0);

    [Hook(typeof(ShardWrites), nameof(ShardWrites.WriteAsync), Kind = HookKind.Wraps)]
    public static async ValueTask<ShardResponse> LoseAnswerAsync(
        ShardWrites writes, WriteRequest request, Epoch epoch, CancellationToken cancellationToken)
    {
        ShardResponse response = await HookAttribute.Original(writes).WriteAsync(request, epoch, cancellationToken).ConfigureAwait(false);
        return Doubts.Exists(isLost => isLost(request.Id)) ? new() { Status = ShardStatus.OutcomeUnknown } : response;
    }

    [Hook(typeof(RaftLeadership), "get_" + nameof(RaftLeadership.AcceptsProposals), Kind = HookKind.Wraps)]
    public static bool AcceptsProposals(RaftLeadership leadership) =>
        (Refusals == 0 || !Scheduler.Randomness.OneIn(3)) && HookAttribute.Original(leadership).AcceptsProposals;

    [Hook(typeof(Proposals), nameof(Proposals.TryChargeLocked), Kind = HookKind.Wraps)]
    public static bool TryCharge(Proposals proposals, long bytes, out long chargedBytes)
    {
        chargedBytes = 0;
        return (Refusals == 0 || !Scheduler.Randomness.OneIn(6))
            && HookAttribute.Original(proposals).TryChargeLocked(bytes, out chargedBytes);
    }

    // The router takes this error for the end of its time limit.
    [Hook(typeof(RoutedCall), nameof(RoutedCall.TryEndRound), Kind = HookKind.Observes)]
    public static void TimeOutEarly(RoutedCall call, IReadOnlyList<string> nodes)
    {
        if (EarlyTimeouts > 0 && call is { IsInDoubt: true, RoundCount: > 1 })
            throw new OperationCanceledException();
    }

    [Hook(typeof(PeerNetwork), nameof(PeerNetwork.Register), Kind = HookKind.Wraps)]
    public static void RegisterWithDetours(PeerNetwork network, PeerService service, IPeerRequestHandler handler) =>
        HookAttribute.Original(network).Register(service, new DetouredHandler(service, handler));

    [Hook(typeof(PeerNetwork), nameof(PeerNetwork.SendAsync), Kind = HookKind.Wraps)]
    public static ValueTask<PeerBuffer> SendOrFailAsync(PeerNetwork network, string nodeId, PeerService service, PeerBuffer payload,
        PeerPriority priority, TimeSpan timeout, CancellationToken cancellationToken)
    {
        bool fails = Failures.Count > 0 && Failures.Exists(each => each(service));
        if (fails && Scheduler.Randomness.OneIn(3))
        {
            payload.Dispose();
            return ValueTask.FromException<PeerBuffer>(new OverloadedException("The queue is full.") { Reason = OverloadReason.PeerQueue });
        }

        ValueTask<PeerBuffer> reply =
            HookAttribute.Original(network).SendAsync(nodeId, service, payload, priority, timeout, cancellationToken);
        return fails ? LoseReplyAsync(reply.AsTask()) : reply;
    }

    // Tiny shards would split a workload of megabytes into a hundred, whose heartbeats would take most of the CPU time.
    [Hook(typeof(AutoSplitter), "SplitAllAsync", Kind = HookKind.Wraps)]
    public static Task SplitUnlessManyAsync(AutoSplitter splitter) =>
        CoreOf(splitter).Metadata.State.Shards.Count >= ShardsMax ? Task.CompletedTask : SplitAllAsync(HookAttribute.Original(splitter));

    // DDL on a larger table is an online job.
    [Hook(typeof(SchemaChangeService), "get_" + nameof(SchemaChangeService.SmallTableRowsMax))]
    public static int SmallTableRows(object service) => s_smallTableRows;

    // This is the size at which lists of the longest vectors split.
    [Hook(typeof(VectorList), "get_" + nameof(VectorList.IsFull))]
    public static bool IsListFull(VectorList list) => list.Count >= 4 * VectorList.EntriesMin;

    // This assertion reads all SSTables, which after every tiny flush would take a sixth of the CPU time.
    [Hook(typeof(LevelChecker), nameof(LevelChecker.Verify), Kind = HookKind.Wraps)]
    public static void CheckLevelsSometimes(LsmVersion version, int suffixBytes)
    {
        if (Scheduler.Randomness.OneIn(16) && !ErrorJudge.Since(Scheduler.RunningTime).HasFlag(Effects.Corruption))
            LevelChecker.Verify(HookAttribute.Original(version), suffixBytes);
    }

    [UnsafeAccessor(UnsafeAccessorKind.Field, Name = "<core>P")]
    private static extern ref NodeCore CoreOf(AutoSplitter splitter);

    [UnsafeAccessor(UnsafeAccessorKind.Method)]
    private static extern Task SplitAllAsync(AutoSplitter splitter);

    // The request may still be on its way when its sender goes on.
    private static async ValueTask<PeerBuffer> LoseReplyAsync(Task reply)
    {
        _ = reply.ContinueWith(
            static lost => lost.Exception, CancellationToken.None, TaskContinuationOptions.ExecuteSynchronously, TaskScheduler.Default);
        await Task.WhenAny(reply, Task.Delay(Scheduler.Randomness.AnyScale(0.5, 20))).ConfigureAwait(false);
        throw new PeerUnavailableException(PeerFailure.HandlerFailed, mayHaveLeft: true, "The request may have taken effect.");
    }

    private sealed class DetouredHandler(PeerService service, IPeerRequestHandler handler) : IPeerRequestHandler
    {
        public ValueTask<PeerReply> HandleAsync(PeerRequest request, CancellationToken cancellationToken) =>
            Detours.Count > 0 && Detours.Max(detour => detour(service)) is { Ticks: > 0 } delay
                ? HandleLateAsync(delay, request, cancellationToken) : handler.HandleAsync(request, cancellationToken);

        private async ValueTask<PeerReply> HandleLateAsync(TimeSpan delay, PeerRequest request, CancellationToken cancellationToken)
        {
            await Task.Delay(delay, CancellationToken.None).ConfigureAwait(false);
            return await handler.HandleAsync(request, cancellationToken).ConfigureAwait(false);
        }
    }
}
