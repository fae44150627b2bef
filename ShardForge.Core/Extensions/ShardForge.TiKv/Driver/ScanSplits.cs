using System.Buffers.Binary;
using System.Security.Cryptography;
using Google.Protobuf;

namespace ShardForge.TiKv.Driver;

/// <summary>The keys at which the Java client's regions end, so that none holds more than fits into one answer. Thread-safe.</summary>
/// <remarks>
/// That client never sends a scan's end key, asks for up to 10,240 pairs, and takes a shorter answer for the end of the region. So a scan
/// that overflows its answer splits the region, and is refused as for a region that has changed. The client looks its region up again,
/// reads it to the end, and continues in the next one. A region's id is a hash of its end key, so it cannot mean another end on another
/// node or after a restart.
/// </remarks>
internal sealed class ScanSplits(TimeProvider? time = null)
{
    private const int SplitsMax = 1_024;

    // A client divides its batches at region boundaries, so splits do not stay longer than they are needed.
    private static readonly TimeSpan s_life = TimeSpan.FromMinutes(10);

    private readonly TimeProvider _time = time ?? TimeProvider.System;
    private readonly Lock _gate = new();
    private readonly Dictionary<ulong, (ByteString Key, long UsedAt)> _byId = [];

    /// <summary>Whether a region ends at such a split. No other id has this bit, and Java's signed numbers hold it.</summary>
    public static bool IsSplit(ulong regionId) => regionId >> 62 == 1;

    /// <summary>Lists the splits in key order, each with the id of the region that ends there.</summary>
    public (ulong Id, ByteString Key)[] List()
    {
        lock (_gate)
        {
            foreach ((ulong id, (_, long usedAt)) in _byId)
            {
                if (_time.GetElapsedTime(usedAt) > s_life)
                    _byId.Remove(id);
            }

            (ulong Id, ByteString Key)[] splits = [.. _byId.Select(static split => (split.Key, split.Value.Key))];
            Array.Sort(splits, static (first, second) => first.Key.Span.SequenceCompareTo(second.Key.Span));
            return splits;
        }
    }

    /// <summary>Returns the end key of a region, or null if this node does not know that region.</summary>
    public ByteString? FindEnd(ulong regionId)
    {
        lock (_gate)
        {
            if (!_byId.TryGetValue(regionId, out (ByteString Key, long UsedAt) split))
                return null;
            _byId[regionId] = (split.Key, _time.GetTimestamp());
            return split.Key;
        }
    }

    /// <summary>Ends a region directly after a key.</summary>
    public void SplitAfter(ByteString last)
    {
        ByteString key = ByteString.CopyFrom([.. last.Span, 0]);
        ulong id = (BinaryPrimitives.ReadUInt64LittleEndian(SHA256.HashData(key.Span)) >> 2) | (1UL << 62);
        lock (_gate)
        {
            if (_byId.Count == SplitsMax)
                _byId.Remove(_byId.MinBy(static split => split.Value.UsedAt).Key);
            _byId[id] = (key, _time.GetTimestamp());
        }
    }
}
