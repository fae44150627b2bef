using System.Buffers;
using ShardForge.Common;
using ShardForge.Metadata.Rebalancing;
using ShardForge.Network;
using ShardForge.Node.Monitoring;
using ShardForge.Replication.Apply;
using ShardForge.Replication.Protocol;

namespace ShardForge.Tests.Simulation;

/// <summary>The hooks that apply only in a benchmark. To measure the bound of a change before you build it, add an unsafe one.</summary>
internal static class ScalingHooks
{
    private static readonly TimeSpan s_fsync = TimeSpan.FromMicroseconds(500);

    /// <summary>The rates that the leaders report, by shard; see <see cref="ScalingRun"/>.</summary>
    public static Dictionary<int, long> Rates { get; } = [];

    [Hook(typeof(InMemoryFile), nameof(InMemoryFile.Flush))]
    public static void SpendFsync(object file)
    {
        Cpu.Charge(Effort.Fsync);
        Scheduler.Sleep(s_fsync);
    }

    [Hook(typeof(FrameReader), "Handle", Kind = HookKind.Observes)]
    public static void CountFrame(object reader, in FrameHeader header, in ReadOnlySequence<byte> payload)
    {
        if (header.Kind is FrameKind.Ping or FrameKind.Pong or FrameKind.Reply)
            Cpu.Count(Enum.GetName(header.Kind)!);
        else if ((PeerService)header.Code == PeerService.Metadata && payload.FirstSpan is [1, ..])
            Cpu.Count("Timestamps");
        else if ((PeerService)header.Code != PeerService.Shard)
            Cpu.Count(Enum.GetName((PeerService)header.Code) ?? "other");
    }

    [Hook(typeof(ShardCodec), nameof(ShardCodec.ReadRequest), Kind = HookKind.Wraps)]
    public static ShardCall CountShardRequest(ReadOnlySpan<byte> bytes)
    {
        ShardCall call = ShardCodec.ReadRequest(bytes[HookAttribute.Original(0)..]);
        Cpu.Count(call.Request switch
        {
            WriteRequest write => $"Write.{write.Step}",
            TransactionRequest request => $"Transaction.{request.Question}",
            _ => call.Request.GetType().Name[..^"Request".Length],
        });
        return call;
    }

    [Hook(typeof(LoadSampler), "get_" + nameof(LoadSampler.Shards), Kind = HookKind.Wraps)]
    public static IReadOnlyList<ShardWork> ReportRates(LoadSampler sampler) =>
        [.. HookAttribute.Original(sampler).Shards.Select(static shard => shard with { Rate = Rates.GetValueOrDefault(shard.Shard) })];

    // Only builds with invariants have this check.
    [Hook(typeof(ApplyLoop), "CheckAboveClosed")]
    public static void SkipCheckOfClosed(ReadOnlySpan<byte> batch, Timestamp closed)
    {
    }
}
