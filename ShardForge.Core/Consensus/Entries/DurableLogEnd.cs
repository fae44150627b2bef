using System.Buffers.Binary;
using System.Runtime.InteropServices;

namespace ShardForge.Consensus.Entries;

/// <summary>
/// The durable end of a node's log, counted over the life of its data directory. Peers use it to detect a rolled-back directory (R38).
/// </summary>
/// <remarks><code>| run 8 | end 8 |      little-endian</code></remarks>
/// <param name="Run">The random id of the node's run that reports the position.</param>
/// <param name="End">The position in bytes. Bytes that are written but not fsynced do not count, because a crash may lose them.</param>
[StructLayout(LayoutKind.Auto)]
internal readonly record struct DurableLogEnd(ulong Run, long End)
{
    public const int Bytes = 16;

    public void Write(Span<byte> target)
    {
        BinaryPrimitives.WriteUInt64LittleEndian(target, Run);
        BinaryPrimitives.WriteInt64LittleEndian(target[8..], End);
    }

    public static DurableLogEnd Read(ReadOnlySpan<byte> bytes) =>
        new(BinaryPrimitives.ReadUInt64LittleEndian(bytes), BinaryPrimitives.ReadInt64LittleEndian(bytes[8..]));
}
