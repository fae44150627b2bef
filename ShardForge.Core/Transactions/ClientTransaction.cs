using ShardForge.Common;
using ShardForge.Metadata;
using ShardForge.Replication;
using ShardForge.Replication.Reads;
using ShardForge.Routing;

namespace ShardForge.Transactions;

/// <summary>
/// A transaction, as its client has it: the timestamp of its snapshot, its writes, which nobody else has seen yet, and what it has read.
/// </summary>
/// <remarks>
/// <para>Optimistic: the shards know nothing of it until the commit (<see cref="ShardCommit"/>), except for the keys that it locks on
/// request (<see cref="TransactionLocks"/>). Parts: <see cref="TransactionWrites"/>, <see cref="TransactionReads"/>,
/// <see cref="TransactionScan"/>.</para>
/// <para>The snapshot can move. Example: the transaction begins at 10 and locks key a, whose newest version is of 12. Nothing else was
/// read, so the snapshot moves to 12, and the transaction does not conflict with the write of 12. Had it read key b at 10 before, the
/// snapshot would stay, and the version of 12 would be a conflict. What was locked earlier is checked again at the commit, from the moment
/// of its lock.</para>
/// <para>It takes keys of all name spaces, those of a <see cref="NamespaceKey"/> beside the user's, and commits them together. Whoever
/// hands in a user's keys has refused the reserved ones.</para>
/// <para>Not thread-safe. After its end it does nothing more.</para>
/// </remarks>
internal sealed class ClientTransaction
{
    /// <summary>A <see cref="ShardFence"/> has a copy in any range of so many slots.</summary>
    public const int FenceSlots = 256;

    private readonly TransactionContext _context;
    private readonly TransactionOptions _options;
    private readonly OperationId _id;
    private readonly Timestamp _age;
    private readonly long _begun;
    private readonly TransactionWrites _writes;
    private readonly TransactionReads _reads;
    private readonly OpenSnapshots.Registration _snapshot;
    private readonly TransactionLocks _locks;
    private Timestamp _start, _known;
    private State _state;
    private TransactionRowLocks? _rows;

    /// <param name="context">The node's.</param>
    /// <param name="options">Checked.</param>
    /// <param name="start">Its snapshot.</param>
    /// <param name="age">The first timestamp of the call, over all of its runs (R20).</param>
    /// <param name="begun">When the call began.</param>
    /// <param name="snapshot">Keeps its history; closed at its end.</param>
    public ClientTransaction(TransactionContext context, TransactionOptions options, Timestamp start, Timestamp age, long begun,
        OpenSnapshots.Registration snapshot)
    {
        _snapshot = snapshot;
        if (options.Timeout > TransactionOptions.TimeoutMax)
            snapshot.Extension = options.Timeout - TransactionOptions.TimeoutMax;
        _context = context;
        _options = options;
        _writes = new TransactionWrites(context.Limits);
        _reads = new TransactionReads(options.Isolation == IsolationLevel.Serializable);
        _id = context.NextId();
        First = _start = _known = start;
        _age = age;
        _begun = begun;
        _locks = new TransactionLocks(context, _id, age, context.TimeLeft(options, begun));
    }

    private enum State
    {
        Open,
        Ended,
    }

    public OperationId Id => _id;

    /// <summary>Its locks on rows of tables, and the moments from which those rows are validated.</summary>
    public TransactionRowLocks Rows => _rows ??= new TransactionRowLocks(_context, this, _locks);

    /// <summary>Whether it has used <see cref="Rows"/>. Only then may another thread do so.</summary>
    public bool HasRowLocks => Volatile.Read(ref _rows) is not null;

    /// <summary>Completes when the leaders have heard of the row locks that it has released so far.</summary>
    public Task RowLocksReleased => _rows?.Released ?? Task.CompletedTask;

    /// <summary>The transaction whose pessimistic lock on a user's key it waits for.</summary>
    public OperationId? WaitsFor => _locks.WaitsFor;

    /// <summary>The timestamp of its snapshot.</summary>
    public Timestamp Start => _start;

    /// <summary>The timestamp of the snapshot with which it began.</summary>
    public Timestamp First { get; }

