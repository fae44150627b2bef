namespace ShardForge.Storage;

/// <summary>The timestamps that a scan wants (<see cref="StorageScanOptions.Timestamps"/>).</summary>
/// <param name="Oldest">The first one.</param>
/// <param name="Newest">The last one.</param>
/// <param name="Except">Those between them that are not wanted, or null.</param>
internal sealed record TimestampWindow(ulong Oldest, ulong Newest, IReadOnlySet<ulong>? Except = null)
{
    public bool Contains(ulong timestamp) => Oldest <= timestamp && timestamp <= Newest && Except?.Contains(timestamp) != true;
}
