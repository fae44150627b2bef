using System.Buffers;
using System.Buffers.Binary;
using System.Runtime.InteropServices;
using System.Text;
using ShardForge.Consensus.Entries;
using ShardForge.Consensus.NodeLog;
using ShardForge.Network;

namespace ShardForge.Consensus.Messages;

/// <summary>The wire format of Raft requests and responses.</summary>
/// <remarks><code>
/// message  | version 1 | kind 1 | zero 2 | shard 4 | sender replica 8 | target replica 8 | term 8 | body |        little-endian
/// answer   | version 1 | kind 1 | code 1 | zero 1 | term 8 | body |
///
/// vote, pre-vote   | last index 8 | last term 8 |                                  answer | granted 1 |
/// append           | prev index 8 | prev term 8 | commit 8 | kept from 8 | count 4 | entry | entry | ...
///                                                                 answer | result 1 | last index 8 | no room 1 | run 8 | log end 8 |
///   entry          | term 8 | kind 1 | length 4 | payload |
///   kept from      all members have the entries up to this index, so every replica may compact them
///   no room        1 if the follower's disk is full or nearly full (R34), otherwise 0
///   run, log end   the run id of the follower's node and the durable end of its log, which covers what is acknowledged (R38)
/// leader transfer  | next leader 8 |                                               answer | |
/// snapshot begin   | transfer 8 | index 8 | index's term 8 | bytes 8 | name length 2 | engine name |
///                                                                                  answer | result 1 | form 1 |
/// snapshot chunk   | transfer 8 | file offset 8 | crc 4 | last of file 1 | name length 2 | name (UTF-8, '/') | bytes |
///                                                                                  answer | result 1 |
/// snapshot install | transfer 8 | index 8 | index's term 8 | bytes 8 | files 4 | crc 4 | configuration |   answer | result 1 |
/// snapshot progress  | |                                                           answer | index of the arriving snapshot, or 0 8 |
/// pin log          | the last index that may be dropped 8 |                        answer | |
///   term           0 in a chunk or install of a sender that no longer leads, and in the last two kinds; all since feature level 7
///   transfer       0 in a begin only asks whether a snapshot would be accepted; bytes is then the previous snapshot's size, or 0
///   engine, form   the leader's storage engine, and the SnapshotForm that the follower wants. Inquiries and the metadata group omit
///                  both
///   crc            CRC-32C of the chunk's bytes; in an install, of all bytes in the order in which they were sent
/// </code>
/// One-way messages that batch many groups use <see cref="RaftShipment"/>. The link's frame carries the checksum. An unknown version or
/// kind is refused (R42). The current version is 4. Version 2 added "no room", 3 added shipments, and 4 added the log end.
/// </remarks>
internal static class RaftMessage
{
    public const byte Version = 4;
    public const int HeaderBytes = 32, AnswerHeaderBytes = 12, AppendHeadBytes = 36, AppendAnswerBytes = 26, EntryHeadBytes = 13;
    private const int KindAt = 1, ShardAt = 4, SenderAt = 8, TargetAt = 16, TermAt = 24;

    /// <summary>Creates a message buffer and writes its header.</summary>
    /// <param name="header">The message header.</param>
    /// <param name="bodyBytes">The expected length of the body, used to size the buffer.</param>
    public static PeerBuffer Create(in RaftHeader header, int bodyBytes)
    {
        PeerBuffer buffer = new(HeaderBytes + bodyBytes);
        Span<byte> target = buffer.GetSpan(HeaderBytes)[..HeaderBytes];
        target.Clear();
        target[0] = Version;
        target[KindAt] = (byte)header.Kind;
        BinaryPrimitives.WriteInt32LittleEndian(target[ShardAt..], header.Shard.Value);
        BinaryPrimitives.WriteUInt64LittleEndian(target[SenderAt..], header.Sender.Value);
        BinaryPrimitives.WriteUInt64LittleEndian(target[TargetAt..], header.Target.Value);
        BinaryPrimitives.WriteInt64LittleEndian(target[TermAt..], header.Term.Value);
        buffer.Advance(HeaderBytes);
        return buffer;
    }

