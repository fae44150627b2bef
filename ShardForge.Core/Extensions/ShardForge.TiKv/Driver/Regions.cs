using Google.Protobuf;
using ShardForge.TiKv.Protocol;

namespace ShardForge.TiKv.Driver;

/// <summary>The regions that a client is shown. Shards are ranges of hashes, not of keys, so regions say nothing about them.</summary>
/// <remarks>
/// One region covers all keys. The exception is the Rust client, which continues a scan at the end key of the region, and starts over at
/// the first key if that end key is empty. It is shown a second region above all keys in practical use, so that a scan with an upper bound
/// never reaches the last region. The Java client's regions are split where its scans need it (<see cref="ScanSplits"/>).
/// </remarks>
internal static class Regions
{
    private const ulong WholeId = 1, LowerId = 2, UpperId = 3;

    private static readonly ByteString s_split = ByteString.CopyFrom([.. Enumerable.Repeat((byte)0xFF, 32)]);

    public static bool IsJava(string userAgent) => userAgent.Contains("grpc-java", StringComparison.Ordinal);

    /// <summary>Lists the regions in key order.</summary>
    /// <param name="userAgent">The client's <c>User-Agent</c> header, which names its gRPC library.</param>
    /// <param name="peers">All gateways.</param>
    /// <param name="splits">The splits of the Java client's regions.</param>
    public static Region[] List(string userAgent, Peer[] peers, ScanSplits splits)
    {
        if (userAgent.Contains("tonic/", StringComparison.Ordinal))
            return [Create(LowerId, ByteString.Empty, s_split), Create(UpperId, s_split, ByteString.Empty)];
        (ulong Id, ByteString Key)[] ends = [.. IsJava(userAgent) ? splits.List() : [], (WholeId, ByteString.Empty)];
        return [.. ends.Select((end, at) => Create(end.Id, at == 0 ? ByteString.Empty : ends[at - 1].Key, end.Key))];

        Region Create(ulong id, ByteString start, ByteString end) =>
            new() { Id = id, StartKey = start, EndKey = end, RegionEpoch = new() { ConfVer = 1, Version = 1 }, Peers = { peers } };
    }

    /// <summary>Ends a scan's range at the end of its region, where the client will continue it.</summary>
    /// <exception cref="ShardUnavailableException">This node does not know the region, so the client has to look it up again.</exception>
    public static KeyRange Clip(KeyRange range, ulong regionId, ScanSplits splits)
    {
        ByteString? end = !ScanSplits.IsSplit(regionId) ? regionId == LowerId ? s_split : null
            : splits.FindEnd(regionId) ?? throw new ShardUnavailableException($"Region {regionId} no longer exists.");
        return end is not null && (!range.HasEnd || range.End.Span.SequenceCompareTo(end.Span) > 0)
            ? KeyRange.Between(range.Start, end.Memory) : range;
    }

    /// <summary>Converts the protocol's bounds, in which an empty end key means that there is no end.</summary>
    public static KeyRange ToRange(ByteString start, ByteString end) =>
        end.IsEmpty ? KeyRange.From(start.Memory) : KeyRange.Between(start.Memory, end.Memory);

    public static bool Overlaps(Region region, ByteString start, ByteString end) =>
        !ToRange(start, region.EndKey).IsEmpty && !ToRange(region.StartKey, end).IsEmpty;
}
