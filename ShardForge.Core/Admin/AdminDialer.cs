using System.Net;
using System.Security.Cryptography;
using ShardForge.Network;

namespace ShardForge.Admin;

/// <summary>
/// Connects to a node's peer port as an administrator: TLS, then the peer handshake with the purpose "admin", then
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

            // The timeout is longer than between nodes, which retry: a command dials only once, with code that is not JIT-compiled yet.
            ConnectTimeout = TimeSpan.FromSeconds(10),
        }, CancellationToken.None);
        try
        {
            EstablishedConnection opened =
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

    /// <summary>Accepts any peer, since a trusted certificate already proves that it is a node of the cluster.</summary>
    private sealed class AnyNode : IHandshakePolicy
    {
        public HandshakeVerdict Check(HandshakeHello remote, LinkDirection direction) => HandshakeVerdict.Accept;
    }
}
