using ShardForge.Sql.PgWire.Messages;
using ShardForge.Sql.Syntax;

namespace ShardForge.Sql.PgWire.Login;

/// <summary>
/// Handles the messages up to the StartupMessage: encryption negotiation, and CancelRequests, which use their own connections.
/// </summary>
internal static class ClientHandshake
{
    private const int StartupBytesMax = 10_000;
    private const int ProtocolMajor = 3;
    private const int CancelCode = (1234 << 16) | 5678;
    private const int TlsCode = (1234 << 16) | 5679;
    private const int KerberosCode = (1234 << 16) | 5680;

    // The first byte of a TLS ClientHello. No valid startup message is long enough to start with it.
    private const byte TlsRecord = 0x16;

    /// <returns>The startup message, or null if the connection should simply be closed.</returns>
    public static async Task<StartupRequest?> RunAsync(
        ClientChannel channel, ServerCertificates certificates, CancelRequests cancels, CancellationToken cancellationToken)
    {
        if (await channel.PeekAsync(cancellationToken).ConfigureAwait(false) == TlsRecord)
        {
            if (!certificates.HasAny)
                return null;
            await channel.EncryptAsync(certificates.GetCurrent(), isDirect: true, cancellationToken).ConfigureAwait(false);
        }

        bool hasAskedTls = false, hasAskedKerberos = false;
        while (await channel.Reader.ReadStartupAsync(StartupBytesMax, cancellationToken).ConfigureAwait(false))
        {
            int code = new MessageBody(channel.Reader.Body).ReadInt32();
            if (code == CancelCode)
            {
                await CancelAsync(channel, cancels, cancellationToken).ConfigureAwait(false);
                return null;
            }

            if (code == TlsCode && !hasAskedTls && channel.Certificate is null)
            {
                hasAskedTls = true;
                await AnswerTlsAsync(channel, certificates, cancellationToken).ConfigureAwait(false);
            }
            else if (code == KerberosCode && !hasAskedKerberos)
            {
                hasAskedKerberos = true;
                channel.Writer.WriteByte((byte)'N');
                await channel.Writer.FlushAsync(cancellationToken).ConfigureAwait(false);
            }
            else
            {
                return ReadRequest(channel, code);
            }
        }

        return null;
    }

    private static Task CancelAsync(ClientChannel channel, CancelRequests cancels, CancellationToken cancellationToken)
    {
        MessageBody body = new(channel.Reader.Body);
        body.ReadInt32();
        return cancels.CancelAsync(body.ReadInt32(), body.ReadInt32(), cancellationToken);
    }

    private static async Task AnswerTlsAsync(ClientChannel channel, ServerCertificates certificates, CancellationToken cancellationToken)
    {
        // Bytes after the SSLRequest were sent in plaintext, possibly by a man in the middle, and must not be treated as encrypted.
        if (channel.Reader.HasMore)
            throw new SqlException(SqlState.ProtocolViolation, "received unencrypted data after SSL request");
        channel.Writer.WriteByte((byte)(certificates.HasAny ? 'S' : 'N'));
        await channel.Writer.FlushAsync(cancellationToken).ConfigureAwait(false);
        if (certificates.HasAny)
            await channel.EncryptAsync(certificates.GetCurrent(), isDirect: false, cancellationToken).ConfigureAwait(false);
    }

    private static StartupRequest ReadRequest(ClientChannel channel, int version)
    {
        int major = version >> 16, minor = version & 0xFFFF;
        if (major != ProtocolMajor)
        {
            throw new SqlException(SqlState.FeatureNotSupported,
                $"unsupported frontend protocol {major}.{minor}: server supports {ProtocolMajor}.0 to {ProtocolMajor}.0");
        }

        StartupRequest request = StartupRequest.Read(channel.Reader.Body[sizeof(int)..]);
        if (minor == 0 && request.UnknownExtensions.Count == 0)
            return request;

        // Send NegotiateProtocolVersion. The client then continues with protocol 3.0, or disconnects.
        channel.Writer.Begin('v');
        channel.Writer.WriteInt32(ProtocolMajor << 16);
        channel.Writer.WriteInt32(request.UnknownExtensions.Count);
        foreach (string extension in request.UnknownExtensions)
            channel.Writer.WriteText(extension);
        channel.Writer.End();
        return request;
    }
}