    /// <summary>Something was read from the snapshot, so that it moves only by <see cref="AdvanceAsync"/>.</summary>
    public bool HasRead => _reads.HasRead;

    /// <summary>It has to advance before its commit: shards remember a transaction only for a horizon from its start (R18).</summary>
    public bool IsOld =>
        _options.Timeout > TransactionOptions.TimeoutMax && _context.TimeProvider.GetElapsedTime(_begun) > TransactionOptions.TimeoutMax;

    public bool IsOverdue => _context.TimeLeft(_options, _begun) == TimeSpan.Zero;

    /// <summary>Called once by <see cref="Rollback"/>, which follows a commit too.</summary>
    public Action? OnEnd { get; set; }

    /// <summary>What it has written, for a caller that reads past it and merges that in.</summary>
    public TransactionWrites Writes => _writes;

    /// <summary>Must be at the commit as it was at the snapshot. Set right before the commit; null: there is none.</summary>
    public ShardFence? Fence { get; set; }

    public bool IsInTime => _context.TimeLeft(_options, _begun) > TimeSpan.Zero;

    /// <summary>How many pessimistic locks it holds.</summary>
    public int LockCount => _locks.Held.Count;

    /// <summary>The timestamp of its commit; null: it is not committed.</summary>
    public Timestamp? Committed { get; private set; }

    public bool IsOpen => _state == State.Open;

    /// <summary>
    /// Once it has ended without a commit: the keys that it wrote, locked and, serializable, read, for a re-run that locks them first. In
    /// no order.
    /// </summary>
    public IReadOnlyList<byte[]> Touched { get; private set; } = [];

    /// <summary>The first keys that it read one by one, for a re-run that reads them side by side.</summary>
    public IReadOnlyList<byte[]> KeysRead => _reads.OneByOne;

    /// <summary>Completes when nothing of a failed commit is left; a re-run waits for it.</summary>
    public Task Afterwards { get; private set; } = Task.CompletedTask;

    /// <summary>Runs before a read of a user's key while the snapshot may still move.</summary>
    public Func<CancellationToken, ValueTask>? BeforeFirstRead { get; set; }

    public ValueTask PrepareReadAsync(CancellationToken cancellationToken) =>
        BeforeFirstRead is null || _reads.HasRead ? default : BeforeFirstRead(cancellationToken);

    /// <summary>Reads a key: the own write, or the value in the snapshot; null: it is absent.</summary>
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
        CallGate? calls = null;
        try
        {
            calls = await EnterAsync(0, deadline).ConfigureAwait(false);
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
            calls?.Leave(0);
        }

