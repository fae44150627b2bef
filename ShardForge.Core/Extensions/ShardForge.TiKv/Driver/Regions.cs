using Google.Protobuf;
using ShardForge.TiKv.Protocol;

namespace ShardForge.TiKv.Driver;

/// <summary>The regions that a client is shown. Shards are ranges of hashes, not of keys, so regions say nothing about them.</summary>
/// <remarks>
/// One region covers all keys. The exception is the Rust client, which continues a scan at the end key of the region, and starts over at
/// the first key if that end key is empty. It is shown a second region above all keys in practical use, so that a scan with an upper bound
/// never reaches the last region.
/// </remarks>
internal static class Regions
{
    private const ulong WholeId = 1, LowerId = 2, UpperId = 3;

    private static readonly ByteString s_split = ByteString.CopyFrom([.. Enumerable.Repeat((byte)0xFF, 32)]);

    /// <summary>Lists the regions in key order.</summary>
    /// <param name="userAgent">The client's <c>User-Agent</c> header, which names its gRPC library.</param>
    /// <param name="peers">All gateways.</param>
    public static Region[] List(string userAgent, Peer[] peers)
    {
        return userAgent.Contains("tonic/", StringComparison.Ordinal)
            ? [Create(LowerId, ByteString.Empty, s_split), Create(UpperId, s_split, ByteString.Empty)]
            : [Create(WholeId, ByteString.Empty, ByteString.Empty)];

        Region Create(ulong id, ByteString start, ByteString end) =>
            new() { Id = id, StartKey = start, EndKey = end, RegionEpoch = new() { ConfVer = 1, Version = 1 }, Peers = { peers } };
    }

    /// <summary>Ends a scan's range at the end of its region, where the client will continue it.</summary>
    public static KeyRange Clip(KeyRange range, ulong regionId) =>
        regionId == LowerId && (!range.HasEnd || range.End.Span.SequenceCompareTo(s_split.Span) > 0)
            ? KeyRange.Between(range.Start, s_split.Memory) : range;

    /// <summary>Converts the protocol's bounds, in which an empty end key means that there is no end.</summary>
    public static KeyRange ToRange(ByteString start, ByteString end) =>
        end.IsEmpty ? KeyRange.From(start.Memory) : KeyRange.Between(start.Memory, end.Memory);

    public static bool Overlaps(Region region, ByteString start, ByteString end) =>
        !ToRange(start, region.EndKey).IsEmpty && !ToRange(region.StartKey, end).IsEmpty;
}
