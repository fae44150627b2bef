using ShardForge.Common;
using ShardForge.Replication.Protocol;
using ShardForge.Replication.Staging;
using ShardForge.Routing;
using ShardForge.Transactions.Commits;
using ShardForge.Transactions.History;
using ShardForge.Transactions.Locks;
using ShardForge.Transactions.Reads;
using ShardForge.Transactions.Staging;

namespace ShardForge.Transactions;

/// <summary>The client-side state of a transaction: its snapshot timestamp, its buffered writes and its read set.</summary>
/// <remarks>
/// <para>Transactions are optimistic: the shards learn of one only when it commits (<see cref="ShardCommit"/>), unless it asks for locks
/// (<see cref="TransactionLocks"/>). See also <see cref="TransactionWrites"/>, <see cref="TransactionReads"/> and
/// <see cref="TransactionScan"/>.</para>
/// <para>The snapshot can move forward. Suppose the transaction begins at 10 and locks key a, whose newest version is at 12. Nothing else
/// has been read, so the snapshot moves to 12 and that write is no conflict. Had the transaction read key b at 10 first, the snapshot would
/// stay and the version at 12 would be a conflict. The commit validates each locked key from the timestamp at which it was locked.</para>
/// <para>A transaction accepts user keys and <see cref="NamespaceKey"/> keys, and commits them together. Code that passes on a user's keys
/// must reject reserved ones first.</para>
/// <para>Not thread-safe.</para>
/// </remarks>
internal sealed class ClientTransaction
{
    /// <summary>The distance between the slots of the copies of a <see cref="ShardFence"/>.</summary>
    public const int FenceSlots = 256;

    private readonly TransactionContext _context;
    private readonly TimeSpan _timeoutMax;
    private readonly OperationId _id;
    private readonly long _begun;
    private readonly TransactionWrites _writes;
    private readonly TransactionReads _reads;
    private readonly OpenSnapshots.Registration _snapshot;
    private readonly TransactionLocks _locks;
    private volatile TransactionOptions _options;
    private Timestamp _start, _known, _age;
    private State _state;
    private TransactionRowLocks? _rows;
    private WriteStaging? _staging;
    private TransactionMemory _memory;
    private volatile bool _isWaitingForMemory;
    private int _isCommitting;
    private Task? _settling;
    private ShardWatch? _watch;

    /// <param name="context">The node's transaction context.</param>
    /// <param name="options">The options, already validated.</param>
    /// <param name="start">The snapshot timestamp.</param>
    /// <param name="age">The timestamp of the call's first attempt, which retries keep (R20).</param>
    /// <param name="begun">When the call began, by the node's monotonic clock.</param>
    /// <param name="snapshot">Keeps the snapshot's versions from being collected. Disposed when the transaction ends.</param>
    public ClientTransaction(TransactionContext context, TransactionOptions options, Timestamp start, Timestamp age, long begun,
        OpenSnapshots.Registration snapshot)
    {
        _snapshot = snapshot;
        if (options.Timeout > TransactionOptions.TimeoutMax)
            snapshot.Extension = options.Timeout - TransactionOptions.TimeoutMax;
        _context = context;
        _options = options;
        _timeoutMax = options.Timeout;
        _writes = new TransactionWrites(context.Limits);
        _reads = new TransactionReads(options.Isolation == IsolationLevel.Serializable);
        _id = context.NextId();
        First = _start = _known = start;
        _age = age;
        _begun = begun;
        _locks = new TransactionLocks(context, _id, age, context.TimeLeft(options, begun)) { Owner = this };
        Lease = new TransactionLease(context, this, begun);
    }

    private enum State
    {
        Open,
        Ended,
    }

    public OperationId Id => _id;

    /// <summary>Whether the steps are key-value calls of the application, which wait for admission one by one.</summary>
    public bool IsOfApplication { get; init; }

    /// <summary>The lease under which the transaction holds its row, key and table locks.</summary>
    public TransactionLease Lease { get; }

    /// <summary>Completes when the locks may be released. It is pending only after a commit with an unknown outcome (R104).</summary>
    public Task Settled => _settling ?? Task.CompletedTask;

    /// <summary>Whether the transaction can no longer commit, so that its locks may be ignored. Any thread may read this.</summary>
    public bool IsAbandoned => Lease.HasEnded || (IsOverdue && Volatile.Read(ref _isCommitting) == 0);

    /// <summary>The transaction's SQL row locks, and the timestamps from which those rows are validated.</summary>
    public TransactionRowLocks Rows => _rows ??= new TransactionRowLocks(_context, this);

    /// <summary>Whether <see cref="Rows"/> has been created. Other threads may use that property only if this is true.</summary>
    public bool HasRowLocks => Volatile.Read(ref _rows) is not null;

    /// <summary>Completes when the leaders have been told of all row locks released so far.</summary>
    public Task RowLocksReleased => _rows?.Released ?? Task.CompletedTask;

    /// <summary>The transaction whose pessimistic lock this transaction is waiting for, if any.</summary>
    public OperationId? WaitsFor => _locks.WaitsFor;

    /// <summary>The current snapshot timestamp.</summary>
    public Timestamp Start => _start;

