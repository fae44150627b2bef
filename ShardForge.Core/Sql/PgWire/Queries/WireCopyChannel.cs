using System.Buffers;
using ShardForge.Sql.PgWire.Messages;
using ShardForge.Sql.Session.Copying;
using ShardForge.Sql.Syntax;

namespace ShardForge.Sql.PgWire.Queries;

/// <summary>The COPY subprotocol: exchanges CopyData messages with the client.</summary>
/// <remarks>
/// Writes are cancelled only by <paramref name="aborted"/>, when the connection ends, because that may leave half a message.
/// </remarks>
internal sealed class WireCopyChannel(MessageReader reader, MessageWriter writer, CancellationToken aborted) : ICopyChannel
{
    public ValueTask BeginInputAsync(bool isBinary, int columnCount)
    {
        WriteResponse('G', isBinary, columnCount);
        return writer.FlushAsync(aborted);
    }

    public async ValueTask<ReadOnlyMemory<byte>> ReadAsync(CancellationToken cancellationToken)
    {
        while (await reader.ReadAsync(MessageReader.BytesMax, cancellationToken).ConfigureAwait(false))
        {
            switch ((char)reader.Type)
            {
                case 'd' when !reader.Body.IsEmpty:
                    return reader.Body;
                case 'c':
                    return default;
                case 'f':
                    throw new SqlException(SqlState.Cancelled,
                        $"COPY from stdin failed: {new MessageBody(reader.Body, writer.Settings?.View.ClientEncoding).ReadText()}");
                case 'd' or 'H' or 'S':
                    // Drivers send Flush and Sync after every statement, before they know that it is a COPY.
                    break;
                default:
                    throw new SqlException(
                        SqlState.ProtocolViolation, $"unexpected message type 0x{reader.Type:X2} during COPY from stdin");
            }
        }

        throw new EndOfStreamException("The client disconnected during COPY.");
    }

    public void BeginOutput(bool isBinary, int columnCount) => WriteResponse('H', isBinary, columnCount);

    public ValueTask WriteAsync(ReadOnlySpan<byte> row, CancellationToken cancellationToken)
    {
        writer.Begin('d');
        writer.Write(row);
        writer.End();
        return writer.IsFull ? writer.FlushAsync(aborted) : default;
    }

    public ValueTask EndOutputAsync(CancellationToken cancellationToken)
    {
        writer.Write('c');
        return default;
    }

    private void WriteResponse(char type, bool isBinary, int columnCount)
    {
        byte format = (byte)(isBinary ? 1 : 0);
        writer.Begin(type);
        writer.WriteByte(format);
        writer.WriteInt16(columnCount);
        for (int i = 0; i < columnCount; i++)
            writer.WriteInt16(format);
        writer.End();
    }
}
