using System.Diagnostics;
using System.Diagnostics.CodeAnalysis;
using ShardForge.Common;
using ShardForge.Storage.Lsm.Memtables;
using ShardForge.Storage.Lsm.Reads;

namespace ShardForge.Storage.Lsm;

/// <summary>
/// Serves an engine's writes. Under the write latch, a batch is appended to the log, applied to the memtable and made visible. The caller
/// then waits for the fsync outside the latch.
/// </summary>
/// <remarks>A stalled write waits outside the latch, and is woken after every flush, compaction and failure.</remarks>
internal sealed class WritePath(LsmEnvironment environment, LsmContents contents, MemtableFlusher flusher, LsmJobs jobs, LsmHealth health)
{
    /// <summary>Each thread reuses one batch for single-key writes, unless it has grown beyond this size.</summary>
    private const int ReusedBatchBytesMax = 64 * 1024;

    [ThreadStatic]
    private static StorageBatch? s_threadBatch;

    private readonly object _writeLatch = environment.WriteLatch;
    private readonly Lock _gate = environment.Gate;
    private readonly LsmOptions _options = environment.Options;
    private readonly WriteHistory _history = new();
    private readonly WriteThrottle _pace = new(environment.Options.LevelZeroSlowdownTables, environment.Options.LevelZeroStopTables);
    private Pause? _pause;                               // the throttling pause for the next writes; set under the write latch

    // Guarded by the write latch.
    private long _memtableBytesMax;
    private bool _isHeld;                                // an ingestion is blocking writers

    public ValueTask PutAsync(ReadOnlyMemory<byte> key, ReadOnlyMemory<byte> value, CancellationToken cancellationToken)
    {
        environment.ThrowIfDisposed();
        StorageBatch batch = TakeBatch();
        batch.Put(key.Span, value.Span);
        return WriteSingle(batch, cancellationToken);
    }

    public ValueTask DeleteAsync(ReadOnlyMemory<byte> key, CancellationToken cancellationToken)
    {
        environment.ThrowIfDisposed();
        StorageBatch batch = TakeBatch();
        batch.Delete(key.Span);
        return WriteSingle(batch, cancellationToken);
    }

    /// <summary>Writes a batch atomically.</summary>
    /// <param name="batch">The operations. Must not be modified until the task completes.</param>
    /// <param name="durability">Which failures the write survives once the task completes.</param>
    /// <param name="start">The transaction's start point for conflict detection, or null outside a transaction.</param>
    /// <param name="cancellationToken">Stops the wait, not the write.</param>
    public ValueTask Write(StorageBatch batch, StorageDurability durability, TransactionStart? start, CancellationToken cancellationToken)
    {
        if (cancellationToken.IsCancellationRequested)
            return ValueTask.FromCanceled(cancellationToken);
        if (batch.Count == 0)
            return ValueTask.CompletedTask;
        if (Volatile.Read(ref _pause) is not null || !TryWrite(batch, durability, start, out long place))
            return WriteAfterWaitAsync(batch, durability, start, cancellationToken);
        return contents.Log is null || durability == StorageDurability.Buffered
            ? ValueTask.CompletedTask
            : WaitFor(contents.Log.FlushedAsync(place), cancellationToken);
    }

    /// <summary>Registers a new transaction. The caller must end it with <see cref="EndTransaction"/>.</summary>
    public TransactionStart BeginTransaction()
    {
        lock (_writeLatch)
        {
            environment.ThrowIfDisposed();
            LsmSnapshot snapshot = environment.Snapshots.Add(() => contents.VisibleSequence);
            _history.Begin((long)snapshot.Sequence);
            return new TransactionStart(snapshot, (long)snapshot.Sequence);
        }
    }

    public void EndTransaction(TransactionStart start)
    {
        _history.End(start.Sequence);
        start.Snapshot.Dispose();
    }

