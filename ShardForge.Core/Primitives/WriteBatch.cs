namespace ShardForge;

/// <summary>Puts and deletes that are written atomically. If a key occurs twice, the last operation wins.</summary>
/// <remarks>Keys and values are copied when they are added. A batch can be written more than once. Not thread-safe.</remarks>
public sealed class WriteBatch
{
    private readonly List<(byte[] Key, byte[]? Value, long LifeMilliseconds)> _operations = [];

    /// <summary>The number of operations, counting repeated keys each time.</summary>
    public int Count => _operations.Count;

    internal IReadOnlyList<(byte[] Key, byte[]? Value, long LifeMilliseconds)> Operations => _operations;

    /// <summary>Adds a put to the batch.</summary>
    /// <returns>The batch.</returns>
    public WriteBatch Put(ReadOnlyMemory<byte> key, ReadOnlyMemory<byte> value)
    {
        _operations.Add((key.ToArray(), value.ToArray(), 0));
        return this;
    }

    /// <summary>Adds a put with an expiry (TTL) to the batch.</summary>
    /// <param name="key">The key.</param>
    /// <param name="value">The value.</param>
    /// <param name="timeToLive">See <see cref="WriteOptions.TimeToLive"/>.</param>
    /// <returns>The batch.</returns>
    /// <exception cref="ArgumentOutOfRangeException">The TTL is not above zero, or is above 36,500 days. Nothing was added.</exception>
    public WriteBatch Put(ReadOnlyMemory<byte> key, ReadOnlyMemory<byte> value, TimeSpan timeToLive)
    {
        _operations.Add((key.ToArray(), value.ToArray(), WriteOptions.ToTtlMilliseconds(timeToLive)));
        return this;
    }

    /// <summary>Adds a delete to the batch.</summary>
    /// <returns>The batch.</returns>
    public WriteBatch Delete(ReadOnlyMemory<byte> key)
    {
        _operations.Add((key.ToArray(), null, 0));
        return this;
    }

    /// <summary>Removes all operations, so that the batch can be reused.</summary>
    public void Clear() => _operations.Clear();
}
