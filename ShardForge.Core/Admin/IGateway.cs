namespace ShardForge.Admin;

/// <summary>
/// A server in the node's process that offers the cluster's data over another protocol, such as that of the package
/// <c>ShardForge.TiKv</c>. Register it with <c>ShardForgeCluster.RegisterGateway</c>.
/// </summary>
/// <remarks>The members are called for every status, on any thread. They must answer from memory, and must not throw.</remarks>
public interface IGateway
{
    /// <summary>The name of the protocol, which is the key in <see cref="NodeStatus.Gateways"/>.</summary>
    string Protocol { get; }

    /// <summary>The URL at which clients reach the gateway, or null if there is none.</summary>
    string? Address { get; }

    /// <summary>Returns what is wrong with the gateway now. The problems become part of the cluster's health.</summary>
    IEnumerable<HealthProblem> FindProblems();
}
