namespace ShardForge;

/// <summary>A store of keys and values, ordered by key as unsigned bytes. Both a cluster and a transaction implement it.</summary>
/// <remarks>
/// Keys and values are arbitrary bytes; the empty key and the empty value are allowed. Do not modify a buffer passed to a call until its
/// task completes; returned arrays belong to the caller.
/// <para>Errors that every call may throw: <see cref="LimitExceededException"/> (a key or value over its limit; nothing was written),
/// <see cref="ShardUnavailableException"/> (no leader reachable within the operation timeout; nothing was written; transient),
/// <see cref="OverloadedException"/> (a bounded queue is full; nothing was written; transient), <see cref="CorruptionException"/> (corrupt
/// data was found), <see cref="OperationCanceledException"/> (the caller's token), <see cref="ObjectDisposedException"/>.</para>
/// </remarks>
public interface IKeyValueStore
{
    /// <summary>Reads the value of a key, or returns null if the key is absent.</summary>
    /// <param name="key">At most <see cref="Limits.KeyBytesMax"/> bytes.</param>
    /// <param name="options">The read options, or null for the defaults.</param>
    /// <param name="cancellationToken">Cancels the wait.</param>
    ValueTask<byte[]?> GetAsync(ReadOnlyMemory<byte> key, ReadOptions? options = null, CancellationToken cancellationToken = default);

    /// <summary>Writes a value, overwriting any existing one (upsert).</summary>
    /// <param name="key">At most <see cref="Limits.KeyBytesMax"/> bytes.</param>
    /// <param name="value">At most <see cref="Limits.ValueBytesMax"/> bytes.</param>
    /// <param name="options">The write options, or null for the defaults.</param>
    /// <param name="cancellationToken">Cancels the call. A write that is already in flight may still happen.</param>
    /// <exception cref="OutcomeUnknownException">The write may or may not have happened.</exception>
    ValueTask PutAsync(ReadOnlyMemory<byte> key, ReadOnlyMemory<byte> value, WriteOptions? options = null,
        CancellationToken cancellationToken = default);

    /// <summary>Deletes a key. Deleting an absent key is not an error.</summary>
    /// <param name="key">At most <see cref="Limits.KeyBytesMax"/> bytes.</param>
    /// <param name="options">The write options, or null for the defaults.</param>
    /// <param name="cancellationToken">Cancels the call. A write that is already in flight may still happen.</param>
    /// <exception cref="OutcomeUnknownException">The delete may or may not have happened.</exception>
    ValueTask DeleteAsync(ReadOnlyMemory<byte> key, WriteOptions? options = null, CancellationToken cancellationToken = default);

    /// <summary>
    /// Scans a range in key order across all shards, from one consistent snapshot, taken at the first <c>MoveNextAsync</c>.
    /// </summary>
    /// <param name="range">The keys to scan. A bound may be one byte longer than the longest key.</param>
    /// <param name="options">The direction, limit and snapshot, or null for the defaults.</param>
    /// <param name="cancellationToken">Cancels the scan.</param>
    /// <remarks>A scan that cannot continue throws during enumeration; it never ends early as if it were complete.</remarks>
    IAsyncEnumerable<KeyValuePair<byte[], byte[]>> ScanAsync(KeyRange range, ScanOptions? options = null,
        CancellationToken cancellationToken = default);
}
