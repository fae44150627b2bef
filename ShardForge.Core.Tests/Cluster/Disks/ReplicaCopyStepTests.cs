using System.Collections.Concurrent;
using System.Diagnostics;
using System.Runtime.CompilerServices;
using ShardForge.Consensus.NodeLog;
using ShardForge.Metadata.Formats;
using ShardForge.Network;
using ShardForge.Node.Repair;
using ShardForge.Storage;
using ShardForge.Testing;
using static ShardForge.Tests.Cluster.HealthWaits;
using static ShardForge.Tests.Cluster.TestData;

namespace ShardForge.Tests.Cluster.Disks;

/// <summary>The steps and the pace of the copies and comparisons of replicas (R65, R66).</summary>
public sealed class ReplicaCopyStepTests
{
    private static readonly ShardId s_shard = new(1);

    [Category("Slow")]
    [Test]
    public async Task R65_A_copy_from_another_node_is_used_only_if_all_its_steps_have_succeeded()
    {
        SlowEngines engines = new(StorageEngines.Lsm());
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(Mortal with
        {
            Durable = true,
            ShardCount = 1,
            Configure = (_, config) => config with { StorageEngine = engines, ScrubBytesPerSecond = null },
        });
        await cluster[0].FillAsync();
        int leader = 0;
        await UntilAsync(() => (leader = cluster.LeaderOf(Bytes("k"))) >= 0, Patience, "the shard has a leader");
        ShardForgeCluster node = cluster[(leader + 1) % 3];

        Assert.That(await FailEachStepAsync(node, cluster[leader].NodeId, engines), Does.Match("^(write )+write flush close$"));

        await UntilServedAsync(() => node.PutAsync("later", "1").AsTask());
        long written = Enumerable.Range(0, 3).Max(each => cluster[each].Node.FindGroup(s_shard)?.CommitIndex.Value ?? 0);
        await UntilAsync(() => node.Node.FindGroup(s_shard)?.AppliedIndex.Value >= written, Patience, "the replica follows again");
        Dictionary<string, string>? verdicts = null;
        await EventuallyAsync(
            async () => (verdicts = await node.Node.Repair.Comparison.RunAsync(s_shard, null, default)) is not null, "it is compared");
        Assert.That(verdicts, Is.Empty);
    }

    [Test]
    public async Task R65_A_copy_of_the_own_files_is_used_only_after_its_engine_has_closed()
    {
        SlowEngines engines = new(StorageEngines.Lsm());
        await using ShardForgeCluster node = await NodeParts.OpenAsync(new(), NodeParts.Config with { StorageEngine = engines });
        await node.FillAsync();
        Assert.That(await FailEachStepAsync(node, node.NodeId, engines), Does.EndWith("close"));
        await node.CheckFilledAsync();
    }

    [Test]
    public async Task A_part_of_a_copy_waits_for_the_rate_of_moves_and_its_session_ends_with_the_reader()
    {
        await using ShardForgeCluster node = await NodeParts.OpenAsync(new(), NodeParts.Config with { MoveBytesPerSecond = 64 * 1024 });
        await node.FillAsync();
        ReplicaReadService reads = node.Node.Repair.Reads;
        byte[]? begun = await reads.AskAsync(node.NodeId, new(CopyRequestKind.BeginCopy, 1), default);
        CopyRequest next = new(CopyRequestKind.Next, new MetadataReader(begun).Int64());
        node.Core().Raft.SnapshotRate.Take(int.MaxValue, Stopwatch.GetTimestamp());

        using CancellationTokenSource reader = new();
        Task part = reads.AskAsync(node.NodeId, next, reader.Token);
        await Task.Delay(50);
        await reader.CancelAsync();
        await Assert.ThatAsync(() => part, Throws.InstanceOf<OperationCanceledException>());
        Assert.That(await reads.AskAsync(node.NodeId, next, default), Is.Null);
    }

    [Category("Slow")]
    [Test]
    public async Task R66_A_background_comparison_pauses_after_each_part_and_ends_its_sessions_when_it_is_cancelled()
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(
            Calm with { ShardCount = 1, Configure = static (_, config) => config with { ScrubBytesPerSecond = null } });
        await cluster[0].FillAsync();
        RecordingPeer peer = new(cluster[1].Node.Repair.Reads);
        cluster[1].Node.Network.Register(PeerService.ReplicaReads, peer);

        using CancellationTokenSource stop = new();
        Task comparison = Task.CompletedTask;
        await UntilAsync(() =>
        {
            if (peer.Asked.Contains(CopyRequestKind.Next))
                return true;
            if (comparison.IsCompleted)
                comparison = cluster[0].Node.Repair.Comparison.RunAsync(s_shard, bytesPerSecond: 1, stop.Token);
            return false;
        }, Patience, "the first part is hashed");
        await Task.Delay(100);
        await stop.CancelAsync();

        await Assert.ThatAsync(() => comparison, Throws.InstanceOf<OperationCanceledException>());
        Assert.That(string.Join(' ', peer.Asked), Does.EndWith("Reach Next End"));
    }

    /// <summary>Copies the replica again and again, with a later failure each time. Returns the steps of the copy that succeeds.</summary>
    private static async Task<string> FailEachStepAsync(ShardForgeCluster node, string source, SlowEngines engines)
    {
        IReplicaLog log = node.Core().Directory.Log.Replicas.Single(each => each.Replica == node.Replica(1).Replica);
        ConcurrentQueue<string> steps = new();
        for (int failing = 1; ; failing++)
        {
            engines.Before = async (directory, step) =>
            {
                if (!IsStage(directory))
                    return;
                steps.Enqueue(step);
                bool fails = steps.Count == failing;
                await Task.Delay(10);
                if (fails)
                    throw new IOException("The step has failed.");
            };
            long generation = log.Generation;
            Task copy = UntilServedAsync(() => node.Core().Tasks.RunAsync("copy", null, 1, async job =>
            {
                steps.Clear();
                await CopierOf(node.Node.Repair.Mover).RunAsync(log, source, node.Node.Disks.Home, job);
                return true;
            }));
            await copy.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);

            Assert.That(engines.Open.Where(IsStage), Is.Empty, $"step {failing}");
            Assert.That(node.Node.Location.Files.ListDirectories(node.Node.Disks.Home.TemporaryDirectory).Where(IsStage), Is.Empty);
            if (steps.Count < failing)
            {
                await copy;
                Assert.That(log.Generation, Is.GreaterThan(generation));
                return string.Join(' ', steps);
            }

            Assert.That(copy.Exception?.InnerException?.Message, Does.Contain("The step has failed."), $"step {failing}");
            Assert.That(log.Generation, Is.EqualTo(generation), $"step {failing}");
        }

        static bool IsStage(string directory) => directory.Contains(ReplicaCopier.StagePrefix, StringComparison.Ordinal);
    }

    [UnsafeAccessor(UnsafeAccessorKind.Field, Name = "<copier>P")]
    private static extern ref ReplicaCopier CopierOf(ReplicaMover mover);

    private sealed class RecordingPeer(ReplicaReadService inner) : IPeerRequestHandler
    {
        public ConcurrentQueue<CopyRequestKind> Asked { get; } = new();

        public ValueTask<PeerReply> HandleAsync(PeerRequest request, CancellationToken cancellationToken)
        {
            Asked.Enqueue(CopyRequest.Decode(request.Payload.Span)!.Kind);
            return inner.HandleAsync(request, cancellationToken);
        }
    }
}
