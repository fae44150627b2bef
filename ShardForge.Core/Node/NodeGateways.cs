using System.Collections.Concurrent;
using System.Collections.Immutable;
using ShardForge.Admin;

namespace ShardForge.Node;

/// <summary>The gateways of this node, and the addresses that the other nodes last reported for theirs. Thread-safe.</summary>
/// <remarks>
/// Addresses travel in the health reports, so nothing is stored and no majority is needed. Those of a node that is not connected are kept,
/// because a gateway that is cut off must still be able to send its clients elsewhere.
/// </remarks>
internal sealed class NodeGateways
{
    private readonly ConcurrentDictionary<string, IReadOnlyDictionary<string, string>> _reported = new(StringComparer.Ordinal);
    private ImmutableList<IGateway> _own = [];

    public IDisposable Register(IGateway gateway)
    {
        ImmutableInterlocked.Update(ref _own, own => own.Add(gateway));
        return new Registration(this, gateway);
    }

    /// <summary>Returns the addresses of this node's gateways by protocol. Of several for one protocol, the newest counts.</summary>
    public Dictionary<string, string> GetOwnAddresses()
    {
        Dictionary<string, string> addresses = new(StringComparer.Ordinal);
        foreach (IGateway gateway in Volatile.Read(ref _own))
        {
            if (gateway.Address is { } address)
                addresses[gateway.Protocol] = address;
        }

        return addresses;
    }

    public IReadOnlyDictionary<string, string> GetAddressesOf(string nodeId) =>
        _reported.GetValueOrDefault(nodeId) ?? ImmutableDictionary<string, string>.Empty;

    public void Learn(string nodeId, Dictionary<string, string> addresses) => _reported[nodeId] = addresses.AsReadOnly();

    public IEnumerable<HealthProblem> FindProblems() => Volatile.Read(ref _own).SelectMany(static gateway => gateway.FindProblems());

    private sealed class Registration(NodeGateways gateways, IGateway gateway) : IDisposable
    {
        public void Dispose() => ImmutableInterlocked.Update(ref gateways._own, own => own.Remove(gateway));
    }
}
