using System.Buffers.Binary;
using System.Runtime.CompilerServices;
using ShardForge.Replication.Protocol;
using ShardForge.Transactions;

namespace ShardForge.Sql.Session.Ambient;

/// <summary>
/// The calls of the key-value API for a caller whose writes cannot go straight to their shards. Each runs in the shared transaction or,
/// without one, in a transaction of its own that the leader's term fences.
/// </summary>
internal sealed class TransactionKeys(StoreClient client, SharedTransaction? shared, LeaderTerm? term) : IKeyValueStore
{
    private const int ChecksAtOnce = 64;

    private static readonly TransactionOptions s_fenced = new() { MaxAttempts = 100 };

    public ValueTask<byte[]?> GetAsync(
        ReadOnlyMemory<byte> key, ReadOptions? options = null, CancellationToken cancellationToken = default) => RunAsync(
        async transaction =>
        {
            byte[]? value = await transaction.GetAsync(key, options, cancellationToken).ConfigureAwait(false);
            NoteRead(transaction, [key]);
            return value;
        },
        cancellationToken);

    public ValueTask<byte[]?[]> GetManyAsync(IReadOnlyList<ReadOnlyMemory<byte>> keys, CancellationToken cancellationToken) => RunAsync(
        async transaction =>
        {
            byte[]?[] values = await transaction.GetManyAsync(keys, cancellationToken).ConfigureAwait(false);
            NoteRead(transaction, keys);
            return values;
        },
        cancellationToken);

    // The gate is free between two entries, so that the caller can write while it scans.
    public async IAsyncEnumerable<KeyValuePair<byte[], byte[]>> ScanAsync(
        KeyRange range, ScanOptions? options = null, [EnumeratorCancellation] CancellationToken cancellationToken = default)
    {
        IAsyncEnumerator<KeyValuePair<byte[], byte[]>> entries = await RunAsync(
            transaction =>
            {
                IAsyncEnumerable<KeyValuePair<byte[], byte[]>> scan = transaction.ScanAsync(range, options, cancellationToken);
                NoteRead(transaction, range);
                return ValueTask.FromResult(scan.GetAsyncEnumerator(cancellationToken));
            },
            cancellationToken).ConfigureAwait(false);
        await using (entries.ConfigureAwait(false))
        {
            while (await RunAsync(_ => entries.MoveNextAsync(), cancellationToken).ConfigureAwait(false))
                yield return entries.Current;
        }
    }

    public ValueTask PutAsync(ReadOnlyMemory<byte> key, ReadOnlyMemory<byte> value, WriteOptions? options = null,
        CancellationToken cancellationToken = default) =>
        WriteAsync([key], transaction => transaction.PutAsync(key, value, options, cancellationToken), cancellationToken);

    public ValueTask DeleteAsync(ReadOnlyMemory<byte> key, WriteOptions? options = null, CancellationToken cancellationToken = default) =>
        WriteAsync([key], transaction => transaction.DeleteAsync(key, options, cancellationToken), cancellationToken);

    public ValueTask<long> DeleteRangeAsync(KeyRange range, CancellationToken cancellationToken) => RunAsync(
        async transaction =>
        {
            long count = await transaction.DeleteRangeAsync(range, cancellationToken).ConfigureAwait(false);
            NoteRead(transaction, range);
            return count;
        },
        cancellationToken);

    public ValueTask WriteAsync(WriteBatch batch, CancellationToken cancellationToken) => WriteAsync(
        batch?.Operations.Select(static operation => (ReadOnlyMemory<byte>)operation.Key) ?? [],
        async transaction =>
        {
            ArgumentNullException.ThrowIfNull(batch);
            TransactionSavepoint before = transaction.SetSavepoint();
            try
            {
                foreach ((byte[] key, byte[]? value, long life) in batch.Operations)
                    await SetAsync(transaction, key, value, OptionsOf(life), cancellationToken).ConfigureAwait(false);
            }
            catch
            {
                transaction.RollbackTo(before);
                throw;
            }
        },
        cancellationToken);

    public ValueTask<bool> CompareAndSetAsync(
        ReadOnlyMemory<byte> key, byte[]? expected, byte[]? value, WriteOptions? options, CancellationToken cancellationToken) => RunAsync(
        async transaction =>
        {
            byte[]? present = await transaction.GetForUpdateAsync(key, cancellationToken).ConfigureAwait(false);
            if (present is null != expected is null || !present.AsSpan().SequenceEqual(expected))
                return false;
            await SetAsync(transaction, key, value, options, cancellationToken).ConfigureAwait(false);
            return true;
        },
        cancellationToken);

    public async ValueTask<long> ChangeNumberAsync(
        ReadOnlyMemory<byte> key, ValueChange change, long operand, CancellationToken cancellationToken)
    {
        byte[] bytes = new byte[sizeof(long)];
        BinaryPrimitives.WriteInt64LittleEndian(bytes, operand);
        return BinaryPrimitives.ReadInt64LittleEndian(await ChangeAsync(key, change, bytes, cancellationToken).ConfigureAwait(false));
    }

