using System.Buffers.Binary;
using System.Runtime.InteropServices;
using ShardForge.Consensus.Entries;
using ShardForge.Consensus.NodeLog;
using ShardForge.Network;

namespace ShardForge.Consensus.Messages;

/// <summary>
/// The wire format of a <em>shipment</em>: a one-way message that batches the entries, heartbeats and acknowledgements of all groups from
/// one node to another.
/// </summary>
/// <remarks><code>
/// message | version 1 | kind 1 | zero 2 | run 8 | log end 8 | part | part | ...                                  little-endian
/// part    | tag 1 | shard 4 | sender replica 8 | target replica 8 | term 8 | body |
///   1 entries        an append's body, see <see cref="RaftMessage"/>
///   2 ack            | last index 8 | no room 1 |    the follower's durable match index, or 0 if it rejected the entries
///   3 heartbeat      | sent at 8 | commit 8 |        the leader's clock, and its commit index capped at the follower's match index
///   4 heartbeat ack  | sent at 8 | received 8 |      the heartbeat's time, from which the lease promise counts; and the last entry
///                                                    that is received but not acknowledged, or 0
///   run, log end     the sending node's, as in <see cref="RaftMessage"/>; the log end covers everything that the message acknowledges
/// </code>
/// The version is that of <see cref="RaftMessage"/>. An unknown tag makes the receiver drop the rest of the message (R42).
/// </remarks>
internal static class RaftShipment
{
    public const int HeaderBytes = 4 + DurableLogEnd.Bytes, PartHeaderBytes = 29, AckBytes = 9, BeatBytes = 16;
    private const int KindAt = 1, ReachAt = 4, ShardAt = 1, SenderAt = 5, TargetAt = 13, TermAt = 21;

    public static bool Is(ReadOnlySpan<byte> message) =>
        message.Length >= HeaderBytes && message[0] == RaftMessage.Version && message[KindAt] == (byte)RaftMessageKind.Shipment;

    /// <summary>Creates a message buffer and writes its header.</summary>
    /// <param name="capacityBytes">The expected size of the parts, used to size the buffer.</param>
    /// <param name="reach">The durable end of this node's log, read after the acknowledged entries became durable.</param>
    public static PeerBuffer Create(int capacityBytes, DurableLogEnd reach)
    {
        PeerBuffer buffer = new(HeaderBytes + capacityBytes);
        Span<byte> target = buffer.GetSpan(HeaderBytes)[..HeaderBytes];
        target.Clear();
        target[0] = RaftMessage.Version;
        target[KindAt] = (byte)RaftMessageKind.Shipment;
        reach.Write(target[ReachAt..]);
        Invariant.Check(Is(target) && ReadReach(target) == reach);
        buffer.Advance(HeaderBytes);
        return buffer;
    }

    public static DurableLogEnd ReadReach(ReadOnlySpan<byte> message) => DurableLogEnd.Read(message[ReachAt..]);

    /// <summary>The encoded size of a part with these entries.</summary>
    public static int BytesOf(ReadOnlySpan<ReplicaLogEntry> entries) => checked(PartHeaderBytes + (int)RaftMessage.AppendBytes(entries));

    public static void WriteEntries(PeerBuffer buffer, in RaftHeader header, in RaftAppendHead head, ReadOnlySpan<ReplicaLogEntry> entries)
    {
        WriteHeader(buffer, ShipmentTag.Entries, header);
        RaftMessage.WriteAppend(buffer, head, entries);
    }

    public static void WriteAck(PeerBuffer buffer, in RaftHeader header, LogIndex last, bool hasRoom)
    {
        WriteHeader(buffer, ShipmentTag.Ack, header);
        Span<byte> body = buffer.GetSpan(AckBytes);
        BinaryPrimitives.WriteInt64LittleEndian(body, last.Value);
        body[8] = hasRoom ? (byte)0 : (byte)1;
        Invariant.Check(ReadAck(body, out bool readRoom) == last && readRoom == hasRoom);
        buffer.Advance(AckBytes);
    }

    /// <summary>Writes a heartbeat or a heartbeat response.</summary>
    public static void WriteBeat(PeerBuffer buffer, in HeartbeatItem note)
    {
        WriteHeader(buffer, note.Tag, note.Header);
        Span<byte> body = buffer.GetSpan(BeatBytes);
        BinaryPrimitives.WriteInt64LittleEndian(body, note.SentAt);
        BinaryPrimitives.WriteInt64LittleEndian(body[8..], note.Commit.Value);
        Invariant.Check(ReadBeat(body) == (note.SentAt, note.Commit));
        buffer.Advance(BeatBytes);
    }

