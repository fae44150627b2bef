using System.Diagnostics.CodeAnalysis;
using ShardForge.Common;
using ShardForge.Transactions;

namespace ShardForge;

/// <summary>
/// A key-value transaction. It reads a snapshot taken when it began, plus its own writes. Its writes become visible atomically at commit,
/// or never.
/// </summary>
/// <remarks>
/// <para>Concurrency control is optimistic: nothing is locked unless you ask for it
/// (<see cref="GetForUpdateAsync(ReadOnlyMemory{byte}, CancellationToken)"/>). If two transactions write the same key, the second to commit
/// fails with <see cref="TransactionConflictException"/>, and can be retried. <c>ShardForgeCluster.RunInTransactionAsync</c> does
/// that for you.</para>
/// <para>End it with <see cref="CommitAsync"/>, or dispose it to roll it back. After a commit, successful or not, every other call throws
/// <see cref="InvalidOperationException"/>; only <see cref="RollbackAsync"/> and <see cref="DisposeAsync"/> are allowed, and do
/// nothing.</para>
/// <para>A read-only transaction never conflicts. A transaction whose keys are all in one shard (see
/// <c>ShardForgeConfig.PartitionRule</c>) commits as fast as a single write. A cross-shard commit takes a little longer, because it
/// briefly locks the keys (two-phase commit).</para>
/// <para>Use it from one thread at a time; it may move between threads.</para>
/// </remarks>
public sealed class ShardForgeTransaction : IKeyValueStore, IAsyncDisposable
{
    private readonly ClientTransaction _transaction;
    private readonly TransactionContext _context;

    internal ShardForgeTransaction(ClientTransaction transaction, TransactionContext context)
    {
        _transaction = transaction;
        _context = context;
    }

    internal ClientTransaction Inner => _transaction;

    /// <summary>
    /// The timestamp of the transaction's snapshot, which contains everything committed at or before it and nothing committed later.
    /// </summary>
    public Timestamp SnapshotTimestamp => _transaction.Start;

    /// <summary>
    /// The commit timestamp, or null before the commit. A read at this timestamp or later sees the writes
    /// (<see cref="ReadOptions.AtTimestamp"/>). For a transaction that wrote nothing, this is its snapshot timestamp.
    /// </summary>
    public Timestamp? CommitTimestamp => _transaction.Committed;

    /// <inheritdoc/>
    /// <exception cref="ArgumentException">The options set a time, a timestamp or a staleness, but a transaction always reads its own
    /// snapshot. Nothing was read.</exception>
    public ValueTask<byte[]?> GetAsync(ReadOnlyMemory<byte> key, ReadOptions? options = null, CancellationToken cancellationToken = default)
    {
        if (options is not (null or { At: null, AtTimestamp: null, MaxStaleness: null }))
            ThrowReadsSnapshot(nameof(options));
        NamespaceKey.RefuseReserved(key.Span);
        return _transaction.GetAsync(key, cancellationToken);
    }