    /// <summary>Parses a message header. Returns false if the message is too short, or has an unknown version or kind.</summary>
    public static bool TryReadHeader(ReadOnlySpan<byte> message, out RaftHeader header)
    {
        header = default;
        if (message.Length < HeaderBytes || message[0] != Version
            || (RaftMessageKind)message[KindAt] is RaftMessageKind.None or RaftMessageKind.Shipment or > RaftMessageKind.PinLog)
            return false;
        header = new RaftHeader
        {
            Kind = (RaftMessageKind)message[KindAt],
            Shard = new ShardId(BinaryPrimitives.ReadInt32LittleEndian(message[ShardAt..])),
            Sender = new ReplicaId(BinaryPrimitives.ReadUInt64LittleEndian(message[SenderAt..])),
            Target = new ReplicaId(BinaryPrimitives.ReadUInt64LittleEndian(message[TargetAt..])),
            Term = new Term(BinaryPrimitives.ReadInt64LittleEndian(message[TermAt..])),
        };
        return true;
    }

    public static PeerBuffer Answer(RaftMessageKind kind, RaftAnswerCode code, Term term, int bodyBytes = 0)
    {
        PeerBuffer buffer = new(AnswerHeaderBytes + bodyBytes);
        Span<byte> target = buffer.GetSpan(AnswerHeaderBytes)[..AnswerHeaderBytes];
        target.Clear();
        target[0] = Version;
        target[1] = (byte)kind;
        target[2] = (byte)code;
        BinaryPrimitives.WriteInt64LittleEndian(target[4..], term.Value);
        buffer.Advance(AnswerHeaderBytes);
        return buffer;
    }

    /// <summary>Creates a response whose body is one byte.</summary>
    public static PeerBuffer Answer(RaftMessageKind kind, Term term, byte result)
    {
        PeerBuffer buffer = Answer(kind, RaftAnswerCode.Ok, term, 1);
        buffer.GetSpan(1)[0] = result;
        buffer.Advance(1);
        return buffer;
    }

    public static PeerBuffer AppendAnswer(Term term, RaftAppendResult result, LogIndex last, bool hasRoom, DurableLogEnd reach)
    {
        PeerBuffer buffer = Answer(RaftMessageKind.Append, RaftAnswerCode.Ok, term, AppendAnswerBytes);
        Span<byte> body = buffer.GetSpan(AppendAnswerBytes);
        body[0] = (byte)result;
        BinaryPrimitives.WriteInt64LittleEndian(body[1..], last.Value);
        body[9] = hasRoom ? (byte)0 : (byte)1;
        reach.Write(body[10..]);
        buffer.Advance(AppendAnswerBytes);
        return buffer;
    }

    /// <summary>Parses a response into its header and body.</summary>
    /// <exception cref="InvalidDataException">The response is too short, or has another version or kind.</exception>
    public static RaftAnswer ReadAnswer(ReadOnlyMemory<byte> answer, RaftMessageKind kind) =>
        TryReadAnswer(answer, kind, out RaftAnswer read)
        ? read
        : throw new InvalidDataException($"{answer.Length:N0} bytes are not a valid version {Version} response to a {kind} request.");

    public static bool TryReadAnswer(ReadOnlyMemory<byte> answer, RaftMessageKind kind, out RaftAnswer read)
    {
        ReadOnlySpan<byte> bytes = answer.Span;
        bool isAnswer = bytes.Length >= AnswerHeaderBytes && bytes[0] == Version && bytes[1] == (byte)kind;
        read = isAnswer
            ? new((RaftAnswerCode)bytes[2], new Term(BinaryPrimitives.ReadInt64LittleEndian(bytes[4..])), answer[AnswerHeaderBytes..])
            : default;
        return isAnswer;
    }

    public static void Write(PeerBuffer buffer, long number)
    {
        BinaryPrimitives.WriteInt64LittleEndian(buffer.GetSpan(8), number);
        buffer.Advance(8);
    }

    public static void Write(PeerBuffer buffer, uint number)
    {
        BinaryPrimitives.WriteUInt32LittleEndian(buffer.GetSpan(4), number);
        buffer.Advance(4);
    }