    public async ValueTask<int> AppendAsync(ReadOnlyMemory<byte> key, ReadOnlyMemory<byte> suffix, CancellationToken cancellationToken) =>
        (await ChangeAsync(key, ValueChange.Append, suffix, cancellationToken).ConfigureAwait(false)).Length;

    private ValueTask<byte[]> ChangeAsync(
        ReadOnlyMemory<byte> key, ValueChange change, ReadOnlyMemory<byte> operand, CancellationToken cancellationToken) => RunAsync(
        async transaction =>
        {
            byte[]? present = await transaction.GetForUpdateAsync(key, cancellationToken).ConfigureAwait(false);
            if (!ValueChanges.TryApply(change, present, operand.Span, int.MaxValue, out byte[] changed, out string? why))
                throw new ShardForgeException($"{change} on key {ByteOrder.Show(key.Span)} is not possible: {why} Nothing was written.");
            long life = present is null ? 0 : await FindLifeAsync(transaction.Inner, key, cancellationToken).ConfigureAwait(false);
            await transaction.PutAsync(key, changed, OptionsOf(life), cancellationToken).ConfigureAwait(false);
            return changed;
        },
        cancellationToken);

    // A write of a key meets its conflict at the commit, where no execution strategy sees it, and that of a row in its statement. So
    // inside a strategy, a write that can no longer commit fails at once. The snapshot of a transaction that has not read may still move.
    private ValueTask WriteAsync(
        IEnumerable<ReadOnlyMemory<byte>> keys, Func<ShardForgeTransaction, ValueTask> write, CancellationToken cancellationToken) =>
        RunAsync(
            async transaction =>
            {
                if (shared is not null && (shared.IsSerializable || transaction.Inner.HasRead) && NpgsqlRetries.AreRunning)
                {
                    foreach (ReadOnlyMemory<byte>[] some in keys.Chunk(ChecksAtOnce))
                        await Task.WhenAll(some.Select(key => CheckAsync(transaction.Inner, key, cancellationToken))).ConfigureAwait(false);
                }

                await write(transaction).ConfigureAwait(false);
            },
            cancellationToken);

    private async Task CheckAsync(ClientTransaction transaction, ReadOnlyMemory<byte> key, CancellationToken cancellationToken)
    {
        if ((await client.Context.Reads.AskAsync(key, readAt: null, cancellationToken).ConfigureAwait(false)).Written > transaction.Start)
        {
            throw new TransactionConflictException("The key has changed since the transaction's snapshot. Nothing was written.")
            {
                Key = key.ToArray(),
            };
        }
    }

    /// <summary>Returns the milliseconds that a locked value still has to live, or 0 if it does not expire.</summary>
    private async ValueTask<long> FindLifeAsync(
        ClientTransaction transaction, ReadOnlyMemory<byte> key, CancellationToken cancellationToken)
    {
        if (transaction.Writes.TryGet(key.Span, out byte[]? own))
            return transaction.Writes.LifeOf(own);
        KeyRange only = KeyRange.Between(key, (byte[])[.. key.Span, 0]);
        ScanEntry stored = await client.ScanEntriesAsync(only, new ScanOptions { AtTimestamp = transaction.Start }, cancellationToken)
            .FirstOrDefaultAsync(cancellationToken).ConfigureAwait(false);
        return stored.ExpiresAt is { } expiry
            ? Math.Max(1, expiry.ToUnixTimeMilliseconds() - client.Context.Timestamps.LastKnown.Milliseconds) : 0;
    }

    private static WriteOptions? OptionsOf(long life) => life == 0 ? null : new() { TimeToLive = TimeSpan.FromMilliseconds(life) };

    private static ValueTask SetAsync(ShardForgeTransaction transaction, ReadOnlyMemory<byte> key, byte[]? value, WriteOptions? options,
        CancellationToken cancellationToken) => value is null
        ? transaction.DeleteAsync(key, options, cancellationToken) : transaction.PutAsync(key, value, options, cancellationToken);

    private void NoteRead(ShardForgeTransaction transaction, IEnumerable<ReadOnlyMemory<byte>> keys)
    {
        foreach (ReadOnlyMemory<byte> key in shared is { IsSerializable: true } ? keys : [])
            transaction.Inner.KeepUnchanged(key.ToArray());
    }

    private void NoteRead(ShardForgeTransaction transaction, KeyRange range)
    {
        if (shared is { IsSerializable: true } && !range.IsEmpty)
            transaction.Inner.KeepUnchanged(range);
    }

    private async ValueTask RunAsync(Func<ShardForgeTransaction, ValueTask> call, CancellationToken cancellationToken) => await RunAsync(
        async transaction =>
        {
            await call(transaction).ConfigureAwait(false);
            return true;
        },
        cancellationToken).ConfigureAwait(false);

    private ValueTask<T> RunAsync<T>(Func<ShardForgeTransaction, ValueTask<T>> call, CancellationToken cancellationToken) =>
        shared?.UseAsync(call, cancellationToken)
        ?? new(client.RunInTransactionAsync(term!.Fence((transaction, _) => call(transaction).AsTask()), s_fenced, cancellationToken));
}
