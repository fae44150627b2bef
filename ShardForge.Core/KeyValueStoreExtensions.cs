using System.Runtime.CompilerServices;
using System.Text;

namespace ShardForge;

/// <summary>Overloads that take keys and values as strings, which are stored as UTF-8, and shorter forms of other calls.</summary>
/// <remarks>
/// A string with an unpaired surrogate, such as one truncated inside an emoji, is rejected with an <see cref="ArgumentException"/> before
/// anything is read or written. Stored bytes that are not valid UTF-8 are decoded as U+FFFD, so read binary values as bytes.
/// </remarks>
// Overloads added after the first release have a lower priority, so that an ambiguous call (with null or default) still binds to the
// original overload.
public static class KeyValueStoreExtensions
{
    /// <summary>Reads a value as UTF-8 text, or returns null if the key is absent.</summary>
    public static ValueTask<string?> GetStringAsync(this IKeyValueStore store, string key, CancellationToken cancellationToken = default) =>
        store.GetStringAsync(key, options: null, cancellationToken);

    /// <summary>Reads a value as UTF-8 text, or returns null if the key is absent.</summary>
    [OverloadResolutionPriority(-1)]
    public static async ValueTask<string?> GetStringAsync(this IKeyValueStore store, string key, ReadOptions? options,
        CancellationToken cancellationToken = default)
    {
        ArgumentNullException.ThrowIfNull(store);
        byte[]? value = await store.GetAsync(Utf8Text.ToBytes(key), options, cancellationToken).ConfigureAwait(false);
        return value is null ? null : Encoding.UTF8.GetString(value);
    }

    /// <summary>Reads a value, or returns null if the key is absent.</summary>
    public static ValueTask<byte[]?> GetAsync(this IKeyValueStore store, string key, CancellationToken cancellationToken = default) =>
        store.GetAsync(key, options: null, cancellationToken);

    /// <summary>Reads a value, or returns null if the key is absent.</summary>
    [OverloadResolutionPriority(-1)]
    public static ValueTask<byte[]?> GetAsync(this IKeyValueStore store, string key, ReadOptions? options,
        CancellationToken cancellationToken = default)
    {
        ArgumentNullException.ThrowIfNull(store);
        return store.GetAsync(Utf8Text.ToBytes(key), options, cancellationToken);
    }

    /// <inheritdoc cref="IKeyValueStore.GetAsync"/>
    [OverloadResolutionPriority(-1)]
    public static ValueTask<byte[]?> GetAsync(this IKeyValueStore store, ReadOnlyMemory<byte> key, CancellationToken cancellationToken)
    {
        ArgumentNullException.ThrowIfNull(store);
        return store.GetAsync(key, null, cancellationToken);
    }

    /// <summary>Writes a key and its value as UTF-8.</summary>
    public static ValueTask PutAsync(this IKeyValueStore store, string key, string value, CancellationToken cancellationToken = default) =>
        store.PutAsync(key, value, options: null, cancellationToken);

    /// <summary>Writes a key and its value as UTF-8.</summary>
    [OverloadResolutionPriority(-1)]
    public static ValueTask PutAsync(this IKeyValueStore store, string key, string value, WriteOptions? options,
        CancellationToken cancellationToken = default)
    {
        ArgumentNullException.ThrowIfNull(store);
        return store.PutAsync(Utf8Text.ToBytes(key), Utf8Text.ToBytes(value), options, cancellationToken);
    }

    /// <summary>Writes a key.</summary>
    public static ValueTask PutAsync(this IKeyValueStore store, string key, ReadOnlyMemory<byte> value,
        CancellationToken cancellationToken = default) =>
        store.PutAsync(key, value, options: null, cancellationToken);

    /// <summary>Writes a key.</summary>
    [OverloadResolutionPriority(-1)]
    public static ValueTask PutAsync(this IKeyValueStore store, string key, ReadOnlyMemory<byte> value, WriteOptions? options,
        CancellationToken cancellationToken = default)
    {
        ArgumentNullException.ThrowIfNull(store);
        return store.PutAsync(Utf8Text.ToBytes(key), value, options, cancellationToken);
    }

    /// <inheritdoc cref="IKeyValueStore.PutAsync"/>
    [OverloadResolutionPriority(-1)]
    public static ValueTask PutAsync(this IKeyValueStore store, ReadOnlyMemory<byte> key, ReadOnlyMemory<byte> value,
        CancellationToken cancellationToken)
    {
        ArgumentNullException.ThrowIfNull(store);
        return store.PutAsync(key, value, null, cancellationToken);
    }