    /// <summary>The snapshot timestamp with which the transaction began, or <see cref="RefreshedTo"/> if that is later.</summary>
    public Timestamp First { get; private set; }

    /// <summary>The timestamp up to which everything has been validated already, or zero (R145).</summary>
    public Timestamp RefreshedTo { get; private set; }

    /// <summary>Keeps the versions that the transaction can read from being collected.</summary>
    public OpenSnapshots.Registration Registration => _snapshot;

    /// <summary>Whether the snapshot has been read from. After that, only <see cref="AdvanceAsync"/> can move it.</summary>
    public bool HasRead => _reads.HasRead;

    /// <summary>
    /// Whether the snapshot must be advanced before the commit, because shards reject transactions older than the horizon (R18).
    /// </summary>
    public bool IsOld =>
        _options.Timeout > TransactionOptions.TimeoutMax && _context.TimeProvider.GetElapsedTime(_begun) > TransactionOptions.TimeoutMax;

    /// <remarks>The clock is read before the timeout, which <see cref="Limit"/> relies on.</remarks>
    public TimeSpan TimeLeft =>
        _context.TimeProvider.GetElapsedTime(_begun) is var spent && _options.Timeout - spent is { Ticks: > 0 } left ? left : TimeSpan.Zero;

    public bool IsOverdue => TimeLeft == TimeSpan.Zero;

    /// <summary>
    /// A callback that <see cref="Rollback"/> invokes once. Callers also roll back after a commit, so it runs in both cases.
    /// </summary>
    public Action? OnEnd { get; set; }

    /// <summary>The buffered writes, for callers that read the snapshot directly and merge these in.</summary>
    public TransactionWrites Writes => _writes;

    /// <summary>Whether the buffered rows take so much memory that they should be staged at the next opportunity (R84).</summary>
    public bool IsStagingDue => _writes.Journal is not null
        && (_writes.StageableBytes > _context.Staging.BufferBytes || _staging is { IsRoundFull: true });

    /// <summary>Whether the rows should be staged before they are due, because the node's memory for transactions runs short.</summary>
    /// <remarks>Other transactions change the answer at any time.</remarks>
    public bool IsShortOfMemory => MemoryBytes is var bytes && TransactionMemory.IsTooMuch(_context, bytes) && PinnedOf(bytes) < bytes / 2;

    /// <summary>The memory of rows that a bulk load has not written yet. It counts like rows that can be staged.</summary>
    public long LoadBytes { get; set; }

    /// <summary>Whether rows are written without their locks (R52), so that the lock level of a staged write is not known.</summary>
    public bool SkipsRowLocks { get; set; }

    /// <summary>Moves the buffered rows to the shards. Valid only after <see cref="AllowStaging"/>.</summary>
    public WriteStaging Staging => _staging ??= new WriteStaging(_context, this, _age);

    /// <summary>The conditions of the commit. A SQL session sets them once, as its last step before the commit.</summary>
    public CommitConditions Conditions { get; set; }

    public bool IsInTime => !IsOverdue;

    /// <summary>The number of pessimistic locks held.</summary>
    public int LockCount => _locks.Held.Count;

    /// <summary>The commit timestamp, or null if the transaction has not committed.</summary>
    public Timestamp? Committed { get; private set; }

    /// <summary>Whether the writes may have left this node, so that an error which says nothing of them may follow a commit.</summary>
    public bool HasSentCommit { get; private set; }

    public bool IsOpen => _state == State.Open;

    /// <summary>
    /// After an end without a commit: the keys that were written, locked or (if serializable) read, in no particular order. A retry queues
    /// for these keys first.
    /// </summary>
    public IReadOnlyList<byte[]> Touched { get; private set; } = [];

    /// <summary>The first keys that were read one at a time, which a retry prefetches in parallel.</summary>
    public IReadOnlyList<byte[]> KeysRead => _reads.OneByOne;

    /// <summary>Completes when a failed commit's locks have been cleaned up. A retry waits for this.</summary>
    public Task Cleanup { get; private set; } = Task.CompletedTask;

    /// <summary>A callback that runs before a user key is read while the snapshot can still move.</summary>
    public Func<CancellationToken, ValueTask>? BeforeFirstRead { get; set; }

    public ValueTask PrepareReadAsync(CancellationToken cancellationToken) =>
        BeforeFirstRead is null || _reads.HasRead ? default : BeforeFirstRead(cancellationToken);