    /// <summary>
    /// Locks a key and reads its newest value, like <c>SELECT ... FOR UPDATE</c> in SQL. Until this transaction ends, nobody else can write
    /// the key or lock it. Others can still read it.
    /// </summary>
    /// <param name="key">At most <see cref="Limits.KeyBytesMax"/> bytes. The bytes are copied.</param>
    /// <param name="cancellationToken">Cancels the wait for the lock. The transaction continues without the lock.</param>
    /// <returns>The newest value, or what this transaction has written to the key; null if the key is absent.</returns>
    /// <exception cref="TransactionConflictException">Somebody has written the key since this transaction began, and the transaction has
    /// already read something else from its snapshot; or others held the lock for the whole of
    /// <c>ShardForgeConfig.OperationTimeout</c>. The key is not locked, and the transaction is still open. Transient: retry the
    /// transaction.</exception>
    /// <exception cref="DeadlockException">This transaction is the youngest in a deadlock and was chosen as its victim. Transient: roll it
    /// back, so that the others can proceed, and retry it.</exception>
    /// <exception cref="TransactionTimeoutException"><see cref="TransactionOptions.Timeout"/> passed.</exception>
    /// <exception cref="LimitExceededException">The transaction has <see cref="Limits.TransactionLocksMax"/> locks already.</exception>
    /// <exception cref="OverloadedException">The shard has <see cref="Limits.ShardLocksMax"/> locks already. Transient.</exception>
    /// <remarks>
    /// <para>Use this pessimistic lock for read-modify-write on a contended key: callers then wait for each other instead of failing at the
    /// commit. Lock first, then read other keys: then what you have locked cannot conflict.</para>
    /// <para>Other calls of this method, and writes outside transactions, wait for the key in order of arrival. A call that is retried, or
    /// already holds another lock, keeps the queue position of its first attempt. A transaction that writes the key without a lock does not
    /// wait, but fails at its commit with <see cref="TransactionConflictException"/>.</para>
    /// <para>A lock ends with the transaction, when its <see cref="TransactionOptions.Timeout"/> passes, or about two seconds after its
    /// node was lost. <see cref="RollbackTo"/> keeps it. Locks are not on disk: if the node that keeps one is lost, the commit checks
    /// whether somebody has written the key meanwhile, and fails as a conflict if so.</para>
    /// </remarks>
    public async ValueTask<byte[]?> GetForUpdateAsync(ReadOnlyMemory<byte> key, CancellationToken cancellationToken = default) =>
        (await GetForUpdateAsync([key], cancellationToken).ConfigureAwait(false))[0];

    /// <summary>
    /// Locks several keys and reads their newest values. Otherwise the same as
    /// <see cref="GetForUpdateAsync(ReadOnlyMemory{byte}, CancellationToken)"/>.
    /// </summary>
    /// <param name="keys">The keys to lock, which are copied.</param>
    /// <param name="cancellationToken">Cancels the wait. Keys that were locked by then stay locked.</param>
    /// <returns>The values in the order of the keys; null if a key is absent.</returns>
    /// <remarks>
    /// The keys are locked one after the other, in key order. So transactions that lock all their keys in one such call never deadlock.
    /// </remarks>
    public ValueTask<byte[]?[]> GetForUpdateAsync(IReadOnlyList<ReadOnlyMemory<byte>> keys, CancellationToken cancellationToken = default)
    {
        RefuseReserved(keys);
        return _transaction.GetForUpdateAsync(keys, cancellationToken);
    }

    /// <summary>Reads many keys from the transaction's snapshot, querying the shards in parallel.</summary>
    /// <param name="keys">Each at most <see cref="Limits.KeyBytesMax"/> bytes. The same key may come more than once. Leave them unchanged
    /// until the task ends.</param>
    /// <param name="cancellationToken">Cancels the call. The transaction continues.</param>
    /// <returns>The values in the order of the keys; null if a key is absent.</returns>
    /// <exception cref="InvalidOperationException">The transaction has ended.</exception>
    public ValueTask<byte[]?[]> GetManyAsync(IReadOnlyList<ReadOnlyMemory<byte>> keys, CancellationToken cancellationToken = default)
    {
        RefuseReserved(keys);
        return _transaction.GetManyAsync(keys, cancellationToken);
    }

    /// <summary>Writes a value. It is kept in memory, and sent to the shards at the commit.</summary>
    /// <remarks>In a large transaction, the call waits while other transactions hold most of the node's memory for them.</remarks>
    /// <param name="key">At most <see cref="Limits.KeyBytesMax"/> bytes. The bytes are copied.</param>
    /// <param name="value">At most <see cref="Limits.ValueBytesMax"/> bytes. The bytes are copied.</param>
    /// <param name="options">The write options, or null for the defaults.</param>
    /// <param name="cancellationToken">If it is already cancelled, nothing is written.</param>
    /// <exception cref="LimitExceededException">The key, the value, or all writes of the transaction together
    /// (<see cref="Limits.TransactionBytesMax"/>) are too large. The transaction continues without this write.</exception>
    public ValueTask PutAsync(
        ReadOnlyMemory<byte> key, ReadOnlyMemory<byte> value, WriteOptions? options = null,
        CancellationToken cancellationToken = default) =>
        Buffer(key, value, options, cancellationToken);