    /// <summary>Deletes a key. Deleting an absent key is not an error.</summary>
    public static ValueTask DeleteAsync(this IKeyValueStore store, string key, CancellationToken cancellationToken = default) =>
        store.DeleteAsync(key, options: null, cancellationToken);

    /// <summary>Deletes a key. Deleting an absent key is not an error.</summary>
    [OverloadResolutionPriority(-1)]
    public static ValueTask DeleteAsync(this IKeyValueStore store, string key, WriteOptions? options,
        CancellationToken cancellationToken = default)
    {
        ArgumentNullException.ThrowIfNull(store);
        return store.DeleteAsync(Utf8Text.ToBytes(key), options, cancellationToken);
    }

    /// <inheritdoc cref="IKeyValueStore.DeleteAsync"/>
    [OverloadResolutionPriority(-1)]
    public static ValueTask DeleteAsync(this IKeyValueStore store, ReadOnlyMemory<byte> key, CancellationToken cancellationToken)
    {
        ArgumentNullException.ThrowIfNull(store);
        return store.DeleteAsync(key, null, cancellationToken);
    }

    /// <summary>Scans the entries whose key starts with a prefix. See <see cref="IKeyValueStore.ScanAsync"/>.</summary>
    [OverloadResolutionPriority(-1)]
    public static IAsyncEnumerable<KeyValuePair<byte[], byte[]>> ScanAsync(this IKeyValueStore store, string prefix,
        ScanOptions? options = null, CancellationToken cancellationToken = default)
    {
        ArgumentNullException.ThrowIfNull(store);
        return store.ScanAsync(KeyRange.Prefix(Utf8Text.ToBytes(prefix)), options, cancellationToken);
    }

    /// <summary>Scans the entries whose key starts with a prefix, decoding keys and values as UTF-8.</summary>
    public static IAsyncEnumerable<KeyValuePair<string, string>> ScanStringsAsync(
        this IKeyValueStore store, string prefix = "", ScanOptions? options = null, CancellationToken cancellationToken = default) =>
        store.ScanStringsAsync(KeyRange.Prefix(Utf8Text.ToBytes(prefix)), options, cancellationToken);

    /// <summary>Scans the entries of a range, decoding keys and values as UTF-8.</summary>
    [OverloadResolutionPriority(-1)]
    public static async IAsyncEnumerable<KeyValuePair<string, string>> ScanStringsAsync(
        this IKeyValueStore store, KeyRange range, ScanOptions? options = null,
        [EnumeratorCancellation] CancellationToken cancellationToken = default)
    {
        ArgumentNullException.ThrowIfNull(store);
        await foreach (KeyValuePair<byte[], byte[]> entry in store.ScanAsync(range, options, cancellationToken).ConfigureAwait(false))
            yield return new(Encoding.UTF8.GetString(entry.Key), Encoding.UTF8.GetString(entry.Value));
    }

    /// <summary>
    /// Writes a value if the key holds the expected value (compare-and-swap). Null stands for an absent key. See
    /// <see cref="ShardForgeCluster.CompareAndSetAsync(ReadOnlyMemory{byte}, byte[], byte[], CancellationToken)"/>.
    /// </summary>
    public static ValueTask<bool> CompareAndSetAsync(this ShardForgeCluster cluster, string key, string? expected, string? value,
        CancellationToken cancellationToken = default) =>
        cluster.CompareAndSetAsync(key, expected is null ? null : Utf8Text.ToBytes(expected), value is null ? null
            : Utf8Text.ToBytes(value), cancellationToken);

    /// <summary>
    /// Writes a value if the key holds the expected value (compare-and-swap). Null stands for an absent key. See
    /// <see cref="ShardForgeCluster.CompareAndSetAsync(ReadOnlyMemory{byte}, byte[], byte[], CancellationToken)"/>.
    /// </summary>
    [OverloadResolutionPriority(-1)]
    public static ValueTask<bool> CompareAndSetAsync(this ShardForgeCluster cluster, string key, byte[]? expected, byte[]? value,
        CancellationToken cancellationToken = default)
    {
        ArgumentNullException.ThrowIfNull(cluster);
        return cluster.CompareAndSetAsync(Utf8Text.ToBytes(key), expected, value, cancellationToken);
    }

    /// <summary>Reads many keys from one consistent snapshot. See <see cref="ShardForgeCluster.GetManyAsync"/>.</summary>
    [OverloadResolutionPriority(-1)]
    public static ValueTask<byte[]?[]> GetManyAsync(this ShardForgeCluster cluster, IReadOnlyList<string> keys, ReadOptions? options = null,
        CancellationToken cancellationToken = default)
    {
        ArgumentNullException.ThrowIfNull(cluster);
        return cluster.GetManyAsync(ToKeys(keys), options, cancellationToken);
    }