    /// <summary>Reads a key from the transaction's own writes or its snapshot. Returns null if the key is absent.</summary>
    public async ValueTask<byte[]?> GetAsync(ReadOnlyMemory<byte> key, CancellationToken cancellationToken)
    {
        CheckOpen();
        _context.CheckAnyKey(key);
        cancellationToken.ThrowIfCancellationRequested();
        byte[] ownKey = key.ToArray();
        if (_writes.TryGet(ownKey, out byte[]? own))
            return own?.ToArray();
        if (TryGetLocked(ownKey, out byte[]? locked))
            return locked;

        await PrepareReadAsync(cancellationToken).ConfigureAwait(false);
        _reads.NoteOne(ownKey);
        if (_reads.TryTakeAhead(ownKey, out byte[]? ahead))
            return ahead;
        if (IsInTime && _context.Reads.TryGet(ownKey, _start, out byte[]? local))
            return local;
        using Deadline deadline = StartDeadline(cancellationToken);
        ShardResponse response;
        AdmissionTicket? ticket = null;
        try
        {
            ticket = await EnterAsync(0, deadline).ConfigureAwait(false);
            GetRequest request = new() { Key = ownKey, ReadAt = _start };
            response = await _context.Router.ReadAsync(request, static (request, map) => map.Find(request.Key.Span), deadline)
                .ConfigureAwait(false);
        }
        catch (ShardForgeException error) when (IsOutOfTime(error))
        {
            throw TransactionContext.TimedOut(_options, error);
        }
        finally
        {
            ticket?.Dispose();
        }

        // The value has an expiry and may expire before the commit, which the write-conflict check alone would miss.
        if (response.HasMore && _options.Isolation == IsolationLevel.Serializable)
            _reads.Expiring.Add(ownKey);
        return response.Value;
    }

    /// <summary>Reads many keys from the transaction's own writes or its snapshot. The shards are read in parallel.</summary>
    public async ValueTask<byte[]?[]> GetManyAsync(IReadOnlyList<ReadOnlyMemory<byte>> keys, CancellationToken cancellationToken)
    {
        CheckOpen();
        cancellationToken.ThrowIfCancellationRequested();
        byte[]?[] values = new byte[]?[keys.Count];
        List<ReadOnlyMemory<byte>> asked = [];
        List<int> places = [];
        for (int i = 0; i < values.Length; i++)
        {
            _context.CheckAnyKey(keys[i]);
            byte[] ownKey = keys[i].ToArray();
            if (_writes.TryGet(ownKey, out byte[]? own))
            {
                values[i] = own?.ToArray();
                continue;
            }

            if (TryGetLocked(ownKey, out byte[]? locked))
            {
                values[i] = locked;
                continue;
            }

            asked.Add(ownKey);
            places.Add(i);
        }

        if (asked.Count == 0)
            return values;
        await PrepareReadAsync(cancellationToken).ConfigureAwait(false);
        _reads.HasRead = true;
        using Deadline deadline = StartDeadline(cancellationToken);
        byte[]?[] read;
        AdmissionTicket? ticket = null;
        try
        {
            ticket = await EnterAsync(0, deadline).ConfigureAwait(false);
            read = await MultiGet.RunAsync(_context.Router, asked, _start, _context.Limits.ScanPageBytesMax, passesBarrier: true, deadline,
                _reads.Expiring).ConfigureAwait(false);
        }
        catch (ShardForgeException error) when (IsOutOfTime(error))
        {
            throw TransactionContext.TimedOut(_options, error);
        }
        finally
        {
            ticket?.Dispose();
        }

        for (int i = 0; i < read.Length; i++)
        {
            values[places[i]] = read[i];
            _reads.Note(asked[i].ToArray());
        }

        return values;
    }

    /// <summary>Takes pessimistic locks on the keys, one at a time in key order, and reads their values.</summary>
    public async ValueTask<byte[]?[]> GetForUpdateAsync(IReadOnlyList<ReadOnlyMemory<byte>> keys, CancellationToken cancellationToken)
    {
        CheckWritable();
        cancellationToken.ThrowIfCancellationRequested();
        byte[][] ownKeys = new byte[keys.Count][];
        for (int i = 0; i < ownKeys.Length; i++)
        {
            _context.CheckAnyKey(keys[i]);
            ownKeys[i] = keys[i].ToArray();
        }

        using Deadline deadline = StartDeadline(cancellationToken);
        try
        {
            if (!Lease.TryUse())
                await Lease.UseAsync(cancellationToken).ConfigureAwait(false);

            // Locking in key order keeps two calls for the same keys from deadlocking.
            foreach (byte[] key in ownKeys.Length == 1 ? ownKeys : [.. ownKeys.Order(ByteOrder.Instance)])
            {
                if (_locks.TryGet(key, out _))
                    continue;
                TransactionLocks.HeldKey taken = _locks.TryTakeNow(key, _start, !_reads.HasRead)
                    ?? await _locks.TakeAsync(key, _start, !_reads.HasRead, deadline).ConfigureAwait(false);
                MoveTo(taken.At);
            }
        }
        catch (ShardForgeException error) when (error is ShardUnavailableException or TransactionConflictException && IsOverdue)
        {
            throw TransactionContext.TimedOut(_options, error);
        }

        byte[]?[] values = new byte[]?[ownKeys.Length];
        for (int i = 0; i < values.Length; i++)
            values[i] = (_writes.TryGet(ownKeys[i], out byte[]? own) ? own : _locks.Held[ownKeys[i]].Value)?.ToArray();
        return values;
    }

    /// <summary>Moves the snapshot to a later timestamp, unless it has already been read from.</summary>
    public void MoveTo(Timestamp later)
    {
        CheckOpen();
        if (_reads.HasRead || later <= _start)
            return;
        _start = later;
        _reads.DropAhead();
    }