    /// <summary>Deletes a key. The delete is kept in memory, and sent to the shards at the commit.</summary>
    /// <param name="key">At most <see cref="Limits.KeyBytesMax"/> bytes. The bytes are copied.</param>
    /// <param name="options">The write options, or null for the defaults.</param>
    /// <param name="cancellationToken">If it is already cancelled, nothing is deleted.</param>
    /// <exception cref="LimitExceededException">The key, or all writes of the transaction together, are too large. The transaction
    /// continues without this delete.</exception>
    public ValueTask DeleteAsync(ReadOnlyMemory<byte> key, WriteOptions? options = null, CancellationToken cancellationToken = default) =>
        Buffer(key, null, options, cancellationToken);

    /// <summary>Deletes every key of a range that the transaction sees.</summary>
    /// <param name="range">The range of keys.</param>
    /// <param name="cancellationToken">Cancels the call, in which case nothing is deleted.</param>
    /// <returns>The number of keys deleted.</returns>
    /// <exception cref="LimitExceededException">The keys together are longer than <see cref="Limits.TransactionBytesMax"/>. Nothing is
    /// deleted, and the transaction continues. <c>ShardForgeCluster.DeleteRangeAsync</c> deletes any number of keys.</exception>
    /// <remarks>
    /// A key that another transaction inserts into the range before the commit (a phantom) is not deleted. In a serializable transaction it
    /// causes a conflict instead.
    /// </remarks>
    public async ValueTask<long> DeleteRangeAsync(KeyRange range, CancellationToken cancellationToken = default)
    {
        TransactionSavepoint before = SetSavepoint();
        long count = 0;
        try
        {
            await foreach (KeyValuePair<byte[], byte[]> entry in ScanAsync(range, options: null, cancellationToken).ConfigureAwait(false))
            {
                await _transaction.PutAsync(entry.Key, value: null, lifeMilliseconds: 0, cancellationToken).ConfigureAwait(false);
                count++;
            }

            return count;
        }
        catch (Exception error) when (
            error is LimitExceededException or OperationCanceledException or ShardForgeException { IsTransient: true })
        {
            RollbackTo(before);
            throw;
        }
    }

    /// <inheritdoc/>
    /// <remarks>Writes that this transaction makes after the first <c>MoveNextAsync</c> are not seen by the scan.</remarks>
    /// <exception cref="ArgumentException">The options set a time, a timestamp or a staleness, but a transaction always reads its own
    /// snapshot.</exception>
    public IAsyncEnumerable<KeyValuePair<byte[], byte[]>> ScanAsync(
        KeyRange range, ScanOptions? options = null, CancellationToken cancellationToken = default)
    {
        _context.CheckRange(range);
        ScanOptions checkedOptions = options ?? new ScanOptions();
        if (checkedOptions is not { At: null, AtTimestamp: null, MaxStaleness: null })
            ThrowReadsSnapshot(nameof(options));
        ArgumentOutOfRangeException.ThrowIfNegative(checkedOptions.Limit ?? 0, nameof(options));
        return _transaction.ScanAsync(range, checkedOptions, cancellationToken);
    }

    /// <summary>In a SQL transaction, saves what SQL keeps beside the writes, and returns the action that restores it.</summary>
    internal Func<Action>? SaveSql { get; init; }

    /// <summary>Creates a savepoint. <see cref="RollbackTo"/> undoes the writes made after it.</summary>
    /// <exception cref="InvalidOperationException">The transaction has ended.</exception>
    public TransactionSavepoint SetSavepoint() =>
        new(_transaction, _transaction.SetSavepoint()) { UndoSql = SaveSql?.Invoke() };

    /// <summary>
    /// Undoes every write that was made since the savepoint. The transaction continues, and the savepoint can be used again.
    /// </summary>
    /// <param name="savepoint">A savepoint of this transaction.</param>
    /// <exception cref="ArgumentException">The savepoint belongs to another transaction.</exception>
    /// <exception cref="InvalidOperationException">The transaction has ended, or was rolled back to an earlier savepoint, which removed
    /// this one.</exception>
    /// <remarks>Locks are kept. In a serializable transaction, reads made since the savepoint are still validated at commit.</remarks>
    public void RollbackTo(TransactionSavepoint savepoint)
    {
        ArgumentNullException.ThrowIfNull(savepoint);
        if (savepoint.Owner != _transaction)
            throw new ArgumentException("The savepoint belongs to another transaction.", nameof(savepoint));
        if (!_transaction.TryRollbackTo(savepoint.Inner))
            throw new InvalidOperationException("The savepoint was removed by a rollback to an earlier one.");
        savepoint.UndoSql?.Invoke();
    }

