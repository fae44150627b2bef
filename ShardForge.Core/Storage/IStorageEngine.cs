using System.Buffers;

namespace ShardForge.Storage;

/// <summary>An ordered key-value store in one directory or in memory. Thread-safe. All engines pass the same conformance tests.</summary>
/// <remarks>
/// Keys are compared as unsigned bytes. A key has at most 64 KiB and a value at most 64 MiB; both may be empty. After a failed fsync the
/// engine rejects further writes and reports the cause. After disposal every call throws <see cref="ObjectDisposedException"/>.
/// </remarks>
/// <example>
/// <code>
/// await using IStorageEngine engine = await StorageEngines.Lsm().OpenAsync("data");
/// await engine.PutAsync("user/1"u8.ToArray(), "Ada"u8.ToArray());
/// byte[]? name = await engine.GetAsync("user/1"u8.ToArray());
/// </code>
/// </example>
public interface IStorageEngine : IAsyncDisposable
{
    /// <summary>Reads the value of a key from the current state or from a snapshot.</summary>
    /// <param name="key">The key.</param>
    /// <param name="value">Receives the value. Unchanged if the key is absent.</param>
    /// <param name="snapshot">A snapshot of this engine, or null to read the current state.</param>
    /// <returns>Whether the key is present.</returns>
    bool TryGet(ReadOnlySpan<byte> key, IBufferWriter<byte> value, IStorageSnapshot? snapshot = null);

    /// <summary>
    /// Reads one version of a key (an MVCC point lookup): the first entry at or after <paramref name="key"/> that differs from it only in
    /// the version suffix, the last <see cref="StorageEngineContext.VersionSuffixBytes"/> bytes.
    /// </summary>
    /// <remarks>Write the versions of each key from the oldest to the newest. Otherwise the lookup may find an older one.</remarks>
    /// <param name="key">The key followed by a version suffix. Versions sort newest first.</param>
    /// <param name="suffixBytes">Length of the version suffix, in bytes.</param>
    /// <param name="suffix">Receives the suffix of the entry found. Must have at least <paramref name="suffixBytes"/> bytes.</param>
    /// <param name="value">Receives the value. Unchanged if no entry is found.</param>
    /// <param name="snapshot">A snapshot of this engine, or null to read the current state.</param>
    /// <returns>Whether there is such an entry.</returns>
    bool TryGetVersion(
        ReadOnlySpan<byte> key, int suffixBytes, Span<byte> suffix, IBufferWriter<byte> value, IStorageSnapshot? snapshot = null)
    {
        ArgumentOutOfRangeException.ThrowIfGreaterThan(suffixBytes, key.Length);
        ReadOnlySpan<byte> prefix = key[..^suffixBytes];
        using IStorageIterator iterator = Scan(
            KeyRange.From(key.ToArray()), snapshot is null ? null : new StorageScanOptions { Snapshot = snapshot });
        if (!iterator.MoveNext() || iterator.Key.Length != key.Length || !iterator.Key.StartsWith(prefix))
            return false;
        iterator.Key[prefix.Length..].CopyTo(suffix);
        value.Write(iterator.Value);
        return true;
    }

    /// <summary>Returns the current value of a key, or null if the key is absent.</summary>
    ValueTask<byte[]?> GetAsync(ReadOnlyMemory<byte> key, CancellationToken cancellationToken = default);

    /// <summary>Reads several keys from one consistent snapshot (a multi-get).</summary>
    /// <param name="keys">The keys, in any order. Duplicates are allowed.</param>
    /// <param name="snapshot">A snapshot of this engine, or null to read the current state.</param>
    /// <param name="cancellationToken">Checked between keys.</param>
    /// <returns>The values in the order of the keys, with null for each absent key.</returns>
    ValueTask<byte[]?[]> GetManyAsync(
        IReadOnlyList<ReadOnlyMemory<byte>> keys, IStorageSnapshot? snapshot = null, CancellationToken cancellationToken = default)
    {
        ArgumentNullException.ThrowIfNull(keys);
        using IStorageSnapshot? own = snapshot is null ? CreateSnapshot() : null;
        byte[]?[] values = new byte[]?[keys.Count];
        ArrayBufferWriter<byte> value = new();
        for (int index = 0; index < values.Length; index++)
        {
            if (cancellationToken.IsCancellationRequested)
                return ValueTask.FromCanceled<byte[]?[]>(cancellationToken);
            value.ResetWrittenCount();
            if (TryGet(keys[index].Span, value, snapshot ?? own))
                values[index] = value.WrittenSpan.ToArray();
        }

        return new(values);
    }

    /// <summary>
    /// Writes one key with <see cref="StorageDurability.Flushed"/> durability. Cancellation stops the wait, not the write.
    /// </summary>
    ValueTask PutAsync(ReadOnlyMemory<byte> key, ReadOnlyMemory<byte> value, CancellationToken cancellationToken = default);

