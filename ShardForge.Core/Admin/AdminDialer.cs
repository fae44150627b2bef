using System.Net;
using System.Security.Cryptography;
using ShardForge.Network;

namespace ShardForge.Admin;

/// <summary>
/// Comes to a node by its peer port, as an administrator: TLS, the handshake of a peer with the purpose "admin", then
/// <see cref="AdminFrame"/>s.
/// </summary>
internal static class AdminDialer
{
    public static async Task<AdminStream> DialAsync(EndPoint node, PeerTlsOptions tls, CancellationToken cancellationToken)
    {
        PeerDialer dialer = new(new PeerNetworkOptions
        {
            Transport = new TcpTransport(),
            LocalHello = static () => new HandshakeHello { ClusterName = "", NodeId = "administrator" },
            Policy = new AnyNode(),
            Security = new TlsConnectionSecurity(tls, TimeProvider.System),
            Seed = RandomNumberGenerator.GetInt32(int.MaxValue),

            // Nodes dial each other again and again. A command dials once, with code that has not run yet.
            ConnectTimeout = TimeSpan.FromSeconds(10),
        }, CancellationToken.None);
        try
        {
            ShakenConnection opened =
                await dialer.DialAsync(node, expectedNodeId: "", HandshakePurpose.Admin, cancellationToken).ConfigureAwait(false);
            ITransportConnection connection = opened.Transport;
            return new AdminStream(connection.Input.AsStream(leaveOpen: true), connection.Output.AsStream(leaveOpen: true), connection);
        }
        catch (PeerRefusedException error)
        {
            throw new ShardForgeException($"{error.Message} Nothing was done.", isTransient: false, error);
        }
        catch (IOException error)
        {
            throw new ShardUnavailableException($"{EndPointText.Format(node)} cannot be reached: {error.Message} Nothing was done.", error);
        }
    }

    /// <summary>Whose certificate is trusted is a node of the cluster.</summary>
    private sealed class AnyNode : IHandshakePolicy
    {
        public HandshakeVerdict Check(HandshakeHello remote, LinkDirection direction) => HandshakeVerdict.Accept;
    }
}
