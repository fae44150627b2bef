namespace ShardForge.Metadata.Formats;

/// <summary>
/// The descriptor stored with a replica's log. It names the shard, so that the replica can be opened before the metadata group is
/// reachable.
/// </summary>
/// <remarks><code>
/// descriptor | version 1 | shard id varint | first slot 2 | last slot 2 | epoch varint |        little-endian
/// </code>
/// Slots and epoch are those at the replica's creation; the current ones are in the replica's own state. The log record carries the
/// checksum. The only format version is 1.
/// </remarks>
internal readonly record struct ReplicaDescriptor(ShardId Shard, SlotRange Slots, Epoch Epoch)
{
    private const byte FormatVersion = 1;

    public byte[] Encode()
    {
        byte[] bytes = new MetadataWriter()
            .Byte(FormatVersion).Number(Shard.Value).UInt16(Slots.First).UInt16(Slots.Last).Number(Epoch.Value).ToArray();
        Invariant.Check(Decode(bytes) == this);
        return bytes;
    }

    /// <summary>Decodes the output of <see cref="Encode"/>, and throws <see cref="InvalidDataException"/> for anything else.</summary>
    public static ReplicaDescriptor Decode(ReadOnlySpan<byte> bytes)
    {
        MetadataReader reader = new(bytes);
        byte version = reader.Byte();
        if (version != FormatVersion)
            throw new InvalidDataException($"A replica descriptor of version {version}; this build reads version {FormatVersion}.");
        ReplicaDescriptor descriptor =
            new(new ShardId(reader.Int32()), new SlotRange(reader.UInt16(), reader.UInt16()), new Epoch(reader.Number()));
        reader.ExpectEnd();
        return descriptor;
    }
}