    /// <summary>
    /// Deletes one key with <see cref="StorageDurability.Flushed"/> durability. Cancellation stops the wait, not the write.
    /// </summary>
    ValueTask DeleteAsync(ReadOnlyMemory<byte> key, CancellationToken cancellationToken = default);

    /// <summary>Applies the operations of a batch in order and atomically, even across a crash.</summary>
    /// <param name="batch">The operations. Do not modify the batch until the task completes.</param>
    /// <param name="durability">Which failures the write survives once the task completes.</param>
    /// <param name="cancellationToken">Stops the wait, not the write.</param>
    ValueTask WriteAsync(
        StorageBatch batch, StorageDurability durability = StorageDurability.Flushed, CancellationToken cancellationToken = default);

    /// <summary>
    /// Creates an iterator over a key range. The iterator reads the state at its creation, or the snapshot in the options, and pins that
    /// data until it is disposed.
    /// </summary>
    IStorageIterator Scan(KeyRange range, StorageScanOptions? options = null);

    /// <summary>
    /// Takes a snapshot of the current state. The engine keeps the data that the snapshot sees until the snapshot is disposed.
    /// </summary>
    IStorageSnapshot CreateSnapshot();

    /// <summary>Starts a transaction with snapshot isolation inside this engine.</summary>
    ValueTask<IStorageTransaction> BeginTransactionAsync(CancellationToken cancellationToken = default);

    /// <summary>Makes all earlier writes durable: once the task completes, they survive a power failure.</summary>
    ValueTask FlushAsync(CancellationToken cancellationToken = default);

    /// <summary>Compacts a key range (by default all keys), which reclaims the space of deleted and overwritten entries.</summary>
    ValueTask CompactAsync(KeyRange range = default, CancellationToken cancellationToken = default);

    /// <summary>
    /// Writes a checkpoint: a consistent copy that can be opened as a separate engine. The copy is durable when the task completes.
    /// </summary>
    /// <param name="directory">A missing or empty directory on the engine's file system, preferably on the same volume.</param>
    /// <param name="cancellationToken">Cancels the checkpoint and removes the partial copy.</param>
    ValueTask CheckpointAsync(string directory, CancellationToken cancellationToken = default);

    /// <summary>
    /// Reads the engine's stored data and verifies its checksums (a scrub), while reads and writes go on. The call blocks its thread.
    /// </summary>
    /// <remarks>The default implementation scans all entries. An engine overrides it to cover files or parts that no scan reads.</remarks>
    /// <param name="progress">Receives the number of bytes after each step. It may block to slow the scrub, or throw to end it.</param>
    /// <param name="cancellationToken">Cancels the scrub.</param>
    /// <exception cref="CorruptionException">Stored data is corrupt.</exception>
    void Scrub(Action<long> progress, CancellationToken cancellationToken = default)
    {
        const int StepBytes = 256 * 1024;
        ArgumentNullException.ThrowIfNull(progress);
        for (byte[]? from = []; from is not null;)
        {
            // Each step has its own iterator, so that a slow scrub keeps no old data alive.
            cancellationToken.ThrowIfCancellationRequested();
            long bytes = 0;
            using (IStorageIterator iterator = Scan(KeyRange.From(from), new StorageScanOptions { BypassesCache = true }))
            {
                for (from = null; from is null && iterator.MoveNext();)
                {
                    if (bytes >= StepBytes)
                        from = iterator.Key.ToArray();
                    else
                        bytes += iterator.Key.Length + iterator.Value.Length;
                }
            }

            progress(bytes);
        }
    }

    /// <summary>Returns the engine's current counters and sizes.</summary>
    StorageStatistics GetStatistics();
}

/// <summary>Specifies which failures a write survives once its task has completed.</summary>
public enum StorageDurability
{
    /// <summary>
    /// The write survives a process crash but not a power failure (no fsync). If the engine's write-ahead log is off, a crash keeps
    /// everything up to the last flush and a consistent prefix of later writes.
    /// </summary>
    Buffered,

    /// <summary>The write is fsynced and survives a power failure.</summary>
    Flushed,
}

/// <summary>Options for a range scan of a storage engine.</summary>
public sealed record StorageScanOptions
{
    /// <summary>
    /// The snapshot to read, which must belong to the same engine. The default, null, reads the state at the iterator's creation.
    /// </summary>
    public IStorageSnapshot? Snapshot { get; init; }

    /// <summary>
    /// Keeps the blocks read by this scan out of the block cache, so that a one-time full scan does not evict hot blocks.
    /// </summary>
    internal bool BypassesCache { get; init; }

    /// <summary>
    /// The only timestamps that a forward scan wants, or null for all. An engine may then skip entries with other timestamps, or return
    /// them although they were deleted. So the scan serves only to find keys.
    /// </summary>
    internal TimestampWindow? Timestamps { get; init; }
}