    /// <summary>Makes all writes of the transaction visible and durable in one atomic step, or none of them.</summary>
    /// <param name="cancellationToken">Cancels the transaction. If it is cancelled during the commit, the transaction may still
    /// commit.</param>
    /// <exception cref="TransactionConflictException">Since this transaction began, another has written a key that this one writes or, if
    /// it is serializable, has read. Nothing was written. Transient: retry the transaction.</exception>
    /// <exception cref="TransactionTimeoutException"><see cref="TransactionOptions.Timeout"/> passed before the commit. Nothing was
    /// written.</exception>
    /// <exception cref="OutcomeUnknownException">The connection or the leader was lost on the way: the commit may or may not have
    /// happened.</exception>
    public ValueTask CommitAsync(CancellationToken cancellationToken = default) =>
        _context.Instruments.Calls.Begin(DatabaseCall.Commit)
            .End(BeforeCommit is null ? _transaction.CommitAsync(cancellationToken) : CheckAndCommitAsync(cancellationToken));

    /// <summary>A check that may refuse the commit, or add keys for it to validate.</summary>
    internal Func<ClientTransaction, CancellationToken, ValueTask>? BeforeCommit { get; init; }

    private async ValueTask CheckAndCommitAsync(CancellationToken cancellationToken)
    {
        try
        {
            await BeforeCommit!(_transaction, cancellationToken).ConfigureAwait(false);
            await _transaction.CommitAsync(cancellationToken).ConfigureAwait(false);
        }
        finally
        {
            _transaction.Rollback();
        }
    }

    /// <summary>Rolls the transaction back. Does nothing if it has already ended.</summary>
    public ValueTask RollbackAsync(CancellationToken cancellationToken = default)
    {
        _transaction.Rollback();
        return default;
    }

    /// <summary>Rolls the transaction back, if it is still open.</summary>
    public ValueTask DisposeAsync()
    {
        _transaction.Rollback();
        return default;
    }

    [DoesNotReturn]
    private static void ThrowReadsSnapshot(string parameterName) => throw new ArgumentException(
        "A transaction reads its own snapshot: At, AtTimestamp and MaxStaleness cannot be given for a read inside it. "
        + "Set TransactionOptions.At to read an earlier moment.",
        parameterName);

    private static void RefuseReserved(IReadOnlyList<ReadOnlyMemory<byte>> keys)
    {
        ArgumentNullException.ThrowIfNull(keys);
        for (int i = 0; i < keys.Count; i++)
            NamespaceKey.RefuseReserved(keys[i].Span);
    }

    private ValueTask Buffer(ReadOnlyMemory<byte> key, ReadOnlyMemory<byte>? value, WriteOptions? options,
        CancellationToken cancellationToken)
    {
        EventLoop.CheckCallerIsOffLoop();
        if (cancellationToken.IsCancellationRequested)
            return ValueTask.FromCanceled(cancellationToken);
        NamespaceKey.RefuseReserved(key.Span);
        if (value is null)
            TransactionContext.CheckDelete(options);
        return _transaction.PutAsync(key, value, WriteOptions.ToTtlMilliseconds(options?.TimeToLive), cancellationToken);
    }
}

/// <summary>A savepoint in a transaction. <see cref="ShardForgeTransaction.RollbackTo"/> undoes the writes made after it.</summary>
public sealed class TransactionSavepoint
{
    internal TransactionSavepoint(ClientTransaction owner, TransactionWrites.Savepoint inner)
    {
        Owner = owner;
        Inner = inner;
    }

    internal ClientTransaction Owner { get; }

    internal TransactionWrites.Savepoint Inner { get; }

    internal Action? UndoSql { get; init; }
}
