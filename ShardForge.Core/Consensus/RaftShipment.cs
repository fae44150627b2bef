using System.Buffers.Binary;
using System.Runtime.InteropServices;
using ShardForge.Consensus.NodeLog;
using ShardForge.Network;

namespace ShardForge.Consensus;

/// <summary>What one node has for the groups of another, in one message that nobody answers: entries and heartbeats of those it leads, and
/// what it took and heard of those it follows.</summary>
/// <remarks><code>
/// message | version 1 | kind 1 | zero 2 | run 8 | log end 8 | part | part | ...                                  little-endian
/// part    | tag 1 | shard 4 | sender replica 8 | target replica 8 | term 8 | body |
///   1 entries  an append's body, see <see cref="RaftMessage"/>
///   2 taken    | last index 8 | no room 1 |       the sender has everything up to there, durably; 0: it refused
///   3 beat     | sent at 8 | commit 8 |           the leader is there; a moment on its own clock; committed, of what the target is known to have
///   4 heard    | sent at 8 | taken 8 |            that of the beat: for a time from then on the sender helps nobody else to be elected; what it took and has not answered yet, or 0
///   run, log end   of the sending node, as in <see cref="RaftMessage"/>: what is taken or acknowledged in here is before that end
/// </code>
/// The version is that of <see cref="RaftMessage"/>. An unknown tag ends the reading of a message (R42).</remarks>
internal static class RaftShipment
{
    public const int HeaderBytes = 4 + LogReach.Bytes, PartHeaderBytes = 29, TakenBytes = 9, BeatBytes = 16;
    private const int KindAt = 1, ReachAt = 4, ShardAt = 1, SenderAt = 5, TargetAt = 13, TermAt = 21;

    public static bool Is(ReadOnlySpan<byte> message) =>
        message.Length >= HeaderBytes && message[0] == RaftMessage.Version && message[KindAt] == (byte)RaftMessageKind.Shipment;

    /// <summary>Begins a message.</summary>
    /// <param name="capacityBytes">Of its parts, for the first buffer.</param>
    /// <param name="reach">How far this node's log is durable: read after what the parts say was durable.</param>
    public static PeerBuffer Create(int capacityBytes, LogReach reach)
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

    public static LogReach ReadReach(ReadOnlySpan<byte> message) => LogReach.Read(message[ReachAt..]);

    /// <summary>Bytes of a part with entries.</summary>
    public static int BytesOf(ReadOnlySpan<ReplicaLogEntry> entries) => checked(PartHeaderBytes + (int)RaftMessage.AppendBytes(entries));

    public static void WriteEntries(PeerBuffer buffer, in RaftHeader header, in RaftAppendHead head, ReadOnlySpan<ReplicaLogEntry> entries)
    {
        WriteHeader(buffer, ShipmentTag.Entries, header);
        RaftMessage.WriteAppend(buffer, head, entries);
    }

    public static void WriteTaken(PeerBuffer buffer, in RaftHeader header, LogIndex last, bool hasRoom)
    {
        WriteHeader(buffer, ShipmentTag.Taken, header);
        Span<byte> body = buffer.GetSpan(TakenBytes);
        BinaryPrimitives.WriteInt64LittleEndian(body, last.Value);
        body[8] = hasRoom ? (byte)0 : (byte)1;
        Invariant.Check(ReadTaken(body, out bool readRoom) == last && readRoom == hasRoom);
        buffer.Advance(TakenBytes);
    }

    /// <summary>A beat, or that it was heard.</summary>
    public static void WriteBeat(PeerBuffer buffer, in BeatNote note)
    {
        WriteHeader(buffer, note.Tag, note.Header);
        Span<byte> body = buffer.GetSpan(BeatBytes);
        BinaryPrimitives.WriteInt64LittleEndian(body, note.SentAt);
        BinaryPrimitives.WriteInt64LittleEndian(body[8..], note.Commit.Value);
        Invariant.Check(ReadBeat(body) == (note.SentAt, note.Commit));
        buffer.Advance(BeatBytes);
    }

    /// <summary>The head of the next part; its body follows.</summary>
    /// <exception cref="InvalidDataException">There is none.</exception>
    public static ShipmentTag ReadHeader(ReadOnlySpan<byte> part, out RaftHeader header)
    {
        if (part.Length < PartHeaderBytes)
            throw new InvalidDataException($"A part of a shipment of {part.Length} bytes; the shortest has {PartHeaderBytes}.");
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

    /// <exception cref="InvalidDataException">It is none.</exception>
    public static LogIndex ReadTaken(ReadOnlySpan<byte> body, out bool hasRoom)
    {
        if (body.Length < TakenBytes)
            throw new InvalidDataException($"A shipment ends inside what was taken: {body.Length} of {TakenBytes} bytes.");
        hasRoom = body[8] == 0;
        return new LogIndex(BinaryPrimitives.ReadInt64LittleEndian(body));
    }

    /// <exception cref="InvalidDataException">It is none.</exception>
    public static (long SentAt, LogIndex Commit) ReadBeat(ReadOnlySpan<byte> body) => body.Length >= BeatBytes
        ? (BinaryPrimitives.ReadInt64LittleEndian(body), new LogIndex(BinaryPrimitives.ReadInt64LittleEndian(body[8..])))
        : throw new InvalidDataException($"A shipment ends inside a beat: {body.Length} of {BeatBytes} bytes.");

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

/// <summary>On the wire: never give a number a second meaning.</summary>
internal enum ShipmentTag : byte
{
    None = 0,
    Entries = 1,
    Taken = 2,
    Beat = 3,
    Heard = 4,
}

/// <summary>A heartbeat on its way, or the answer to one.</summary>
/// <param name="NodeId">Whom it is for.</param>
/// <param name="Tag">Which of the two.</param>
/// <param name="Header">From one replica to the other.</param>
/// <param name="SentAt">When the beat was sent, on its sender's stopwatch.</param>
/// <param name="Commit">Of a beat: what is committed, of what the follower is known to have. Of an answer: what it has taken from that
/// leader and not answered, since it is not durable; 0: nothing.</param>
[StructLayout(LayoutKind.Auto)]
internal readonly record struct BeatNote(string NodeId, ShipmentTag Tag, RaftHeader Header, long SentAt, LogIndex Commit = default);

/// <summary>What a follower has to say to a leader.</summary>
/// <param name="NodeId">The leader's node.</param>
/// <param name="Header">From the follower to the leader.</param>
/// <param name="Last">Up to where it has everything, durably; 0: it refused.</param>
/// <param name="HasRoom">Whether its disk has room (R34).</param>
[StructLayout(LayoutKind.Auto)]
internal readonly record struct TakenNote(string NodeId, RaftHeader Header, LogIndex Last, bool HasRoom);
