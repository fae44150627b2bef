namespace ShardForge.Hosting;

/// <summary>Options for how the host starts its node.</summary>
public sealed record ShardForgeHostingOptions
{
    /// <summary>
    /// Whether host startup waits, up to the host's startup timeout, until the node serves the cluster. Default true. If false,
    /// startup continues once local data is recovered, and each operation waits for its shard up to its own timeout. Use false in a web
    /// application, which opens its port last and must answer probes while the node waits for its peers.
    /// </summary>
    public bool WaitUntilReady { get; init; } = true;
}
