using System.Buffers.Binary;

namespace ShardForge.Mvcc;

/// <summary>Where a transaction with staged writes has left records, and where it is decided (R123). Immutable.</summary>
/// <remarks><code>| first slot 2 | last slot 2 | slot of the outcome key 2 |        little-endian</code></remarks>
/// <param name="Slots">The slots of all shards that the transaction has reached, and so of all shards that are split off them.</param>
/// <param name="Outcome">The slot of the outcome key, which never changes.</param>
internal sealed record StagedReach(SlotRange Slots, Slot Outcome)
{
    public const int Bytes = 3 * sizeof(ushort);

    public static StagedReach Read(ReadOnlySpan<byte> bytes) => new(
        new SlotRange(BinaryPrimitives.ReadUInt16LittleEndian(bytes), BinaryPrimitives.ReadUInt16LittleEndian(bytes[2..])),
        new Slot(BinaryPrimitives.ReadUInt16LittleEndian(bytes[4..])));

    public byte[] Encode()
    {
        byte[] bytes = new byte[Bytes];
        BinaryPrimitives.WriteUInt16LittleEndian(bytes, Slots.First);
        BinaryPrimitives.WriteUInt16LittleEndian(bytes.AsSpan(2), Slots.Last);
        BinaryPrimitives.WriteUInt16LittleEndian(bytes.AsSpan(4), Outcome.Value);
        return bytes;
    }
}
