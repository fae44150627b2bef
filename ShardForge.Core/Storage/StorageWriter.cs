using ShardForge.Common;

namespace ShardForge.Storage;

/// <summary>The engine side of a <see cref="StorageWriter"/>, which commits each group of writes.</summary>
internal interface IStorageCommitter
{
    /// <summary>Writes a group in order, fsyncs it if any of its writes requires that, and makes it visible.</summary>
    /// <param name="group">The writes. A rejected write gets a <see cref="StorageWrite.Refusal"/>; the others are still written.</param>
    /// <exception cref="ShardForgeException">If transient: nothing of the group was written, and later groups may succeed.</exception>
    /// <exception cref="Exception">Any other error: the outcome is unknown, and the writer accepts no more writes.</exception>
    void Commit(IReadOnlyList<StorageWrite> group);
}

/// <summary>One entry in the queue of a <see cref="StorageWriter"/>: a batch, or work to do between batches.</summary>
internal sealed class StorageWrite
{
    /// <summary>The encoded batch. Must not change until the entry has completed.</summary>
    public ReadOnlyMemory<byte> Encoded { get; init; }

    public int OperationCount { get; init; }

    public StorageDurability Durability { get; init; }

    /// <summary>For a transaction's commit, the start point for conflict detection; otherwise null.</summary>
    public TransactionStart? Start { get; init; }

    /// <summary>An action to run on the writer thread instead of writing a batch.</summary>
    public Action? Work { get; init; }

    /// <summary>The reason why this write was rejected although the rest of its group was written.</summary>
    public Exception? Refusal { get; set; }

    public TaskCompletionSource Done { get; } = new(TaskCreationOptions.RunContinuationsAsynchronously);
}

/// <summary>
/// An engine's single writer: a dedicated thread with a bounded queue, which writes all waiting batches together (group commit).
/// </summary>
/// <remarks>
/// Invariants: entries complete in queue order; a batch is visible before its caller resumes; after a failed write nothing more is written,
/// and every caller gets the cause. The queue is bounded in entries and bytes. A write that does not fit throws
/// <see cref="OverloadedException"/> instead of waiting, which also bounds the memory of waiting writes. Lock order: <c>_gate</c> is a
/// leaf; no work or continuation runs under it. The first entry starts the thread.
/// </remarks>
internal sealed class StorageWriter(string name, IStorageCommitter committer) : IAsyncDisposable
{
    internal const int EntriesMax = 65_536;
    internal const long QueueBytesMax = 256L * 1024 * 1024;
    private const long GroupBytesMax = 16L * 1024 * 1024;       // a group's waiters wait for the whole group

    private readonly object _gate = new();
    private readonly Queue<StorageWrite> _queue = new();
    private readonly TaskCompletionSource _ended = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private long _queueBytes;
    private Thread? _thread;
    private bool _closed;
    private Exception? _failure;

    /// <summary>The error that stopped the writer, or null.</summary>
    public Exception? Failure => Volatile.Read(ref _failure);

    /// <summary>Writes a batch. Cancelling stops the wait, not the write.</summary>
    public ValueTask WriteAsync(
        StorageBatch batch, StorageDurability durability, TransactionStart? start, CancellationToken cancellationToken)
    {
        if (cancellationToken.IsCancellationRequested)
            return ValueTask.FromCanceled(cancellationToken);
        return QueueAsync(new StorageWrite
        {
            // A caller that cancels may reuse its batch while the write is still queued, so a cancellable write needs a copy.
            Encoded = cancellationToken.CanBeCanceled ? batch.Encoded.ToArray() : batch.EncodedMemory,
            OperationCount = batch.Count,
            Durability = durability,
            Start = start,
        }, cancellationToken);
    }

    /// <summary>Runs an action on the writer thread after all queued entries, even if a write has failed.</summary>
    public ValueTask RunAsync(Action work, CancellationToken cancellationToken) =>
        cancellationToken.IsCancellationRequested
            ? ValueTask.FromCanceled(cancellationToken)
            : QueueAsync(new StorageWrite { Work = work }, cancellationToken);