    /// <summary>Goes on as if the transaction had begun at a later timestamp, up to which the caller has validated it (R145).</summary>
    public void RefreshTo(Timestamp later)
    {
        Invariant.Check(!_reads.HasRead && later > _start);
        RefreshedTo = First = _start = _known = _age = later;
        _snapshot.MoveTo(later, _context.TimeProvider.GetTimestamp());
    }

    // A locked key is served from the value that came with its lock.
    private bool TryGetLocked(byte[] key, out byte[]? value)
    {
        value = null;
        if (!_locks.TryGet(key, out TransactionLocks.HeldKey held))
            return false;
        value = held.Value?.ToArray();
        _reads.Note(key);
        return true;
    }

    /// <summary>
    /// Adds a key that the caller read elsewhere to the read set. The commit fails if the key has changed since the snapshot.
    /// </summary>
    public void KeepUnchanged(byte[] key)
    {
        CheckOpen();
        _reads.HasRead = true;
        _reads.MustNotChange(key);
    }

    /// <summary>Like <see cref="KeepUnchanged(byte[])"/>, for a serializable read of a row. Many rows are validated as a range.</summary>
    public void KeepRowUnchanged(byte[] key)
    {
        KeepUnchanged(key);
        _reads.Coarsen();
    }

    /// <summary>Records that the caller read the snapshot directly, so that only <see cref="AdvanceAsync"/> can move it.</summary>
    public void PinSnapshot() => _reads.HasRead = true;

    /// <summary>Whether the key is in the read set that the commit validates.</summary>
    public bool HasReadKey(byte[] key) =>
        _reads.Keys.Contains(key, ByteOrder.Instance) || _reads.Ranges.Any(read => read.Keys.ContainsOfNamespace(key));

    /// <summary>Wraps a scan that the caller runs at the snapshot, and adds the part that was actually read to the read set.</summary>
    public IAsyncEnumerable<KeyValuePair<byte[], byte[]>> KeepUnchangedAsync(
        PlacedRange range, ScanOptions options, IAsyncEnumerable<KeyValuePair<byte[], byte[]>> entries) =>
        options.Limit == 0 || range.Keys.IsEmpty
            ? entries : new TransactionScan(this, _context, _writes, _reads).NoteAsync(range, options, entries);

    /// <summary>Adds a whole range to the read set, as <see cref="KeepUnchanged(byte[])"/> does for one key.</summary>
    public void KeepUnchanged(PlacedRange range)
    {
        CheckOpen();
        _reads.HasRead = true;
        _reads.Note(range);
    }

    /// <summary>Buffers a copy of a write. A null value deletes the key.</summary>
    public void Put(ReadOnlyMemory<byte> key, ReadOnlyMemory<byte>? value, long lifeMilliseconds = 0)
    {
        CheckWritable();
        _context.CheckAnyKey(key);
        if (value is { } bytes)
            _context.CheckValue(bytes);
        ReserveMemory(TransactionMemory.OfWrites(1, key.Length + (value?.Length ?? 0)));
        _writes.Put(key.ToArray(), value?.ToArray(), lifeMilliseconds);
    }

    /// <summary>Buffers a write, and waits while the node's memory for transactions is short. A failure undoes the write.</summary>
    /// <remarks>The write is buffered before the wait, so a caller that starts several and awaits them later keeps their order.</remarks>
    public ValueTask PutAsync(
        ReadOnlyMemory<byte> key, ReadOnlyMemory<byte>? value, long lifeMilliseconds, CancellationToken cancellationToken)
    {
        long bytes = MemoryBytes + TransactionMemory.OfWrites(1, key.Length + (value?.Length ?? 0));
        if (_isWaitingForMemory || !_memory.NeedsRequest(_context, bytes) || bytes > _context.Memory.BytesMax)
        {
            Put(key, value, lifeMilliseconds);
            return default;
        }

        CheckWritable();
        _context.CheckAnyKey(key);
        _context.CheckValue(value.GetValueOrDefault());
        TransactionWrites.Savepoint before = _writes.SetSavepoint();
        _writes.Put(key.ToArray(), value?.ToArray(), lifeMilliseconds);
        return ReserveOrUndoAsync(before, cancellationToken);
    }

    private async ValueTask ReserveOrUndoAsync(TransactionWrites.Savepoint before, CancellationToken cancellationToken)
    {
        long putCount = _writes.PutCount;
        try
        {
            await RequestMemoryAsync(MemoryBytes, cancellationToken).ConfigureAwait(false);
            if (IsOpen && _writes.PutCount == putCount)
                ReserveMemory(0);
        }
        catch when (IsOpen && _writes.PutCount == putCount)
        {
            TryRollbackTo(before);
            throw;
        }
    }

    /// <summary>Buffers a write whose arrays may be kept. The caller must not change the arrays afterwards.</summary>
    public void PutOwned(byte[] key, byte[]? value, long lifeMilliseconds = 0)
    {
        CheckWritable();
        _context.CheckAnyKey(key);
        _context.CheckValue(value);
        ReserveMemory(TransactionMemory.OfWrites(1, key.Length + (value?.Length ?? 0)));
        _writes.Put(key, value, lifeMilliseconds);
    }