    /// <summary>Creates an AppendEntries request.</summary>
    public static PeerBuffer Append(in RaftHeader header, in RaftAppendHead head, ReadOnlySpan<ReplicaLogEntry> entries)
    {
        PeerBuffer buffer = Create(header, checked((int)AppendBytes(entries)));
        WriteAppend(buffer, head, entries);
        return buffer;
    }

    /// <summary>The length of an append's body.</summary>
    public static long AppendBytes(ReadOnlySpan<ReplicaLogEntry> entries)
    {
        long bytes = AppendHeadBytes;
        foreach (ReplicaLogEntry entry in entries)
            bytes += EntryHeadBytes + entry.Payload.Length;
        return bytes;
    }

    public static void WriteAppend(PeerBuffer buffer, in RaftAppendHead head, ReadOnlySpan<ReplicaLogEntry> entries)
    {
        Write(buffer, head.Previous.Value);
        Write(buffer, head.PreviousTerm.Value);
        Write(buffer, head.Commit.Value);
        Write(buffer, head.KeptFrom.Value);
        Write(buffer, (uint)entries.Length);
        foreach (ReplicaLogEntry entry in entries)
        {
            Span<byte> target = buffer.GetSpan(EntryHeadBytes + entry.Payload.Length);
            BinaryPrimitives.WriteInt64LittleEndian(target, entry.Term.Value);
            target[8] = (byte)entry.Kind;
            BinaryPrimitives.WriteInt32LittleEndian(target[9..], entry.Payload.Length);
            entry.Payload.Span.CopyTo(target[EntryHeadBytes..]);
            buffer.Advance(EntryHeadBytes + entry.Payload.Length);
        }
    }

    /// <summary>Parses the body of an append. The entries' payloads point into <paramref name="body"/>.</summary>
    /// <param name="body">Bytes that start with the body.</param>
    /// <param name="entries">An array that the caller must return to the shared pool, unless it is empty.</param>
    /// <param name="count">The number of entries.</param>
    /// <param name="bodyBytes">The length of the body.</param>
    /// <exception cref="InvalidDataException">The body is malformed, or an entry has an unknown kind.</exception>
    public static RaftAppendHead ReadAppend(ReadOnlyMemory<byte> body, out ReplicaLogEntry[] entries, out int count, out int bodyBytes)
    {
        ReadOnlySpan<byte> bytes = body.Span;
        if (bytes.Length < AppendHeadBytes)
            throw new InvalidDataException($"An append of {bytes.Length} bytes is too short; the minimum is {AppendHeadBytes}.");
        RaftAppendHead head = new()
        {
            Previous = new LogIndex(BinaryPrimitives.ReadInt64LittleEndian(bytes)),
            PreviousTerm = new Term(BinaryPrimitives.ReadInt64LittleEndian(bytes[8..])),
            Commit = new LogIndex(BinaryPrimitives.ReadInt64LittleEndian(bytes[16..])),
            KeptFrom = new LogIndex(BinaryPrimitives.ReadInt64LittleEndian(bytes[24..])),
        };
        uint stated = BinaryPrimitives.ReadUInt32LittleEndian(bytes[32..]);
        if (stated > (uint)(bytes.Length - AppendHeadBytes) / EntryHeadBytes)
            throw new InvalidDataException($"An append of {bytes.Length:N0} bytes cannot hold {stated:N0} entries.");
        count = (int)stated;
        entries = count == 0 ? [] : ArrayPool<ReplicaLogEntry>.Shared.Rent(count);
        int at = AppendHeadBytes;
        for (int i = 0; i < count; i++)
        {
            if (bytes.Length - at < EntryHeadBytes)
                throw new InvalidDataException($"An append ends inside entry {i} of {count}.");
            Term term = new(BinaryPrimitives.ReadInt64LittleEndian(bytes[at..]));
            byte kind = bytes[at + 8];
            int length = BinaryPrimitives.ReadInt32LittleEndian(bytes[(at + 9)..]);
            at += EntryHeadBytes;
            if (kind is 0 or > (byte)RaftEntryKind.Configuration)
                throw new InvalidDataException($"Entry {i} of an append is of kind {kind}, which this build does not know.");
            if (length < 0 || length > bytes.Length - at)
                throw new InvalidDataException($"Entry {i} of an append claims {length:N0} bytes; {bytes.Length - at:N0} are left.");
            entries[i] = new(term, (RaftEntryKind)kind, body.Slice(at, length));
            at += length;
        }

        bodyBytes = at;
        return head;
    }

