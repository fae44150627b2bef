using System.Buffers;
using System.Buffers.Binary;
using ShardForge.Network;

namespace ShardForge.Sql.PgWire.Relaying;

/// <summary>What a relaying node asks of a session's node. The numbers are sent on the wire and must never be reused.</summary>
internal enum RelayStep : byte
{
    /// <summary>Starts a session with the client's first bytes.</summary>
    Open = 1,

    /// <summary>More bytes of the client. If this is a request, it is answered when the session has taken them.</summary>
    Write = 2,

    /// <summary>Asks for the session's next bytes, and is answered when there are any.</summary>
    Read = 3,

    /// <summary>No more bytes follow. The session answers those that it has, and ends.</summary>
    EndInput = 4,

    Close = 5,
}

/// <summary>The first byte of an answer.</summary>
internal enum RelayAnswer : byte
{
    /// <summary>There is no such session, or some of its bytes were lost.</summary>
    Broken = 0,

    Done = 1,

    /// <summary>Nothing has happened within <see cref="RelayMessage.WaitMax"/>, so the sender has to ask again.</summary>
    Waiting = 2,

    /// <summary>The session has ended, and all its bytes have been read.</summary>
    Ended = 3,
}

/// <summary>A message of <see cref="PeerService.RelayedSessions"/> (R190).</summary>
/// <remarks><code>
/// message   | step 1 | session 8 | number of the client's bytes that were sent before 8 | bytes of the client |
/// answer    | RelayAnswer 1 | bytes of the session |
/// </code></remarks>
internal readonly record struct RelayMessage(RelayStep Step, long Session, long Position, ReadOnlyMemory<byte> Bytes)
{
    private const int HeaderBytes = 1 + sizeof(long) + sizeof(long);

    /// <summary>How long a request waits at the session's node.</summary>
    public static TimeSpan WaitMax => TimeSpan.FromSeconds(30);

    public static RelayMessage? Decode(ReadOnlyMemory<byte> payload) => payload.Length < HeaderBytes ? null : new(
        (RelayStep)payload.Span[0], BinaryPrimitives.ReadInt64LittleEndian(payload.Span[1..]),
        BinaryPrimitives.ReadInt64LittleEndian(payload.Span[(1 + sizeof(long))..]), payload[HeaderBytes..]);

    public PeerBuffer Encode()
    {
        PeerBuffer buffer = new(HeaderBytes + Bytes.Length);
        Span<byte> header = buffer.GetSpan(HeaderBytes);
        header[0] = (byte)Step;
        BinaryPrimitives.WriteInt64LittleEndian(header[1..], Session);
        BinaryPrimitives.WriteInt64LittleEndian(header[(1 + sizeof(long))..], Position);
        buffer.Advance(HeaderBytes);
        buffer.Write(Bytes.Span);
        return buffer;
    }
}