    /// <summary>Buffers a copy of a write.</summary>
    public void Put(in PackedWrite write)
    {
        CheckWritable();
        _context.Limits.CheckKey(write.Key);
        _context.Limits.CheckValue(write.Value.Length);
        ReserveMemory(TransactionMemory.OfWrites(1, write.Bytes));
        _writes.Put(write);
    }

    /// <summary>Lifts the size limit for rows, unless the user has chosen one. Call this before the first write.</summary>
    public void AllowStaging()
    {
        if (_writes.Count == 0 && !_context.Limits.IsChosen(nameof(Limits.TransactionBytesMax)))
            _writes.Journal = new WriteJournal();
    }

    /// <summary>Reserves memory for what the transaction holds and for the given bytes more, or throws if the node lacks it.</summary>
    public void ReserveMemory(long moreBytes) => _memory.Resize(_context, MemoryBytes + moreBytes, PinnedOf(MemoryBytes + moreBytes));

    /// <summary>Whether a batch of writes is so large that <see cref="WaitForMemoryAsync"/> has to precede it.</summary>
    public bool NeedsMemoryFor(long batchBytes) => _memory.NeedsRequest(_context, MemoryBytes + batchBytes);

    /// <summary>Waits until the node has memory for a batch of writes, and reserves it until <see cref="EndBatch"/>.</summary>
    public ValueTask WaitForMemoryAsync(long batchBytes, CancellationToken cancellationToken) =>
        RequestMemoryAsync(MemoryBytes + batchBytes, cancellationToken);

    private async ValueTask RequestMemoryAsync(long bytes, CancellationToken cancellationToken)
    {
        if (_memory.Request(_context, bytes, holdsLocks: !IsOfApplication || !_locks.IsEmpty || HasRowLocks) is not { } waiter)
            return;
        _isWaitingForMemory = true;
        try
        {
            await _context.MemoryQueue.WaitAsync(waiter, CheckWhileOpen, cancellationToken).ConfigureAwait(false);
        }
        finally
        {
            _isWaitingForMemory = false;
        }

        void CheckWhileOpen()
        {
            if (IsOpen)
                CheckInTime();
        }
    }

    /// <summary>Returns what a batch has reserved and not used.</summary>
    public void EndBatch()
    {
        if (_memory.HasGrant)
            ReleaseUnusedMemory();
    }

    /// <summary>Lets others have the memory that was reserved for a batch, because one of them may hold a lock that it waits for.</summary>
    public void StepAside() => _memory.StepAside(_context);

    /// <summary>Returns the memory that staging or a rollback to a savepoint has freed.</summary>
    public void ReleaseUnusedMemory() => _memory.Shrink(_context, MemoryBytes, PinnedOf(MemoryBytes));

    // The row locks of staged writes go with them, and take up to three times as much as the writes.
    private long PinnedOf(long bytes) => Math.Max(0, bytes - (4 * _writes.StageableBytes) - LoadBytes);

    private int RollbackWaitsMax => _rows is { IsEmpty: false } || _staging is { HasSent: true } ? _context.Staging.RollbackWaitsMax : 0;

    private long MemoryBytes => TransactionMemory.OfWrites(_writes.BufferedCount, _writes.Bytes) + (_rows?.MemoryBytes ?? 0) + LoadBytes;

    /// <summary>Sets a savepoint at the current state of the write buffer.</summary>
    public TransactionWrites.Savepoint SetSavepoint()
    {
        CheckOpen();
        return _writes.SetSavepoint();
    }

    /// <summary>Discards the writes buffered since a savepoint. The read set is kept.</summary>
    /// <returns>False if the savepoint is gone, because the transaction has rolled back to an earlier one.</returns>
    public bool TryRollbackTo(TransactionWrites.Savepoint savepoint)
    {
        CheckOpen();
        bool isDone = _writes.TryRollbackTo(savepoint);
        if (isDone)
            _staging?.RollbackTo(savepoint.Number);
        ReleaseUnusedMemory();
        return isDone;
    }

    /// <summary>Scans a range of the snapshot, merged with the transaction's own writes as of the enumerator's first move.</summary>
    public IAsyncEnumerable<KeyValuePair<byte[], byte[]>> ScanAsync(
        PlacedRange range, ScanOptions options, CancellationToken cancellationToken)
    {
        TransactionScan scan = new(this, _context, _writes, _reads);
        return _options.Isolation == IsolationLevel.Serializable && options.Limit != 0 && !range.Keys.IsEmpty
            ? scan.RunAndNoteAsync(range, options, cancellationToken)
            : scan.RunAsync(range, options, cancellationToken);
    }

    /// <summary>Waits for the shards that the commit needs, and from then on waits only briefly for one that is lost (R271).</summary>
    /// <param name="others">The slots that the commit will need besides those that the transaction has written and read so far.</param>
    /// <param name="cancellationToken">Cancels the wait.</param>
    public async ValueTask WatchShardsAsync(IEnumerable<SlotRange> others, CancellationToken cancellationToken)
    {
        PartitionRule rule = _context.Router.Maps.Current!.PartitionRule;
        IEnumerable<SlotRange> needed = _writes.Keys.Concat(_reads.Keys).Concat(Rows.Unwritten.Select(static read => read.Key))
            .Select(key => SlotRange.Of(rule.SlotOf(key))).Concat(_reads.Ranges.Select(range => range.SlotsBy(rule))).Concat(others);
        if (_staging is { HasSent: true })
            needed = needed.Append(_staging.Reach?.Slots ?? SlotRange.All);
        using Deadline deadline = StartDeadline(cancellationToken);
        if (_watch is null && await ShardWatch.StartAsync(_context, needed, deadline).ConfigureAwait(false) is { } watch)
            (_watch, OnEnd) = (watch, OnEnd + watch.End);
    }