    /// <summary>Atomically increments a counter; an absent key counts as 0. See <see cref="ShardForgeCluster.AddAsync"/>.</summary>
    [OverloadResolutionPriority(-1)]
    public static ValueTask<long> AddAsync(this ShardForgeCluster cluster, string key, long amount,
        CancellationToken cancellationToken = default)
    {
        ArgumentNullException.ThrowIfNull(cluster);
        return cluster.AddAsync(Utf8Text.ToBytes(key), amount, cancellationToken);
    }

    /// <summary>
    /// Atomically stores the smaller of the current number and the given one. See <see cref="ShardForgeCluster.MinAsync"/>.
    /// </summary>
    [OverloadResolutionPriority(-1)]
    public static ValueTask<long> MinAsync(this ShardForgeCluster cluster, string key, long number,
        CancellationToken cancellationToken = default)
    {
        ArgumentNullException.ThrowIfNull(cluster);
        return cluster.MinAsync(Utf8Text.ToBytes(key), number, cancellationToken);
    }

    /// <summary>
    /// Atomically stores the larger of the current number and the given one. See <see cref="ShardForgeCluster.MaxAsync"/>.
    /// </summary>
    [OverloadResolutionPriority(-1)]
    public static ValueTask<long> MaxAsync(this ShardForgeCluster cluster, string key, long number,
        CancellationToken cancellationToken = default)
    {
        ArgumentNullException.ThrowIfNull(cluster);
        return cluster.MaxAsync(Utf8Text.ToBytes(key), number, cancellationToken);
    }

    /// <summary>Atomically appends bytes to a value. See <see cref="ShardForgeCluster.AppendAsync"/>.</summary>
    [OverloadResolutionPriority(-1)]
    public static ValueTask<int> AppendAsync(this ShardForgeCluster cluster, string key, ReadOnlyMemory<byte> suffix,
        CancellationToken cancellationToken = default)
    {
        ArgumentNullException.ThrowIfNull(cluster);
        return cluster.AppendAsync(Utf8Text.ToBytes(key), suffix, cancellationToken);
    }

    /// <summary>Atomically appends UTF-8 text to a value. See <see cref="ShardForgeCluster.AppendAsync"/>.</summary>
    [OverloadResolutionPriority(-1)]
    public static ValueTask<int> AppendAsync(this ShardForgeCluster cluster, string key, string suffix,
        CancellationToken cancellationToken = default) =>
        cluster.AppendAsync(key, Utf8Text.ToBytes(suffix), cancellationToken);

    /// <summary>
    /// Deletes every key at or above <paramref name="startInclusive"/> and below <paramref name="endExclusive"/>. See
    /// <see cref="ShardForgeCluster.DeleteRangeAsync"/>.
    /// </summary>
    [OverloadResolutionPriority(-1)]
    public static ValueTask<long> DeleteRangeAsync(this ShardForgeCluster cluster, string startInclusive, string endExclusive,
        CancellationToken cancellationToken = default)
    {
        ArgumentNullException.ThrowIfNull(cluster);
        return cluster.DeleteRangeAsync(KeyRange.Between(Utf8Text.ToBytes(startInclusive), Utf8Text.ToBytes(endExclusive)),
            cancellationToken);
    }

    /// <summary>Watches the keys that start with a prefix. See <see cref="ShardForgeCluster.WatchAsync"/>.</summary>
    [OverloadResolutionPriority(-1)]
    public static IAsyncEnumerable<ChangeSet> WatchAsync(
        this ShardForgeCluster cluster, string prefix, FeedPosition from, WatchOptions? options = null,
            CancellationToken cancellationToken = default)
    {
        ArgumentNullException.ThrowIfNull(cluster);
        return cluster.WatchAsync(KeyRange.Prefix(Utf8Text.ToBytes(prefix)), from, options, cancellationToken);
    }

    /// <summary>
    /// Splits the shard that holds a key. See <see cref="ShardForgeCluster.SplitShardAsync(ReadOnlyMemory{byte}, CancellationToken)"/>.
    /// </summary>
    [OverloadResolutionPriority(-1)]
    public static Task<int> SplitShardAsync(this ShardForgeCluster cluster, string key, CancellationToken cancellationToken = default)
    {
        ArgumentNullException.ThrowIfNull(cluster);
        return cluster.SplitShardAsync(Utf8Text.ToBytes(key), cancellationToken);
    }

