using System.Buffers.Binary;
using ShardForge.Consensus;
using ShardForge.Consensus.Members;

namespace ShardForge.Replication.Splits;

/// <summary>
/// The split command in a parent shard's log (R40). From that entry on, <paramref name="At"/> and all higher slots belong to the child.
/// </summary>
/// <remarks><code>
/// split | version 1 | child shard 4 | epoch 8 | first slot of the child 2 | first leader 8 | the child's configuration (RaftConfiguration) |      little-endian
/// </code>
/// This is format version 1; an unknown version is refused (R42).
/// </remarks>
/// <param name="Child">The new shard.</param>
/// <param name="Epoch">The epoch of both shards after the split.</param>
/// <param name="At">The child's first slot.</param>
/// <param name="FirstLeader">The child's replica that stands for election first: the one on the node of the parent's leader, which is known
/// to be up.</param>
/// <param name="Replicas">The child's replicas, one on each node of the parent.</param>
internal sealed record SplitSpec(ShardId Child, Epoch Epoch, Slot At, ReplicaId FirstLeader, IReadOnlyList<RaftMember> Replicas)
{
    private const byte Version = 1;
    private const int HeadBytes = 23;

    /// <summary>Returns the child's replica on a node, or null if it has none there.</summary>
    public RaftMember? ReplicaOn(string nodeId) => RaftMember.Find(Replicas, nodeId, static (member, id) => member.NodeId == id);

    public byte[] Encode()
    {
        byte[] configuration = new RaftConfiguration(Replicas).Encode();
        byte[] bytes = new byte[HeadBytes + configuration.Length];
        bytes[0] = Version;
        BinaryPrimitives.WriteInt32LittleEndian(bytes.AsSpan(1), Child.Value);
        BinaryPrimitives.WriteUInt64LittleEndian(bytes.AsSpan(5), Epoch.Value);
        BinaryPrimitives.WriteUInt16LittleEndian(bytes.AsSpan(13), At.Value);
        BinaryPrimitives.WriteUInt64LittleEndian(bytes.AsSpan(15), FirstLeader.Value);
        configuration.CopyTo(bytes.AsSpan(HeadBytes));
        Invariant.Check(Decode(bytes) with { Replicas = Replicas } == this);
        return bytes;
    }

    /// <exception cref="ConfigurationException">A newer build wrote the command.</exception>
    /// <exception cref="InvalidDataException">The command is corrupt.</exception>
    public static SplitSpec Decode(ReadOnlySpan<byte> bytes)
    {
        if (bytes.Length < HeadBytes)
            throw new InvalidDataException($"A split command has only {bytes.Length} bytes; its header needs {HeadBytes}.");
        if (bytes[0] != Version)
            throw new ConfigurationException(
                "Version", $"A split has version {bytes[0]}, this build applies version {Version}. A newer build wrote it: run that one. "
                + "Nothing was skipped.");
        return new(
            new ShardId(BinaryPrimitives.ReadInt32LittleEndian(bytes[1..])),
            new Epoch(BinaryPrimitives.ReadUInt64LittleEndian(bytes[5..])),
            new Slot(BinaryPrimitives.ReadUInt16LittleEndian(bytes[13..])),
            new ReplicaId(BinaryPrimitives.ReadUInt64LittleEndian(bytes[15..])),
            RaftConfiguration.Decode(bytes[HeadBytes..]).Members);
    }
}
