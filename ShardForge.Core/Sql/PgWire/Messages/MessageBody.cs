using System.Buffers.Binary;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Formats;

namespace ShardForge.Sql.PgWire.Messages;

/// <summary>Reads the fields of a protocol message in order.</summary>
/// <exception cref="SqlException">08P01: the message is shorter or longer than its fields.</exception>
internal ref struct MessageBody(ReadOnlyMemory<byte> body, ClientEncoding? encoding = null)
{
    private ReadOnlySpan<byte> _rest = body.Span;

    /// <summary>The number of unread bytes.</summary>
    public readonly int Length => _rest.Length;

    public byte ReadByte() => Take(1)[0];

    public int ReadInt16() => BinaryPrimitives.ReadUInt16BigEndian(Take(sizeof(short)));

    public int ReadInt32() => BinaryPrimitives.ReadInt32BigEndian(Take(sizeof(int)));

    /// <summary>Reads a null-terminated string.</summary>
    public string ReadText()
    {
        int length = _rest.IndexOf((byte)0);
        if (length < 0)
            throw new SqlException(SqlState.ProtocolViolation, "invalid string in message");
        ReadOnlySpan<byte> text = Take(length + 1)[..length];
        return text.IsEmpty ? "" : encoding?.Read(text) ?? TextFormat.ReadText(text);
    }

    public ReadOnlySpan<byte> Take(int count)
    {
        if ((uint)count > (uint)_rest.Length)
            throw new SqlException(SqlState.ProtocolViolation, "insufficient data left in message");
        ReadOnlySpan<byte> taken = _rest[..count];
        _rest = _rest[count..];
        return taken;
    }

    public readonly void CheckEnd()
    {
        if (!_rest.IsEmpty)
            throw new SqlException(SqlState.ProtocolViolation, "invalid message format");
    }
}