    /// <summary>Rejects all further batches. Called on the writer thread.</summary>
    public void Fail(Exception cause) => Interlocked.CompareExchange(ref _failure, cause, null);

    /// <summary>Drains the queue, then ends the thread. Later calls throw <see cref="ObjectDisposedException"/>.</summary>
    public async ValueTask DisposeAsync()
    {
        lock (_gate)
        {
            _closed = true;
            if (_thread is null)
                _ended.TrySetResult();
            Monitor.PulseAll(_gate);
        }

        await _ended.Task.ConfigureAwait(false);
    }

    private ValueTask QueueAsync(StorageWrite write, CancellationToken cancellationToken)
    {
        if (write.Work is null && Failure is { } failure)
            return ValueTask.FromException(Ended(failure));
        lock (_gate)
        {
            ObjectDisposedException.ThrowIf(_closed, typeof(IStorageEngine));
            if (_queue.Count >= EntriesMax || (_queue.Count > 0 && _queueBytes + write.Encoded.Length > QueueBytesMax))
            {
                return ValueTask.FromException(new OverloadedException(
                    $"The write queue of {name} is full: {_queue.Count:N0} of {EntriesMax:N0} entries, {_queueBytes:N0} of "
                        + $"{QueueBytesMax:N0} bytes. Nothing was written.")
                { Reason = OverloadReason.StorageEngine });
            }

            // Start the thread before enqueuing, so that a failure to create it fails only this call.
            if (_thread is null)
            {
                Thread thread = LastResort.NewThread($"shardforge-storage {name}", Run);
                thread.UnsafeStart();
                _thread = thread;
            }

            _queue.Enqueue(write);
            _queueBytes += write.Encoded.Length;
            Monitor.Pulse(_gate);
        }

        return new(write.Done.Task.WaitAsync(cancellationToken));
    }

    private void Run()
    {
        List<StorageWrite> group = [];
        while (TryTake(group))
        {
            if (group[0].Work is { } work)
                RunWork(group[0], work);
            else
                Commit(group);
            group.Clear();
        }

        _ended.SetResult();
    }

    /// <returns>False if the writer is closed and the queue is empty.</returns>
    private bool TryTake(List<StorageWrite> group)
    {
        lock (_gate)
        {
            while (_queue.Count == 0)
            {
                if (_closed)
                    return false;
                Monitor.Wait(_gate);
            }

            FullHeap.Retry((group, _queue.Count), static given => given.group.EnsureCapacity(given.Count));
            long bytes = 0;
            while (_queue.TryPeek(out StorageWrite? next)
                && (group.Count == 0 || (next.Work is null && group[0].Work is null && bytes + next.Encoded.Length <= GroupBytesMax)))
            {
                group.Add(_queue.Dequeue());
                bytes += next.Encoded.Length;
            }

            _queueBytes -= bytes;
            return true;
        }
    }

    private static void RunWork(StorageWrite entry, Action work)
    {
        try
        {
            work();
        }
        catch (Exception error)
        {
            FullHeap.Fail(entry.Done, error);
            return;
        }

        entry.Done.SetResult();
    }

    private void Commit(List<StorageWrite> group)
    {
        Exception? failure = Failure is { } earlier ? Ended(earlier) : TryCommit(group);
        foreach (StorageWrite write in group)
        {
            if ((failure ?? write.Refusal) is { } error)
                FullHeap.Fail(write.Done, error);
            else
                write.Done.SetResult();
        }
    }

    private Exception? TryCommit(List<StorageWrite> group)
    {
        try
        {
            committer.Commit(group);
            return null;
        }
        catch (ShardForgeException error) when (error.IsTransient)
        {
            return error;
        }
        catch (Exception error)
        {
            Fail(error);
            return new OutcomeUnknownException(
                $"A write of {name} failed: {error.Message} It may or may not be there after the next open; {name} takes no more writes.",
                error);
        }
    }

    /// <summary>Creates the error with which writes are rejected after a failed write.</summary>
    public ShardForgeException Ended(Exception failure) =>
        new(
            $"{name} takes no more writes since one failed: {failure.Message} Nothing was written; what was written before can still be "
            + "read.", isTransient: false, failure);
}