    /// <summary>Commits all writes atomically and ends the transaction.</summary>
    public async ValueTask CommitAsync(CancellationToken cancellationToken)
    {
        CheckOpen();
        _state = State.Ended;
        using OpenSnapshots.Registration snapshot = _snapshot;
        cancellationToken.ThrowIfCancellationRequested();

        // Whoever has found the transaction abandoned read the clock before this flag was set, so the check below fails too.
        Interlocked.Exchange(ref _isCommitting, 1);
        if (IsOverdue)
        {
            Volatile.Write(ref _isCommitting, 0);
            throw TransactionContext.TimedOut(_options, null);
        }

        // A cancelled SQL statement must not have written anything, so a commit that has started ignores cancellation.
        if (_options.IsPatient)
            cancellationToken = CancellationToken.None;
        WriteRun committed = [];
        ShardCommit? commit = null;
        AdmissionTicket? ticket = null;
        Func<CancellationToken, Task<bool>>? resolve = null;
        long bytes = _writes.Bytes;
        using IDisposable? observing = _memory.NoteCommit(_context);
        try
        {
            Lease.ThrowIfEnded();
            if (IsStagingDue || _staging is { HasSent: true })
            {
                await Staging.PrepareAsync(cancellationToken).ConfigureAwait(false);
                bytes = _writes.Bytes;
            }

            // A read-only transaction is serializable at its snapshot and needs no log entry (R23).
            if ((_writes.Count == 0 && _locks.IsEmpty) || await PrepareAsync(cancellationToken).ConfigureAwait(false) is not { } spec)
            {
                await Lease.ConfirmAsync().ConfigureAwait(false);
                Committed = _start;
                return;
            }

            using Deadline deadline = StartDeadline(cancellationToken);
            ticket = await EnterAsync(bytes, deadline).ConfigureAwait(false);
            commit = new ShardCommit(_context, spec)
            {
                OnValidated = _rows is null || !Conditions.ReleasesEarly || !spec.HasReads || _staging is { HasSent: true }
                    ? null : _rows.End,
            };
            HasSentCommit = true;
            Committed = await commit.RunAsync(deadline.Remaining, cancellationToken).ConfigureAwait(false);
            committed = spec.Writes;
            if (_staging is { HasSent: true })
                await _staging.CompleteAsync(Committed.Value).ConfigureAwait(false);
        }
        catch (ShardForgeException error) when (IsOutOfTime(error))
        {
            throw TransactionContext.TimedOut(_options, error);
        }
        catch (Exception error) when (error is OutcomeUnknownException or OperationCanceledException or OutOfMemoryException
            && (Lease.Number != 0 || Conditions.HasAdvisoryLocks))
        {
            resolve = error is OutcomeUnknownException unknown ? unknown.Resolver : commit?.Resolver;
            if (error is OutcomeUnknownException && resolve is not null && await Lease.HasKeptOutAsync(resolve).ConfigureAwait(false))
                Lease.ThrowIfEnded();
            throw;
        }
        finally
        {
            ticket?.Dispose();
            Cleanup = commit?.Cleanup ?? Task.CompletedTask;
            _staging?.End();
            if (resolve is null)
            {
                _locks.Release(committed);
                EndRowLocks(_staging is { HasSent: true } ? null : commit);
            }
            else
            {
                _context.Background.Track(_settling = ReleaseWhenSettledAsync(resolve));
            }

            _memory.Release(_context);
        }
    }

    // The commit may still be on its way, and the next holder of a lock must not miss it (R104).
    private async Task ReleaseWhenSettledAsync(Func<CancellationToken, Task> resolve)
    {
        await Lease.SettleAsync(resolve).ConfigureAwait(false);
        _locks.Release([]);
        _rows?.End();
    }

    private void EndRowLocks(ShardCommit? commit)
    {
        if (Committed is not null && commit is { HasPrewritten: true } && _rows?.HasReleasedEarly(commit.ReleasedIn) == true)
            _context.Instruments.TookFastPath(NodeInstruments.EarlyRelease);
        _rows?.End(commit?.ReleasedIn);
    }