    /// <summary>Parses the header of the next part.</summary>
    /// <exception cref="InvalidDataException">The header is truncated.</exception>
    public static ShipmentTag ReadHeader(ReadOnlySpan<byte> part, out RaftHeader header)
    {
        if (part.Length < PartHeaderBytes)
            throw new InvalidDataException($"A shipment part of {part.Length} bytes is too short; the minimum is {PartHeaderBytes}.");
        header = new RaftHeader
        {
            Kind = RaftMessageKind.Shipment,
            Shard = new ShardId(BinaryPrimitives.ReadInt32LittleEndian(part[ShardAt..])),
            Sender = new ReplicaId(BinaryPrimitives.ReadUInt64LittleEndian(part[SenderAt..])),
            Target = new ReplicaId(BinaryPrimitives.ReadUInt64LittleEndian(part[TargetAt..])),
            Term = new Term(BinaryPrimitives.ReadInt64LittleEndian(part[TermAt..])),
        };
        return (ShipmentTag)part[0];
    }

    /// <exception cref="InvalidDataException">The body is truncated.</exception>
    public static LogIndex ReadAck(ReadOnlySpan<byte> body, out bool hasRoom)
    {
        if (body.Length < AckBytes)
            throw new InvalidDataException($"A shipment ends inside an acknowledgement: {body.Length} of {AckBytes} bytes.");
        hasRoom = body[8] == 0;
        return new LogIndex(BinaryPrimitives.ReadInt64LittleEndian(body));
    }

    /// <exception cref="InvalidDataException">The body is truncated.</exception>
    public static (long SentAt, LogIndex Commit) ReadBeat(ReadOnlySpan<byte> body) => body.Length >= BeatBytes
        ? (BinaryPrimitives.ReadInt64LittleEndian(body), new LogIndex(BinaryPrimitives.ReadInt64LittleEndian(body[8..])))
        : throw new InvalidDataException($"A shipment ends inside a heartbeat: {body.Length} of {BeatBytes} bytes.");

    private static void WriteHeader(PeerBuffer buffer, ShipmentTag tag, in RaftHeader header)
    {
        Span<byte> target = buffer.GetSpan(PartHeaderBytes);
        target[0] = (byte)tag;
        BinaryPrimitives.WriteInt32LittleEndian(target[ShardAt..], header.Shard.Value);
        BinaryPrimitives.WriteUInt64LittleEndian(target[SenderAt..], header.Sender.Value);
        BinaryPrimitives.WriteUInt64LittleEndian(target[TargetAt..], header.Target.Value);
        BinaryPrimitives.WriteInt64LittleEndian(target[TermAt..], header.Term.Value);
        Invariant.Check(ReadHeader(target, out RaftHeader read) == tag
            && (read.Shard, read.Sender, read.Target, read.Term) == (header.Shard, header.Sender, header.Target, header.Term));
        buffer.Advance(PartHeaderBytes);
    }
}

/// <summary>The kind of a shipment's part. The values are sent on the wire and must never be reused.</summary>
internal enum ShipmentTag : byte
{
    None = 0,
    Entries = 1,
    Ack = 2,
    Heartbeat = 3,
    HeartbeatAck = 4,
}

/// <summary>A queued heartbeat, or a queued response to one.</summary>
/// <param name="NodeId">The target node.</param>
/// <param name="Tag">Whether this is the heartbeat or the response.</param>
/// <param name="Header">The sending and receiving replicas.</param>
/// <param name="SentAt">When the heartbeat was sent, on the leader's stopwatch.</param>
/// <param name="Commit">In a heartbeat, the commit index capped at the follower's match index. In a response, the last entry that the
/// follower has received but not acknowledged, or 0.</param>
[StructLayout(LayoutKind.Auto)]
internal readonly record struct HeartbeatItem(string NodeId, ShipmentTag Tag, RaftHeader Header, long SentAt, LogIndex Commit = default);

/// <summary>A follower's queued acknowledgement of pipelined entries.</summary>
/// <param name="NodeId">The leader's node.</param>
/// <param name="Header">The sending and receiving replicas.</param>
/// <param name="Last">The follower's durable match index, or 0 if it rejected the entries.</param>
/// <param name="HasRoom">Whether the follower's disk has space (R34).</param>
[StructLayout(LayoutKind.Auto)]
internal readonly record struct AppendAck(string NodeId, RaftHeader Header, LogIndex Last, bool HasRoom);
