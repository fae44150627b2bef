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

    private long _bytes;

    public long Bytes => Volatile.Read(ref _bytes);

    /// <summary>Takes memory, or gives it back if the number is negative, which always succeeds.</summary>
    public bool TryAdd(long bytes)
    {
        while (true)
        {
            // The gateway's memory is taken before the call's count rises, and given back after it has fallen.
            long held = Bytes, after = Math.Max(0, held + bytes - FreeBytes), shared = after - Math.Max(0, held - FreeBytes);
            if (shared > 0 && (after > gateway.BytesMax / 2 || !gateway.TryAdd(shared)))
                return false;
            bool isCounted = Interlocked.CompareExchange(ref _bytes, held + bytes, held) == held;
            if (isCounted ? shared < 0 : shared > 0)
                gateway.TryAdd(-Math.Abs(shared));
            if (isCounted)
                return true;
        }
    }

    /// <summary>Gives back whatever the call still holds. Nothing of the call may be running.</summary>
    public void Dispose() => TryAdd(-Bytes);
}
