using ShardForge.Metadata.Rebalancing;

namespace ShardForge.Admin;

/// <summary>What a node tells the other nodes about its health every second. It is sent as JSON, so fields may be added.</summary>
/// <param name="Version">The library version.</param>
/// <param name="CannotLead">Whether the node's disk is full or failing, so that it should lead no shard.</param>
/// <param name="Leads">The shards that the node leads.</param>
/// <param name="Problems">The problems that only this node can see.</param>
internal sealed record NodeHealthReport(string Version, bool CannotLead, IReadOnlyList<int> Leads, IReadOnlyList<HealthProblem> Problems)
{
    /// <summary>The URLs of the node's gateways by protocol.</summary>
    public Dictionary<string, string>? Gateways { get; init; }

    /// <summary>The nodes to which this one has no link, or a link on probation.</summary>
    public required IReadOnlyList<string> BadLinks { get; init; }

    /// <summary>Whether the node's process is still compiling its code.</summary>
    public bool IsCold { get; init; }

    /// <summary>The load of the node and of the shards that it leads.</summary>
    public required NodeWork Work { get; init; }

    /// <summary>What the metadata group's leader recommends for the load, or null.</summary>
    public IReadOnlyList<string>? Advice { get; init; }

    /// <summary>The timestamp from which the node's cluster owns its cold objects and backups (R268).</summary>
    public ulong? OwnedSince { get; init; }
}