    /// <returns>The commit's description, or null if the transaction writes nothing.</returns>
    private async ValueTask<CommitSpec?> PrepareAsync(CancellationToken cancellationToken)
    {
        // Keys that were locked but not written must not have changed, so they are validated like serializable reads.
        WriteRun writes = _writes.ToRun();
        Timestamp[] lockedAt = _locks.MomentsOf(writes, out ILookup<Timestamp, ReadOnlyMemory<byte>>? unwritten);
        foreach (IGrouping<Timestamp, ReadOnlyMemory<byte>> keys in unwritten?.AsEnumerable() ?? [])
        {
            foreach (ReadOnlyMemory<byte> key in keys)
                _reads.MustNotChange(key.ToArray());
            if (keys.Key < _start)
                await ValidateUpToStartAsync([.. keys], [], keys.Key, cancellationToken).ConfigureAwait(false);
        }

        if (writes.Length == 0)
            return null;
        if (_rows is not null)
            lockedAt = AddRowMoments(writes, lockedAt);

        // If there are other reads to validate, or a written shard may hold no copy of the fence, validate one copy as a normal read at
        // the commit timestamp instead.
        List<ReadOnlyMemory<byte>> readKeys = _reads.ToCheck(_writes);
        ((byte[] Key, Timestamp Moment)[] earlier, ShardFence? fence) = (Conditions.EarlierReads, Conditions.Fence);
        if (earlier.Length > 0)
            readKeys.InsertRange(0, Array.ConvertAll(earlier, static read => (ReadOnlyMemory<byte>)read.Key));
        if (fence is not null && _context.Router.Maps.Current is { } map
            && (readKeys.Count + _reads.Ranges.Count > 0 || !HasCopyBesideEach(fence, writes, map)))
        {
            readKeys.AddRange(fence(map.Find(writes.KeyAt(0)).Slots) ?? fence(SlotRange.All)!);
            fence = null;
        }

        return new CommitSpec
        {
            Id = _id,
            Age = _age,
            Start = _start,
            Known = _known,
            IsPatient = _options.IsPatient,
            ShardLost = _watch?.Lost ?? default,
            RollbackWaitsMax = RollbackWaitsMax,
            MayUseReserve = Conditions.MayUseReserve || _options.MayUseReserve || PutsOnlyOutcome(writes),
            Writes = writes,
            LockedAt = lockedAt,
            KeepsRowLocks = !Conditions.ReleasesEarly && _rows is { IsEmpty: false },
            LockLease = Lease.Number,
            Fence = fence,
            ReadKeys = readKeys,
            ReadSince = earlier.Length == 0 ? [] : Array.ConvertAll(earlier, read => Timestamp.Later(read.Moment, RefreshedTo)),
            ReadRanges = _reads.Ranges.Count == 0 ? [] : [.. _reads.Ranges],     // a copy: a scan that ends later narrows its range
        };
    }

    // Staged rows are on the disk already. The few bytes that commit them must not keep a large delete from a full disk (R34).
    private bool PutsOnlyOutcome(WriteRun writes) => _staging is { HasSent: true }
        && !writes.Exists(static write => !write.IsDelete && !StagingRequests.OutcomeKeys.Contains(write.Key));

    // A shard without a copy could choose a timestamp above a later change of the fence, and the commit would take that timestamp (R47).
    private static bool HasCopyBesideEach(ShardFence fence, WriteRun writes, ShardMap map)
    {
        Span<bool> isChecked = map.Shards.Count <= FenceSlots ? stackalloc bool[FenceSlots] : new bool[map.Shards.Count];
        isChecked.Clear();
        for (int i = 0; i < writes.Length; i++)
        {
            int shard = map.IndexOf(writes.KeyAt(i));
            if (!isChecked[shard] && fence(map.Shards[shard].Slots) is null)
                return false;
            isChecked[shard] = true;
        }

        return true;
    }

    // Gives each table key the timestamp from which it is validated (R62). A key without its own, such as an entry of a non-unique index,
    // is derived from a row and uses the transaction's latest timestamp.
    private Timestamp[] AddRowMoments(WriteRun writes, Timestamp[] moments)
    {
        moments = moments.Length > 0 ? moments : new Timestamp[writes.Length];
        for (int i = 0; i < writes.Length; i++)
        {
            if (moments[i].IsZero && NamespaceKey.NamespaceOf(writes.KeyAt(i)) == KeyNamespace.Tables)
                moments[i] = _rows!.Find(writes.KeyAt(i), out _).Moment is { IsZero: false } own
                    ? Timestamp.Later(own, RefreshedTo) : Timestamp.Later(_rows.Newest, _start);
        }

        return moments;
    }

    /// <summary>
    /// Prefetches, in parallel, the keys that the previous attempt read one at a time. A key joins the read set only when it is asked for.
    /// </summary>
    public async ValueTask ReadAheadAsync(IReadOnlyList<byte[]> keys, CancellationToken cancellationToken)
    {
        List<ReadOnlyMemory<byte>> asked = new(keys.Count);
        foreach (byte[] key in keys)
            asked.Add(key);
        using Deadline deadline = StartDeadline(cancellationToken);
        try
        {
            byte[]?[] values = await MultiGet.RunAsync(_context.Router, asked, _start, _context.Limits.ScanPageBytesMax,
                passesBarrier: false, deadline, _reads.Expiring).ConfigureAwait(false);
            _reads.SetAhead(keys, values);
        }
        catch (ShardForgeException)
        {
            // The real read will report the error.
        }
    }