    /// <summary>Makes all earlier writes durable, by an fsync of the log or, without a log, by a memtable flush.</summary>
    public ValueTask FlushAsync(CancellationToken cancellationToken)
    {
        if (contents.Log is null)
            return new(FlushMemtableAsync(cancellationToken));
        health.ThrowIfFailed();
        return WaitFor(contents.Log.FlushedAsync(), cancellationToken);
    }

    /// <summary>Flushes the memtable, and waits until all earlier writes are in committed SSTables.</summary>
    public async Task FlushMemtableAsync(CancellationToken cancellationToken)
    {
        while (true)
        {
            Task signal = health.RoomSignal();
            if (TryStartFlush(out Task flushed))
            {
                await flushed.WaitAsync(cancellationToken).ConfigureAwait(false);
                return;
            }

            health.EnsureProgress();
            await signal.WaitAsync(cancellationToken).ConfigureAwait(false);
        }
    }

    /// <summary>Blocks other writers until <see cref="ResumeWriters"/>.</summary>
    public async Task BlockWritersAsync(CancellationToken cancellationToken)
    {
        while (true)
        {
            Task signal = health.RoomSignal();
            lock (_writeLatch)
            {
                environment.ThrowIfDisposed();
                health.ThrowIfFailed();
                if (!_isHeld)
                {
                    _isHeld = true;
                    return;
                }
            }

            await signal.WaitAsync(cancellationToken).ConfigureAwait(false);
        }
    }

    public void ResumeWriters()
    {
        lock (_writeLatch)
            _isHeld = false;
        health.SignalRoom();
    }

    /// <summary>
    /// While writers are blocked, waits for older memtables to flush, starts a new memtable, and returns the previous one for the ingestion
    /// to flush. The log moves to a new file, because the old one may promise the ingestion's sequence number to the next batch.
    /// </summary>
    public async Task<Memtable> LeaveMemtableAsync(CancellationToken cancellationToken)
    {
        while (true)
        {
            Task signal = health.RoomSignal();
            if (TryLeaveMemtable(out Memtable? left))
                return left;
            health.EnsureProgress();
            await signal.WaitAsync(cancellationToken).ConfigureAwait(false);
        }
    }

    /// <summary>Records an ingestion as one write. Called under the write latch, before the ingestion becomes visible.</summary>
    /// <param name="range">A range delete that covers all ingested keys.</param>
    /// <param name="sequence">The ingestion's sequence number.</param>
    public void RecordIngestionLocked(StorageBatch range, ulong sequence)
    {
        contents.Log?.SkipSequence(sequence);
        _history.Record(range.Encoded, (long)sequence);
    }

    private static ValueTask WaitFor(Task task, CancellationToken cancellationToken) =>
        task.IsCompletedSuccessfully ? ValueTask.CompletedTask : new(task.WaitAsync(cancellationToken));

    /// <summary>Takes the thread's reusable batch out of its slot, so that a reentrant call cannot use it too.</summary>
    private static StorageBatch TakeBatch()
    {
        StorageBatch batch = s_threadBatch ?? new StorageBatch();
        s_threadBatch = null;
        batch.Clear();
        return batch;
    }

    private ValueTask WriteSingle(StorageBatch batch, CancellationToken cancellationToken)
    {
        if (cancellationToken.IsCancellationRequested)
            return ValueTask.FromCanceled(cancellationToken);
        if (Volatile.Read(ref _pause) is not null || !TryWrite(batch, StorageDurability.Flushed, start: null, out long place))
            return WriteAfterWaitAsync(batch, StorageDurability.Flushed, start: null, cancellationToken);

        // The write is done, so the batch can be reused.
        if (batch.Encoded.Length <= ReusedBatchBytesMax)
            s_threadBatch = batch;
        return contents.Log is null ? ValueTask.CompletedTask : WaitFor(contents.Log.FlushedAsync(place), cancellationToken);
    }

