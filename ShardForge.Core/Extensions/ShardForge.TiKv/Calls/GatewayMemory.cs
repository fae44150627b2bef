namespace ShardForge.TiKv.Calls;

/// <summary>The memory that all calls share (<see cref="ShardForgeTiKvOptions.MemoryBytesMax"/>). Thread-safe.</summary>
internal sealed class GatewayMemory(ShardForgeTiKvOptions options, TimeProvider? time = null)
{
    private static readonly TimeSpan s_reportedFor = TimeSpan.FromMinutes(1);

    private readonly TimeProvider _time = time ?? TimeProvider.System;
    private long _bytes;
    private long _refusedAt;

    public long BytesMax { get; } = options.MemoryBytes;

    public long Bytes => Volatile.Read(ref _bytes);

    /// <summary>Whether memory was refused in the last minute.</summary>
    public bool WasFull => Volatile.Read(ref _refusedAt) is not 0 and long at && _time.GetElapsedTime(at) < s_reportedFor;

    /// <summary>Takes memory, or gives it back if the number is negative, which always succeeds.</summary>
    public bool TryAdd(long bytes)
    {
        if (Interlocked.Add(ref _bytes, bytes) <= BytesMax || bytes <= 0)
            return true;
        Interlocked.Add(ref _bytes, -bytes);
        Volatile.Write(ref _refusedAt, _time.GetTimestamp());
        return false;
    }
}