    public static void WriteName(PeerBuffer buffer, string name)
    {
        int length = Encoding.UTF8.GetByteCount(name);
        Span<byte> target = buffer.GetSpan(2 + length);
        BinaryPrimitives.WriteUInt16LittleEndian(target, checked((ushort)length));
        Encoding.UTF8.GetBytes(name, target[2..]);
        buffer.Advance(2 + length);
    }
}

/// <summary>The kind of a Raft message. The values are sent on the wire and must never be reused.</summary>
internal enum RaftMessageKind : byte
{
    None = 0,
    Vote = 1,
    PreVote = 2,
    Append = 3,
    TransferLeadership = 4,
    SnapshotBegin = 5,
    SnapshotChunk = 6,
    SnapshotInstall = 7,

    /// <summary>A batch of one-way messages; see <see cref="RaftShipment"/>.</summary>
    Shipment = 8,
    SnapshotProgress = 9,
    PinLog = 10,
}

/// <summary>The status of a response. The values are sent on the wire and must never be reused.</summary>
internal enum RaftAnswerCode : byte
{
    /// <summary>The request was handled, and the body holds the result.</summary>
    Ok = 0,

    /// <summary>The target replica does not exist on this node, belongs to another shard, or is not open yet.</summary>
    UnknownReplica = 1,

    /// <summary>The request has an unknown version or kind, or a malformed body (R42).</summary>
    NotUnderstood = 2,

    /// <summary>The replica has stopped or cannot answer now.</summary>
    Stopped = 3,
}

/// <summary>The response to a vote or pre-vote request. The values are sent on the wire and must never be reused.</summary>
internal enum PreVoteAnswer : byte
{
    Refused = 0,
    Granted = 1,

    /// <summary>The request was refused by the current leader.</summary>
    RefusedByLeader = 2,
}

/// <summary>The result of an append. The values are sent on the wire and must never be reused.</summary>
internal enum RaftAppendResult : byte
{
    Rejected = 0,
    Replicated = 1,
    ReplicatedWithLeaderTerm = 2,
    UnsupportedVersion = 3,
}

/// <summary>The response to a step of a snapshot transfer. The values are sent on the wire and must never be reused.</summary>
internal enum SnapshotResult : byte
{
    /// <summary>The term is stale, the transfer is unknown, or the snapshot does not fit on the disk. The leader must start over.</summary>
    Rejected = 0,

    /// <summary>The step succeeded. After an install, the transfer is complete.</summary>
    Accepted = 1,

    /// <summary>The follower already has everything that the snapshot covers.</summary>
    NotNeeded = 2,

    /// <summary>The follower knows no leader now, so the install must be repeated. Only a message of term 0 gets this answer.</summary>
    Later = 3,
}

/// <summary>The form in which a follower wants a snapshot. The values are sent on the wire and must never be reused.</summary>
internal enum SnapshotForm : byte
{
    /// <summary>The leader did not name its engine.</summary>
    Unstated = 0,

    /// <summary>The follower has the leader's storage engine, and takes its files.</summary>
    Files = 1,

    /// <summary>The follower has another storage engine, and takes a stream of keys and values.</summary>
    Stream = 2,
}

/// <summary>The header of every Raft message.</summary>
[StructLayout(LayoutKind.Auto)]
internal readonly record struct RaftHeader
{
    public required RaftMessageKind Kind { get; init; }

    public required ShardId Shard { get; init; }

    public required ReplicaId Sender { get; init; }

    public required ReplicaId Target { get; init; }

    public required Term Term { get; init; }
}

/// <summary>The fields of an append that precede its entries.</summary>
[StructLayout(LayoutKind.Auto)]
internal readonly record struct RaftAppendHead
{
    public LogIndex Previous { get; init; }

    public Term PreviousTerm { get; init; }

    public LogIndex Commit { get; init; }

    public LogIndex KeptFrom { get; init; }
}

/// <summary>A parsed response.</summary>
[StructLayout(LayoutKind.Auto)]
internal readonly record struct RaftAnswer(RaftAnswerCode Code, Term Term, ReadOnlyMemory<byte> Body);