/// <summary>A cursor over a key range. The cursor starts before the first entry and does not see later writes. Not thread-safe.</summary>
/// <remarks>Once a move has returned false, further moves also return false until a <c>Seek…</c> method repositions the iterator.</remarks>
/// <example>
/// <code>
/// using IStorageIterator iterator = engine.Scan(KeyRange.From("user/"u8.ToArray()));
/// while (iterator.MoveNext())
///     Console.WriteLine(Convert.ToHexString(iterator.Key));
/// </code>
/// </example>
public interface IStorageIterator : IDisposable
{
    /// <summary>Moves to the next entry, or on a new iterator to the first. Returns false if there is none.</summary>
    bool MoveNext();

    /// <summary>Moves to the previous entry. Returns false if there is none.</summary>
    bool MovePrevious();

    /// <summary>Moves to the first entry of the range. Returns false if the range has no entries.</summary>
    bool SeekFirst();

    /// <summary>Moves to the last entry of the range. Returns false if the range has no entries.</summary>
    bool SeekLast();

    /// <summary>Moves to the first entry of the range at or after a key. Returns false if there is none.</summary>
    bool Seek(ReadOnlySpan<byte> key);

    /// <summary>Moves to the last entry of the range at or before a key. Returns false if there is none.</summary>
    bool SeekForPrevious(ReadOnlySpan<byte> key);

    /// <summary>The current entry's key, valid until the next move.</summary>
    /// <exception cref="InvalidOperationException">The iterator is not positioned on an entry.</exception>
    ReadOnlySpan<byte> Key { get; }

    /// <summary>The current entry's value, valid until the next move.</summary>
    /// <exception cref="InvalidOperationException">The iterator is not positioned on an entry.</exception>
    ReadOnlySpan<byte> Value { get; }
}

/// <summary>
/// A read-only view of an engine at one point in time. Dispose the snapshot so that the engine can reclaim the old data it pins.
/// </summary>
public interface IStorageSnapshot : IDisposable;

/// <summary>
/// A transaction with snapshot isolation inside one engine. Not thread-safe. Disposing an open transaction rolls it back.
/// </summary>
/// <remarks>
/// The first committer wins: the commit throws <see cref="TransactionConflictException"/> if a key that this transaction writes was written
/// by someone else after the transaction began.
/// </remarks>
public interface IStorageTransaction : IAsyncDisposable
{
    /// <summary>Reads a key from the transaction's own writes or its snapshot. Returns null if the key is absent.</summary>
    ValueTask<byte[]?> GetAsync(ReadOnlyMemory<byte> key, CancellationToken cancellationToken = default);

    /// <summary>Buffers a write until the commit.</summary>
    ValueTask PutAsync(ReadOnlyMemory<byte> key, ReadOnlyMemory<byte> value, CancellationToken cancellationToken = default);

    /// <summary>Buffers a delete until the commit. For conflict detection a delete counts as a write, even if the key is absent.</summary>
    ValueTask DeleteAsync(ReadOnlyMemory<byte> key, CancellationToken cancellationToken = default);

    /// <summary>Scans a range of the snapshot, merged with the writes that the transaction made before this call.</summary>
    IStorageIterator Scan(KeyRange range);

    /// <summary>
    /// Commits all buffered writes atomically with <see cref="StorageDurability.Flushed"/> durability, and ends the transaction.
    /// </summary>
    /// <exception cref="TransactionConflictException">A key was written concurrently. Nothing was written; retry in a new
    /// transaction.</exception>
    ValueTask CommitAsync(CancellationToken cancellationToken = default);

    /// <summary>Ends the transaction and discards its writes.</summary>
    ValueTask RollbackAsync(CancellationToken cancellationToken = default);
}

/// <summary>Opens engines of one kind with one set of options. Immutable; safe for concurrent use.</summary>
public interface IStorageEngineFactory
{
    /// <summary>
    /// The short name of the engine kind, such as <c>lsm</c>. The name is stored in the data directory and checked at every open.
    /// </summary>
    string Name => GetType().FullName ?? GetType().Name;

    /// <summary>
    /// True if the engine does all file I/O through <see cref="StorageEngineContext.FileSystem"/>. False (the default) if it opens files
    /// itself and needs a real directory.
    /// </summary>
    bool UsesFileSystem => false;

    /// <summary>Opens a standalone engine, with its own write-ahead log and memory budgets. The caller disposes the engine.</summary>
    /// <param name="directory">The data directory, which is created if missing, or null for an engine in memory.</param>
    /// <param name="cancellationToken">Cancels the open. No file stays open or locked.</param>
    ValueTask<IStorageEngine> OpenAsync(string? directory, CancellationToken cancellationToken = default);

    /// <summary>Opens an engine inside a node.</summary>
    /// <param name="context">The directory, resources and services that the node provides. The default implementation uses only the
    /// directory.</param>
    /// <param name="cancellationToken">Cancels the open. No file stays open or locked.</param>
    ValueTask<IStorageEngine> OpenAsync(StorageEngineContext context, CancellationToken cancellationToken = default)
    {
        ArgumentNullException.ThrowIfNull(context);
        return OpenAsync(context.Directory, cancellationToken);
    }
}
