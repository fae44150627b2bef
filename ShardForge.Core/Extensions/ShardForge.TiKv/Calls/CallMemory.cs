namespace ShardForge.TiKv.Calls;

/// <summary>The memory of one call or stream: what is being received, is being executed, or waits to be sent. Thread-safe.</summary>
/// <remarks>
/// The first MiB is free, so small requests are served whatever other callers hold. The rest comes from the gateway's memory, of which one
/// call gets at most half.
/// </remarks>
internal sealed class CallMemory(GatewayMemory gateway) : IDisposable
{
    public const string FullMessage =
        "The TiKV gateway has no memory left for this request (ShardForgeTiKv:MemoryBytesMax). Nothing was written. Try again later.";

    private const long FreeBytes = 1024 * 1024;

    private readonly Lock _gate = new();
    private long _bytes;

    public long Bytes => Volatile.Read(ref _bytes);

    /// <summary>Takes memory, or gives it back if the number is negative, which always succeeds.</summary>
    public bool TryAdd(long bytes)
    {
        lock (_gate)
        {
            long before = Math.Max(0, _bytes - FreeBytes), after = Math.Max(0, _bytes + bytes - FreeBytes);
            if (after != before && (after > gateway.BytesMax / 2 || !gateway.TryAdd(after - before)))
                return false;
            _bytes += bytes;
            return true;
        }
    }

    /// <summary>Gives back whatever the call still holds. Nothing of the call may be running.</summary>
    public void Dispose() => TryAdd(-Bytes);
}