    /// <summary>
    /// Locks a key for an update and reads it. See
    /// <see cref="ShardForgeTransaction.GetForUpdateAsync(ReadOnlyMemory{byte}, CancellationToken)"/>.
    /// </summary>
    public static ValueTask<byte[]?> GetForUpdateAsync(this ShardForgeTransaction transaction, string key,
        CancellationToken cancellationToken = default)
    {
        ArgumentNullException.ThrowIfNull(transaction);
        return transaction.GetForUpdateAsync(Utf8Text.ToBytes(key), cancellationToken);
    }

    /// <summary>
    /// Locks several keys and reads them. See
    /// <see cref="ShardForgeTransaction.GetForUpdateAsync(IReadOnlyList{ReadOnlyMemory{byte}}, CancellationToken)"/>.
    /// </summary>
    [OverloadResolutionPriority(-1)]
    public static ValueTask<byte[]?[]> GetForUpdateAsync(this ShardForgeTransaction transaction, IReadOnlyList<string> keys,
        CancellationToken cancellationToken = default)
    {
        ArgumentNullException.ThrowIfNull(transaction);
        return transaction.GetForUpdateAsync(ToKeys(keys), cancellationToken);
    }

    /// <summary>
    /// Deletes every key at or above <paramref name="startInclusive"/> and below <paramref name="endExclusive"/>. See
    /// <see cref="ShardForgeTransaction.DeleteRangeAsync"/>.
    /// </summary>
    [OverloadResolutionPriority(-1)]
    public static ValueTask<long> DeleteRangeAsync(this ShardForgeTransaction transaction, string startInclusive, string endExclusive,
        CancellationToken cancellationToken = default)
    {
        ArgumentNullException.ThrowIfNull(transaction);
        return transaction.DeleteRangeAsync(KeyRange.Between(Utf8Text.ToBytes(startInclusive), Utf8Text.ToBytes(endExclusive)),
            cancellationToken);
    }

    /// <summary>Reads many keys. See <see cref="ShardForgeTransaction.GetManyAsync"/>.</summary>
    [OverloadResolutionPriority(-1)]
    public static ValueTask<byte[]?[]> GetManyAsync(this ShardForgeTransaction transaction, IReadOnlyList<string> keys,
        CancellationToken cancellationToken = default)
    {
        ArgumentNullException.ThrowIfNull(transaction);
        return transaction.GetManyAsync(ToKeys(keys), cancellationToken);
    }

    /// <summary>Adds a put to the batch.</summary>
    public static WriteBatch Put(this WriteBatch batch, string key, string value) => batch.Put(key, Utf8Text.ToBytes(value));

    /// <summary>Adds a put to the batch.</summary>
    [OverloadResolutionPriority(-1)]
    public static WriteBatch Put(this WriteBatch batch, string key, ReadOnlyMemory<byte> value)
    {
        ArgumentNullException.ThrowIfNull(batch);
        return batch.Put(Utf8Text.ToBytes(key), value);
    }

    /// <summary>Adds a put with an expiry (TTL) to the batch. See <see cref="WriteOptions.TimeToLive"/>.</summary>
    [OverloadResolutionPriority(-1)]
    public static WriteBatch Put(this WriteBatch batch, string key, string value, TimeSpan timeToLive) =>
        batch.Put(key, Utf8Text.ToBytes(value), timeToLive);

    /// <summary>Adds a put with an expiry (TTL) to the batch. See <see cref="WriteOptions.TimeToLive"/>.</summary>
    [OverloadResolutionPriority(-1)]
    public static WriteBatch Put(this WriteBatch batch, string key, ReadOnlyMemory<byte> value, TimeSpan timeToLive)
    {
        ArgumentNullException.ThrowIfNull(batch);
        return batch.Put(Utf8Text.ToBytes(key), value, timeToLive);
    }

    /// <summary>Adds a delete to the batch.</summary>
    public static WriteBatch Delete(this WriteBatch batch, string key)
    {
        ArgumentNullException.ThrowIfNull(batch);
        return batch.Delete(Utf8Text.ToBytes(key));
    }

    private static ReadOnlyMemory<byte>[] ToKeys(IReadOnlyList<string> keys)
    {
        ArgumentNullException.ThrowIfNull(keys);
        ReadOnlyMemory<byte>[] bytes = new ReadOnlyMemory<byte>[keys.Count];
        for (int i = 0; i < bytes.Length; i++)
            bytes[i] = Utf8Text.ToBytes(keys[i], nameof(keys));
        return bytes;
    }
}