        // It may expire before the commit, which the check of a written key would not notice.
        if (response.HasMore && _options.Isolation == IsolationLevel.Serializable)
            _reads.Expiring.Add(ownKey);
        return response.Value;
    }

    /// <summary>Reads many keys, side by side: own writes, and values in the snapshot.</summary>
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
        CallGate? calls = null;
        try
        {
            calls = await EnterAsync(0, deadline).ConfigureAwait(false);
            read = await MultiGet.RunAsync(_context.Router, asked, _start, _context.Limits.ScanPageBytesMax, fromNearest: false, deadline,
                _reads.Expiring).ConfigureAwait(false);
        }
        catch (ShardForgeException error) when (IsOutOfTime(error))
        {
            throw TransactionContext.TimedOut(_options, error);
        }
        finally
        {
            calls?.Leave(0);
        }

        for (int i = 0; i < read.Length; i++)
        {
            values[places[i]] = read[i];
            _reads.Note(asked[i].ToArray());
        }

        return values;
    }

    /// <summary>Locks keys, one after the other in key order, and reads them.</summary>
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
            // In key order, so that those who lock the same ones do not wait for each other in a circle.
            foreach (byte[] key in ownKeys.Length == 1 ? ownKeys : [.. ownKeys.Order(ByteOrder.Instance)])
            {
                if (_locks.TryGet(key, out TransactionLocks.HeldKey held) && !held.IsShared)
                    continue;
                TransactionLocks.HeldKey? taken = _locks.TryTakeNow(key, _start, !_reads.HasRead)
                    ?? await _locks.TakeAsync(key, _start, !_reads.HasRead, waits: true, isShared: false, deadline).ConfigureAwait(false);
                MoveTo(taken!.Value.At);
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

    /// <summary>Moves the snapshot to a later moment, unless something was read from it.</summary>
    public void MoveTo(Timestamp later)
    {
        CheckOpen();
        if (_reads.HasRead || later <= _start)
            return;
        _start = later;
        _reads.DropAhead();
    }

    // What is locked was read with its lock.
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
    /// A key that the caller has read in another way, at the snapshot or later, must not have changed between the snapshot and the commit.
    /// </summary>
    public void KeepUnchanged(byte[] key)
    {
        CheckOpen();
        _reads.HasRead = true;
        _reads.MustNotChange(key);
    }

    /// <summary>The caller has read at the snapshot in another way, so it moves only by <see cref="AdvanceAsync"/>.</summary>
    public void PinSnapshot() => _reads.HasRead = true;

    /// <summary>Whether a read that is validated at the commit covers the key.</summary>
    public bool HasReadKey(byte[] key) =>
        _reads.Keys.Contains(key, ByteOrder.Instance) || _reads.Ranges.Any(read => read.Keys.ContainsOfNamespace(key));

    /// <summary>Passes on a scan that the caller makes at the snapshot, and has the commit validate the part that was read.</summary>
    public IAsyncEnumerable<KeyValuePair<byte[], byte[]>> KeepUnchangedAsync(
        PlacedRange range, ScanOptions options, IAsyncEnumerable<KeyValuePair<byte[], byte[]>> entries) =>
        options.Limit == 0 || range.Keys.IsEmpty
            ? entries : new TransactionScan(this, _context, _writes, _reads).NoteAsync(range, options, entries);

    /// <summary>As <see cref="KeepUnchanged(byte[])"/>, of all keys in a range.</summary>
    public void KeepUnchanged(PlacedRange range)
    {
        CheckOpen();
        _reads.HasRead = true;
        _reads.Note(range);
    }

    /// <summary>Buffers a write; null: a delete.</summary>
    public void Put(ReadOnlyMemory<byte> key, ReadOnlyMemory<byte>? value, long lifeMilliseconds = 0)
    {
        CheckWritable();
        _context.CheckAnyKey(key);
        if (value is { } bytes)
            _context.CheckValue(bytes);
        _writes.Put(key.ToArray(), value?.ToArray(), lifeMilliseconds);
    }

    /// <summary>Buffers a write without a copy: nobody changes the arrays from now on.</summary>
    public void PutOwned(byte[] key, byte[]? value, long lifeMilliseconds = 0)
    {
        CheckWritable();
        _context.CheckAnyKey(key);
        _context.CheckValue(value);
        _writes.Put(key, value, lifeMilliseconds);
    }

    /// <summary>Remembers what is buffered now.</summary>
    public TransactionWrites.Savepoint SetSavepoint()
    {
        CheckOpen();
        return _writes.SetSavepoint();
    }

    /// <summary>Undoes what was buffered since; what was read stays read.</summary>
    /// <returns>False: the transaction went back to before the savepoint, which is gone.</returns>
    public bool TryRollbackTo(TransactionWrites.Savepoint savepoint)
    {
        CheckOpen();
        return _writes.TryRollbackTo(savepoint);
    }

    /// <summary>Scans a range: the snapshot merged with the own writes that were made before the first move.</summary>
    public IAsyncEnumerable<KeyValuePair<byte[], byte[]>> ScanAsync(
        PlacedRange range, ScanOptions options, CancellationToken cancellationToken)
    {
        TransactionScan scan = new(this, _context, _writes, _reads);
        return _options.Isolation == IsolationLevel.Serializable && options.Limit != 0 && !range.Keys.IsEmpty
            ? scan.RunAndNoteAsync(range, options, cancellationToken)
            : scan.RunAsync(range, options, cancellationToken);
    }

    /// <summary>Runs a program over a range of the snapshot, in an order of its own.</summary>
    /// <returns>Null: it has written in the range, or what it reads is to be checked; then only a scan will do.</returns>
    public IAsyncEnumerable<IScanResult>? TryCompute(KeyRange range, IScanProgram program, CancellationToken cancellationToken)
    {
        CheckOpen();
        if (_options.Isolation == IsolationLevel.Serializable || _writes.Current.HasAny(range))
            return null;
        _reads.HasRead = true;
        return new ComputedScan(_context.Router, new ScanSettings(StartDeadline, _context.Limits.ScanPageBytesMax), _start, program)
            .RunAsync(range, cancellationToken);
    }

    /// <summary>Writes everything, or nothing, and ends the transaction.</summary>
    public async ValueTask CommitAsync(CancellationToken cancellationToken)
    {
        CheckOpen();
        _state = State.Ended;
        using OpenSnapshots.Registration snapshot = _snapshot;
        cancellationToken.ThrowIfCancellationRequested();
        if (_context.TimeLeft(_options, _begun) == TimeSpan.Zero)
            throw TransactionContext.TimedOut(_options, null);

        // A cancelled statement says that nothing was written, so its commit is seen to its end.
        if (_options.IsPatient)
            cancellationToken = CancellationToken.None;
        KeyWrite[] committed = [];
        ShardCommit? commit = null;
        CallGate? calls = null;
        long bytes = _writes.Bytes;
        try
        {
            // R23: a snapshot alone is serializable; nothing is proposed.
            if ((_writes.Count == 0 && _locks.IsEmpty) || await PrepareAsync(cancellationToken).ConfigureAwait(false) is not { } spec)
            {
                Committed = _start;
                return;
            }

            using Deadline deadline = StartDeadline(cancellationToken);
            calls = await EnterAsync(bytes, deadline).ConfigureAwait(false);
            commit = new ShardCommit(_context, spec);
            Committed = await commit.RunAsync(deadline.Remaining, cancellationToken).ConfigureAwait(false);
            committed = spec.Writes;
        }
        catch (ShardForgeException error) when (IsOutOfTime(error))
        {
            throw TransactionContext.TimedOut(_options, error);
        }
        finally
        {
            calls?.Leave(bytes);
            Afterwards = commit?.Afterwards ?? Task.CompletedTask;
            _locks.Release(committed);
            _rows?.End(commit?.CommittedIn);

            // A large array counts as old from its birth: even dead, it would keep all keys and values through the young collections.
            if (commit is { HasLetGoOfWrites: true })
                Array.Clear(committed);
        }
    }

    /// <returns>Null: it writes nothing.</returns>
    private async ValueTask<CommitSpec?> PrepareAsync(CancellationToken cancellationToken)
    {
        // What was locked and is not written must not have changed, as what a serializable transaction has read.
        KeyWrite[] writes = _writes.ToArray();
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
        if (_writes.HasNamespaces)
            await _context.Features.RequireAsync(FeatureLevels.Namespaces, cancellationToken).ConfigureAwait(false);

        // With other reads, or a shard that has no copy of the fence, one copy is validated at C.
        List<ReadOnlyMemory<byte>> readKeys = _reads.ToCheck(_writes);
        if (Fence is { } fence && _context.Router.Maps.Current is { } map
            && (readKeys.Count + _reads.Ranges.Count > 0 || map.ShardSlotsMin < FenceSlots))
        {
            readKeys.AddRange(fence(map.Find(writes[0].Key.Span).Slots) ?? fence(SlotRange.All)!);
            Fence = null;
        }

        return new CommitSpec
        {
            Id = _id,
            Age = _age,
            Start = _start,
            Known = _known,
            IsPatient = _options.IsPatient,
            Writes = writes,
            LockedAt = lockedAt,
            Fence = Fence,
            ReadKeys = readKeys,
            ReadRanges = _reads.Ranges.Count == 0 ? [] : [.. _reads.Ranges],     // a scan that ends while this goes on narrows its own
        };
    }

    // R62. A key of a table that has no moment of its own is derived from a row that has one, as an entry of a plain index is.
    private Timestamp[] AddRowMoments(KeyWrite[] writes, Timestamp[] moments)
    {
        moments = moments.Length > 0 ? moments : new Timestamp[writes.Length];
        for (int i = 0; i < writes.Length; i++)
        {
            if (moments[i].IsZero && NamespaceKey.NamespaceOf(writes[i].Key.Span) == KeyNamespace.Tables)
                moments[i] = _rows!.Find(writes[i].KeyArray()).Moment is { IsZero: false } own
                    ? own : Timestamp.Later(_rows.Newest, _start);
        }

        return moments;
    }

    /// <summary>
    /// Reads keys ahead, side by side: those that the run before has read one after the other. They count as read when they are asked for.
    /// </summary>
    public async ValueTask ReadAheadAsync(IReadOnlyList<byte[]> keys, CancellationToken cancellationToken)
    {
        List<ReadOnlyMemory<byte>> asked = new(keys.Count);
        foreach (byte[] key in keys)
            asked.Add(key);
        using Deadline deadline = StartDeadline(cancellationToken);
        try
        {
            byte[]?[] values = await MultiGet.RunAsync(_context.Router, asked, _start, _context.Limits.ScanPageBytesMax, fromNearest: false,
                deadline, _reads.Expiring).ConfigureAwait(false);
            _reads.SetAhead(keys, values);
        }
        catch (ShardForgeException)
        {
            // The read itself will tell.
        }
    }

    /// <summary>The snapshot moved on after this was read, or locked: a lock may have been lost in between.</summary>
    /// <exception cref="TransactionConflictException">It has changed between that moment and the snapshot.</exception>
    public async ValueTask ValidateUpToStartAsync(IReadOnlyList<ReadOnlyMemory<byte>> keys, IReadOnlyList<PlacedRange> ranges,
        Timestamp readAt, CancellationToken cancellationToken)
    {
        using Deadline deadline = StartDeadline(cancellationToken);
        CommitSpec spec = new() { Id = _id, Age = _age, Start = readAt, Known = _known, Writes = [], ReadKeys = keys, ReadRanges = ranges };
        await new ReadValidation(_context, spec, _start).RunAsync(deadline).ConfigureAwait(false);
    }

    /// <summary>Moves the snapshot to a later moment at which everything that was read or written is as it was.</summary>
    /// <remarks><paramref name="isOwn"/>: keys, and starts of ranges, that only the caller writes. They are not checked.</remarks>
    /// <exception cref="TransactionConflictException">Something has changed. The snapshot stays.</exception>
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

    /// <summary>For a caller that works or waits past the transaction.</summary>
    public void CheckInTime()
    {
        CheckOpen();
        if (IsOverdue)
            throw TransactionContext.TimedOut(_options, null);
    }

    /// <summary>Ends it; its locks go. Does nothing where it has ended already.</summary>
    public void Rollback()
    {
        if (Committed is null && Touched.Count == 0 && _writes.Count + LockCount + _reads.Keys.Count > 0)
            Touched = [.. _writes.Keys, .. _locks.Held.Keys, .. _reads.Keys];
        _state = State.Ended;
        _snapshot.Dispose();
        _locks.Release([]);
        _rows?.End();
        _writes.Clear();
        OnEnd?.Invoke();
        OnEnd = null;
    }

    /// <summary>Throws where the transaction has ended.</summary>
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

    // A step of the transaction among the calls of the node. One that holds locks does not wait for its place: those who wait for the locks
    // would keep it out. Null: it did not enter.
    private async ValueTask<CallGate?> EnterAsync(long bytes, Deadline deadline)
    {
        if (!_locks.IsEmpty || _rows is { IsEmpty: false })
            return null;
        CallGate calls = _context.Gates.Of(bytes);
        await calls.EnterAsync(bytes, deadline, isUnderWay: true).ConfigureAwait(false);
        return calls;
    }

    private bool IsOutOfTime(ShardForgeException error) =>
        error is ShardUnavailableException or OverloadedException && _context.TimeLeft(_options, _begun) == TimeSpan.Zero;

    /// <summary>Starts the deadline of one step, within the time of the transaction.</summary>
    internal Deadline StartDeadline(CancellationToken cancellationToken) => _context.StartDeadline(_options, _begun, cancellationToken);
}
