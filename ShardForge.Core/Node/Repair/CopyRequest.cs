using ShardForge.Metadata.Formats;

namespace ShardForge.Node.Repair;

/// <summary>A request to <see cref="ReplicaReadService"/>.</summary>
/// <remarks><code>
/// request | version 1 | kind 1 | target varint | index varint | verdict: optional string |      fields of <see cref="MetadataWriter"/>
///
/// kind        target    index                     answer
/// BeginCopy   shard     the lowest that will do   session | state record bytes | configuration bytes | approximate size
/// BeginHash   shard     the one to hash at        session
/// BeginLocalHash        as BeginHash
/// Reach       session                             flag: the replica's state at that index is held
/// Next        session                             of a copy: bytes of a storage batch, which is empty at the end
///                                                 of a hash: bytes read | bytes of the hash, which is empty until the end
/// Judge, Outvote, End   session                   empty
/// </code>
/// An empty answer is a refusal. A node of an older build has no handler, and counts as refusing. The only version is 1.
/// </remarks>
internal sealed record CopyRequest(CopyRequestKind Kind, long Target, LogIndex Index = default, string? Verdict = null)
{
    private const byte Version = 1;

    public byte[] Encode() =>
        new MetadataWriter().Byte(Version).Byte((byte)Kind).Number(Target).Number(Index.Value).OptionalText(Verdict).ToArray();

    /// <summary>Returns null for a request of another version.</summary>
    public static CopyRequest? Decode(ReadOnlySpan<byte> bytes)
    {
        MetadataReader reader = new(bytes);
        return reader.Byte() == Version
            ? new CopyRequest((CopyRequestKind)reader.Byte(), reader.Int64(), new LogIndex(reader.Int64()), reader.OptionalText()) : null;
    }
}

/// <summary>The kinds of <see cref="CopyRequest"/>. The numbers are sent on the wire and must never be reused.</summary>
internal enum CopyRequestKind : byte
{
    None = 0,
    BeginCopy = 1,
    BeginHash = 2,
    Reach = 3,
    Next = 4,

    /// <summary>Tells a replica how it differs from the others, or that it does not.</summary>
    Judge = 5,
    End = 6,

    /// <summary>Tells a replica that a majority of the shard's replicas agrees on another hash.</summary>
    Outvote = 7,

    /// <summary>Like <see cref="BeginHash"/>, but a replica that would have to download cold SSTables refuses.</summary>
    BeginLocalHash = 8,
}
