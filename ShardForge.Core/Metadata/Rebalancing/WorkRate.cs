namespace ShardForge.Metadata.Rebalancing;

/// <summary>The reads and writes per second of a shard or a node, over the last seconds and over the last minutes.</summary>
internal readonly record struct WorkRate(double Now, double Usual)
{
    /// <summary>The higher of the two rates, so that a shard does not count as idle between two bursts.</summary>
    public double Higher => Math.Max(Now, Usual);

    public WorkRate Plus(WorkRate other) => new(Now + other.Now, Usual + other.Usual);

    public WorkRate Times(double factor) => new(Now * factor, Usual * factor);
}
