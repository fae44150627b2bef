using System.Net;
using ShardForge.Network;

namespace ShardForge.Node.Monitoring;

/// <summary>The status's recommendations about a node's listeners, and about a rotation that was left half done.</summary>
internal static class SecurityAdvice
{
    public static IEnumerable<string> For(ShardForgeConfig config)
    {
        string node = config.NodeId;
        if (config.Postgres is { RequireTls: false, EndPoint: { } clients } && !IPAddress.IsLoopback(clients.Address))
        {
            yield return $"Set Postgres:RequireTls on node {node}: its PostgreSQL port {clients} is open beyond loopback, and accepts "
                + "clients without TLS.";
        }

        if (SecretStrength.IsPlaceholder(config.Encryption?.Passphrase))
        {
            yield return $"Change Encryption:Passphrase on node {node}: it {SecretStrength.PlaceholderFault}. Set a new one, put the old "
                + "one into EarlierPassphrases for one start, and then run `shardforge purge`.";
        }

        if (config is { PeerTls: not null, AllowPeersWithoutTls: true })
            yield return $"Remove AllowPeersWithoutTls from node {node} once all nodes have PeerTls. It accepts the secret alone.";
        if (config is { ClusterSecret: not null, AllowPeersWithoutSecret: true })
            yield return $"Remove AllowPeersWithoutSecret from node {node} once all nodes have the secret.";
        if (config.AdditionalClusterSecrets.Count > 0)
            yield return $"Remove AdditionalClusterSecrets from node {node} once all nodes have the new secret. It accepts the old one.";
    }
}