    private async ValueTask WriteAfterWaitAsync(
        StorageBatch batch, StorageDurability durability, TransactionStart? start, CancellationToken cancellationToken)
    {
        long from = Stopwatch.GetTimestamp();
        long place;
        try
        {
            if (Volatile.Read(ref _pause) is { } pause)
            {
                // Any finished job ends the pause early, so a stopped clock cannot block writers forever. Skip the pause if no job is
                // running, as on a full disk.
                if (jobs.IsAnyRunning)
                {
                    await pause.Signal.WaitAsync(pause.Time, environment.Context.TimeProvider, cancellationToken)
                        .ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
                }

                cancellationToken.ThrowIfCancellationRequested();
                Interlocked.CompareExchange(ref _pause, null, pause);
            }

            while (true)
            {
                Task signal = health.RoomSignal();
                if (TryWrite(batch, durability, start, out place))
                    break;
                health.EnsureProgress();
                await signal.WaitAsync(cancellationToken).ConfigureAwait(false);
            }
        }
        finally
        {
            environment.Counters.AddStall(Stopwatch.GetElapsedTime(from));
            environment.Context.Instruments.Stalled(from);
        }

        if (contents.Log is not null && durability == StorageDurability.Flushed)
            await WaitFor(contents.Log.FlushedAsync(place), cancellationToken).ConfigureAwait(false);
    }

    /// <summary>Writes a batch, or returns false if the write must stall.</summary>
    /// <param name="batch">The operations; at least one.</param>
    /// <param name="durability">The requested durability, which decides how the log appends.</param>
    /// <param name="start">The transaction's start point for conflict detection, or null outside a transaction.</param>
    /// <param name="place">The log position after the batch.</param>
    private bool TryWrite(StorageBatch batch, StorageDurability durability, TransactionStart? start, out long place)
    {
        place = 0;
        lock (_writeLatch)
        {
            environment.ThrowIfDisposed();
            health.ThrowIfFailed();
            if (!TryMakeRoomLocked())
                return false;
            ReadOnlySpan<byte> encoded = batch.Encoded;
            if (start is not null && _history.TryFindConflict(encoded, start.Sequence, out TransactionConflictException? conflict))
                throw conflict!;
            ulong sequence = contents.VisibleSequence + 1;
            if (contents.Log is not null)
                place = AppendToLogLocked(sequence, batch.Count, encoded, durability);
            int count = ApplyLocked(encoded, sequence);
            Invariant.Check(count == batch.Count);
            ulong last = sequence + (ulong)count - 1;
            environment.Counters.AddWrite(count, encoded.Length);

            // Publish the sequence number last, so that readers see the whole batch at once.
            Volatile.Write(ref contents.VisibleSequence, last);
            TimeSpan wait = _pace.After(
                encoded.Length, contents.LevelZeroBacklog, contents.CanRotate, contents.Active.UsedBytes, _memtableBytesMax);
            if (wait > TimeSpan.Zero)
                Volatile.Write(ref _pause, new Pause(health.RoomSignal(), wait));
            return true;
        }
    }

    private int ApplyLocked(ReadOnlySpan<byte> encoded, ulong sequence)
    {
        try
        {
            int count = contents.Active.Apply(encoded, sequence);
            _history.Record(encoded, (long)sequence + count - 1);
            return count;
        }
        catch (Exception error)
        {
            // Most likely out of memory. The log has the whole batch but the memtable may have only part, which the next write would make
            // visible.
            health.Fail(error);
            throw new OutcomeUnknownException(
                $"A write of {environment.Name} ended half-way: whether it survives is not known. The engine takes no more writes.", error);
        }
    }

    private long AppendToLogLocked(ulong sequence, int operationCount, ReadOnlySpan<byte> encoded, StorageDurability durability)
    {
        try
        {
            return contents.Log!.Append(sequence, operationCount, encoded, durability);
        }
        catch (Exception error) when (DiskErrors.IsDiskFull(error))
        {
            throw health.Refused(error);
        }
        catch (Exception error)
        {
            // The record may or may not be in the log, so the outcome is unknown.
            health.Fail(error);
            throw new OutcomeUnknownException(
                $"Writing the log of {environment.Name} failed: whether the write survives is not known. The engine takes no more writes.",
                error);
        }
    }