    /// <summary>Validates keys and ranges that were read or locked before the snapshot moved, since a lock may have been lost.</summary>
    /// <exception cref="TransactionConflictException">One of them changed between that read and the current snapshot.</exception>
    public async ValueTask ValidateUpToStartAsync(IReadOnlyList<ReadOnlyMemory<byte>> keys, IReadOnlyList<PlacedRange> ranges,
        Timestamp readAt, CancellationToken cancellationToken)
    {
        using Deadline deadline = StartDeadline(cancellationToken);
        CommitSpec spec = new() { Id = _id, Age = _age, Start = readAt, Known = _known, Writes = [], ReadKeys = keys, ReadRanges = ranges };
        spec = spec with { Start = Timestamp.Later(readAt, RefreshedTo), RollbackWaitsMax = RollbackWaitsMax };
        await new ReadValidation(_context, spec, _start).RunAsync(deadline).ConfigureAwait(false);
    }

    /// <summary>Moves the snapshot to a later timestamp, after validating that nothing read or written has changed up to it.</summary>
    /// <remarks>
    /// <paramref name="isOwn"/> selects the keys, and the starts of ranges, that only the caller writes. They are not validated.
    /// </remarks>
    /// <exception cref="TransactionConflictException">Something has changed, and the snapshot was not moved.</exception>
    public async ValueTask AdvanceAsync(Timestamp later, Func<ReadOnlyMemory<byte>, bool> isOwn, CancellationToken cancellationToken)
    {
        if (later <= _start)
            return;
        CommitSpec spec = new()
        {
            Id = _id,
            Age = _age,
            Start = _start,
            Known = _known,
            Writes = [],
            ReadKeys = [.. _reads.Keys.Concat(_writes.Keys).Select(static key => (ReadOnlyMemory<byte>)key).Where(key => !isOwn(key))],
            ReadRanges = [.. _reads.Ranges.Where(range => !isOwn(range.Keys.Start))],
        };
        using Deadline deadline = StartDeadline(cancellationToken);
        await new ReadValidation(_context, spec, later).RunAsync(deadline).ConfigureAwait(false);
        _start = _known = later;
        _reads.DropAhead();
    }

    /// <summary>
    /// Throws if the transaction has ended, timed out or lost its locks. For callers that work or wait without calling into it.
    /// </summary>
    public void CheckInTime()
    {
        CheckOpen();
        Lease.ThrowIfEnded();
        if (IsOverdue)
            throw TransactionContext.TimedOut(_options, null);
    }

    /// <summary>Sets the remaining time, within the timeout with which the transaction began. Null restores that timeout.</summary>
    /// <remarks>An overdue transaction stays so, because others may have taken its locks. Whoever has found it overdue read the clock
    /// before the exchange, so the check after the exchange finds it overdue too.</remarks>
    public void Limit(TimeSpan? left)
    {
        TransactionOptions before = _options;
        TimeSpan? timeout = _context.TimeProvider.GetElapsedTime(_begun) + left;
        Interlocked.Exchange(ref _options, before with { Timeout = timeout < _timeoutMax ? timeout.Value : _timeoutMax });
        if (_context.TimeLeft(before, _begun) == TimeSpan.Zero)
            _options = before;
    }

    /// <summary>Ends the transaction and releases its locks. Safe to call after a commit or a second time.</summary>
    public void Rollback()
    {
        if (Committed is null && Touched.Count == 0 && _writes.Count + LockCount + _reads.Keys.Count > 0)
            Touched = [.. _writes.Keys, .. _locks.Held.Keys, .. _reads.Keys];
        _state = State.Ended;
        _snapshot.Dispose();
        _staging?.End();
        if (_settling is null)
        {
            _locks.Release([]);
            _rows?.End();
        }

        _writes.Clear();
        _memory.Release(_context);
        OnEnd?.Invoke();
        OnEnd = null;
    }

    /// <summary>Throws if the transaction has ended.</summary>
    internal void CheckOpen()
    {
        _context.ThrowIfDisposed();
        if (_state != State.Open)
            throw new InvalidOperationException(
                "The transaction has ended: after a commit, failed or not, only Rollback and Dispose are allowed.");
    }

    internal void CheckWritable()
    {
        CheckOpen();
        if (_options.IsReadOnly)
            throw new InvalidOperationException(
                "The transaction reads an earlier moment (TransactionOptions.At): it can neither write nor lock.");
    }

    // Admits one step. A transaction that holds locks never waits, because the calls that wait for its locks could have all places.
    private ValueTask<AdmissionTicket?> EnterAsync(long bytes, Deadline deadline)
    {
        if (!_locks.IsEmpty || _rows is { IsEmpty: false })
            return IsOfApplication ? _context.Gate.EnterAsync(AdmissionKind.HoldsLocks, bytes: 0, deadline) : default;
        return _context.Gate.EnterAsync(IsOfApplication ? AdmissionKind.UnderWay : AdmissionKind.Internal, bytes, deadline);
    }

    private bool IsOutOfTime(ShardForgeException error) =>
        error is ShardUnavailableException or OverloadedException && _context.TimeLeft(_options, _begun) == TimeSpan.Zero;

    /// <summary>Starts the deadline of one step, bounded by the transaction's remaining time.</summary>
    internal Deadline StartDeadline(CancellationToken cancellationToken)
    {
        Deadline deadline = _context.StartDeadline(_options, _begun, cancellationToken);
        return _watch is null ? deadline : deadline.EndingWith(_watch.Lost);
    }
}
