namespace ShardForge;

/// <summary>A key and its value, as a scan found them, with the time at which the value expires. The arrays belong to the
/// consumer.</summary>
/// <param name="Key">The key.</param>
/// <param name="Value">The value.</param>
public readonly record struct ScanEntry(byte[] Key, byte[] Value)
{
    /// <summary>When the value expires (<see cref="WriteOptions.TimeToLive"/>) by the cluster's clock, or null if it never does.</summary>
    public DateTimeOffset? ExpiresAt { get; init; }
}