    /// <summary>
    /// Starts a new memtable if the active one is full. Returns false if the write must stall: too many memtables await a flush, level 0 is
    /// too large, or an ingestion is blocking writers.
    /// </summary>
    private bool TryMakeRoomLocked()
    {
        if (_isHeld || contents.LevelZeroBacklog >= _options.LevelZeroStopTables)
            return false;
        Memtable active = contents.Active;
        _memtableBytesMax = environment.Shared.MemtableBytes(_options, environment.Counters, active.UsedBytes);
        return active.UsedBytes < _memtableBytesMax || active.IsEmpty || TryRotateLocked(isFull: true) || MayOverflow(active);
    }

    // If no flush fits on a node's disk, a stall would keep the replica from ever applying the drop that frees it (R34). Its node log can
    // take only the reserve meanwhile, which bounds the overflow of all its engines together.
    private bool MayOverflow(Memtable active) =>
        active.UsedBytes < _memtableBytesMax + (4 * environment.Shared.DiskMarginBytes) && environment.Shared.NeedsSpace();

    private bool TryRotateLocked(bool isFull)
    {
        lock (_gate)
        {
            if (contents.ImmutableCountLocked >= _options.ImmutableMemtablesMax)
                return false;
        }

        Memtable next = contents.NewMemtable(RollLogLocked(isFull));
        _pace.StartMemtable();
        ReadState? old;
        lock (_gate)
        {
            old = contents.RotateLocked(next);
            flusher.ScheduleLocked();
        }

        old?.Release();
        return true;
    }

    /// <summary>Switches to a new log file for a new memtable.</summary>
    /// <returns>The file's number, or 0 if the engine has no log.</returns>
    private ulong RollLogLocked(bool isFull)
    {
        if (contents.Log is null)
            return 0;
        ulong number = contents.Versions.NewFileNumber();
        try
        {
            contents.Log.Roll(number, isFull);
            return number;
        }
        catch (IOException error) when (Faults.IsTransient(error))
        {
            throw health.Refused(error);
        }
        catch (Exception error) when (error is IOException or UnauthorizedAccessException)
        {
            // The log stays in its current file, and the next call tries again.
            throw new ShardForgeException(
                $"{environment.Name} could not begin a log file in {environment.Files.Directory}: {error.Message} Nothing was written.",
                isTransient: false, error);
        }
    }

    /// <summary>Starts flushing the active memtable. Returns false if too many memtables already await a flush.</summary>
    private bool TryStartFlush(out Task flushed)
    {
        flushed = Task.CompletedTask;
        lock (_writeLatch)
        {
            environment.ThrowIfDisposed();
            health.ThrowIfFailed();
            if (!contents.Active.IsEmpty && !TryRotateLocked(isFull: false))
                return false;
            flushed = flusher.WaitFor(contents.VisibleSequence);
            return true;
        }
    }

    private bool TryLeaveMemtable([NotNullWhen(true)] out Memtable? left)
    {
        left = null;
        lock (_writeLatch)
        {
            environment.ThrowIfDisposed();
            health.ThrowIfFailed();
            lock (_gate)
            {
                if (contents.ImmutableCountLocked > 0)
                    return false;
            }

            // The check stays true after the gate is released, because memtables become immutable only under the write latch.
            ulong number = 0;
            if (contents.Log is not null)
            {
                number = contents.Versions.NewFileNumber();
                contents.Log.Roll(number, isBusy: false);
            }

            left = contents.Active;
            Memtable next = contents.NewMemtable(number);
            ReadState? old;
            lock (_gate)
            {
                old = contents.RotateLocked(next);
                flusher.LeaveToIngestionLocked();
            }

            old?.Release();
            return true;
        }
    }

    /// <summary>A throttling pause, which ends after its time or when the signal reports more room.</summary>
    private sealed record Pause(Task Signal, TimeSpan Time);
}
