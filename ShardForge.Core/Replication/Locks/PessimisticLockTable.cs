namespace ShardForge.Replication.Locks;

/// <summary>
/// A shard's pessimistic locks (R20): the holders and the wait queue of each key. The table exists only in the leader's memory.
/// </summary>
/// <remarks>
/// <code>
/// key | holder | waiter | waiter ...        one queue position each; the first holds the lock
/// </code>
/// <para>Waiters are served in arrival order, except that retried transactions and those that already hold another key queue by age, oldest
/// first. The oldest transaction never loses a deadlock, so a lock that a younger victim releases must go to it. Giving that lock to an
/// earlier arrival would only start the next deadlock.</para>
/// <para>The table is not replicated. It is rebuilt from the nodes' reports before it grants a lock (R60), and a silent holder is dropped
/// only after the nodes were asked about it (R102).</para>
/// <para>Invariants: no queue is empty; held positions come first; a position is in both its key's queue and its owner's list, or in
/// neither.</para>
/// <para>Thread-safe; waiters are woken outside the table's lock. There is no timer: waiters ask again regularly, and silent owners are
/// detected then.</para>
/// </remarks>
internal sealed class PessimisticLockTable(
    TimeProvider timeProvider, TimeSpan ownerLife, int positionsMax, TaskCreationOptions continuations)
{
    // Waiters ask again far more often than this. A waiter that has gone away loses its position, or a lock it was just granted, sooner
    // than a holder would.
    private static readonly TimeSpan s_waiterLife = TimeSpan.FromSeconds(1), s_untakenLife = TimeSpan.FromMilliseconds(250);

    // The number of releases remembered. A request delayed past this many takes a lock, which then expires with its owner's silence.
    private const int ReleasedMax = 4_096;

    private readonly Lock _gate = new();
    private readonly Dictionary<byte[], List<QueuePosition>> _queues = new(KeyComparer.Instance);
    private readonly Dictionary<OperationId, LockOwner> _owners = [];

    // Recent releases, because a cancelled lock request may arrive after the release that was sent behind it. Keys are stored as hashes; a
    // collision only costs a repeated request.
    private readonly HashSet<(OperationId Id, int KeyHash)> _released = [];
    private readonly Queue<(OperationId Id, int KeyHash)> _releasedInOrder = [];
    private int _count;
    private bool _isLost;
    private Drain? _drain;
    private TaskCompletionSource? _recovery;
    private Task _review = Task.CompletedTask;

    public ILockHolders? Holders { get; init; }

    /// <summary>Whether the table knows the locks that were granted before it was created or last dropped, or need not know them.</summary>
    public bool IsRecovered => Volatile.Read(ref _recovery) is { Task.IsCompleted: true } || Holders is null;

    /// <summary>Whether no lock is held or awaited.</summary>
    public bool IsEmpty => Volatile.Read(ref _count) == 0;

    /// <summary>Whether new transactions are being held up for a leadership transfer; see <see cref="WaitForDrainAsync"/>.</summary>
    public bool IsDraining => Volatile.Read(ref _drain) is not null;

    /// <summary>The number of queue positions, held or waiting.</summary>
    public int Count => Volatile.Read(ref _count);

    /// <summary>Queues a transaction for a key, or finds the position that it already has.</summary>
    /// <param name="key">The key.</param>
    /// <param name="id">The transaction.</param>
    /// <param name="age">The transaction's age.</param>
    /// <param name="order">The sort key in the queue. The position goes behind those with an equal or lower order.</param>
    /// <returns>The position, or null if the table is full or the leadership is lost.</returns>
    public QueuePosition? Enter(ReadOnlySpan<byte> key, OperationId id, Timestamp age, Timestamp order)
    {
        List<QueuePosition>? granted = null;
        QueuePosition? position;
        lock (_gate)
            position = EnterLocked(key, id, age, order, ref granted);
        Wake(granted);
        return position;
    }

    /// <summary>
    /// Like <see cref="Enter"/>, for a request that its sender's <see cref="Release(OperationId, ReadOnlySpan{byte})"/> may overtake.
    /// </summary>
    /// <param name="key">The key.</param>
    /// <param name="id">The transaction.</param>
    /// <param name="age">The transaction's age.</param>
    /// <param name="order">The sort key in the queue.</param>
    /// <param name="wasReleased">Whether a release arrived first. Nothing is queued then; a sender that still wants the lock asks
    /// again.</param>
    public QueuePosition? EnterUnlessReleased(ReadOnlySpan<byte> key, OperationId id, Timestamp age, Timestamp order, out bool wasReleased)
    {
        List<QueuePosition>? granted = null;
        QueuePosition? position;
        lock (_gate)
        {
            wasReleased = _released.Remove((id, KeyComparer.Instance.GetHashCode(key)));
            position = wasReleased ? null : EnterLocked(key, id, age, order, ref granted);
        }

        Wake(granted);
        return position;
    }

    /// <summary>
    /// Counts a request that starts or stops waiting on a position. A lock granted to an active waiter counts as taken at once.
    /// </summary>
    public void NoteWaiter(QueuePosition position, int change)
    {
        lock (_gate)
            position.WaiterCount += change;
    }

    /// <summary>Returns another transaction whose lock blocks a write of the key, or null if there is none.</summary>
    public LockOwner? FindHolder(ReadOnlySpan<byte> key, OperationId id)
    {
        if (IsEmpty)
            return null;
        List<QueuePosition>? granted = null;
        LockOwner? holder;
        lock (_gate)
        {
            if (!_queues.GetAlternateLookup<ReadOnlySpan<byte>>().TryGetValue(key, out List<QueuePosition>? queue))
                return null;
            if (queue is [var only] && only.Owner.Id == id)
                return null;
            DropSilentLocked(queue, ref granted);
            holder = OtherHolder(queue, id);
        }

        Wake(granted);
        return holder;
    }

    /// <summary>
    /// Returns the holder that a waiter waits for, or null if the position is granted or gone. Waiters further ahead in the queue are not
    /// reported. One that holds nothing would appear in deadlock cycles that aborting it cannot break, and every real cycle can be found
    /// through holders alone.
    /// </summary>
    public LockOwner? FindHolder(QueuePosition position)
    {
        lock (_gate)
        {
            if (position.IsHeld || !_queues.TryGetValue(position.Key, out List<QueuePosition>? queue) || !queue.Contains(position))
                return null;
            return OtherHolder(queue, position.Owner.Id);
        }
    }

    /// <summary>Releases a transaction's lock on a key, whether it is held, awaited, or its request has not arrived yet.</summary>
    public void Release(OperationId id, ReadOnlySpan<byte> key)
    {
        List<QueuePosition>? granted = null;
        lock (_gate)
        {
            // Remember the release even if a position exists, because a repeated request may still be in flight.
            NoteReleasedLocked((id, KeyComparer.Instance.GetHashCode(key)));
            if (FindLocked(id, key) is { } position)
                RemoveLocked(position, ref granted);
        }

        Wake(granted);
    }

    /// <summary>Releases all locks of a transaction.</summary>
    public void Release(OperationId id)
    {
        if (IsEmpty)
            return;
        List<QueuePosition>? granted = null;
        lock (_gate)
        {
            LockOwner? owner = _owners.GetValueOrDefault(id);
            while (owner?.Positions is [.., var last])
                RemoveLocked(last, ref granted);
        }

        Wake(granted);
    }

    /// <summary>Releases a transaction's locks on all keys but one.</summary>
    public void ReleaseOthers(OperationId id, byte[] key)
    {
        List<QueuePosition>? granted = null;
        lock (_gate)
        {
            LockOwner? owner = _owners.GetValueOrDefault(id);
            while (owner?.Positions.Find(position => !position.Key.AsSpan().SequenceEqual(key)) is { } other)
                RemoveLocked(other, ref granted);
        }

        Wake(granted);
    }

    /// <summary>Records a heartbeat from a lock owner (R19).</summary>
    public void Heard(OperationId id)
    {
        if (IsEmpty)
            return;
        lock (_gate)
        {
            if (_owners.TryGetValue(id, out LockOwner? owner))
                owner.Heard = timeProvider.GetTimestamp();
        }
    }

    /// <summary>Marks a granted lock as known to its owner. Returns false if it is not held, so that the owner has to ask again.</summary>
    public bool TryTake(QueuePosition position)
    {
        lock (_gate)
        {
            position.IsTaken = position.IsHeld;
            return position.IsHeld && IsRecovered;
        }
    }

    // ---- recovery

    /// <summary>Starts rebuilding the table, or joins that. The task also ends if the table is dropped again meanwhile.</summary>
    public Task RecoverAsync(Func<SlotRange> findSlots)
    {
        TaskCompletionSource recovery;
        lock (_gate)
        {
            if (_recovery is not null)
                return _recovery.Task;
            Volatile.Write(ref _recovery, recovery = new(TaskCreationOptions.RunContinuationsAsynchronously));
        }

        _ = RestoreAsync(recovery, findSlots());
        return recovery.Task;
    }

    private async Task RestoreAsync(TaskCompletionSource recovery, SlotRange slots)
    {
        if (await Holders!.FindKeyLocksAsync(slots).ConfigureAwait(false) is not { } locks)
            return;
        QueuePosition[] early;
        lock (_gate)
        {
            if (_recovery != recovery || _isLost)
            {
                recovery.TrySetResult();
                return;
            }

            // A request may have entered just after the table was dropped. It has not got its lock, and asks again.
            early = ClearLocked();
            long now = timeProvider.GetTimestamp();
            foreach (ReportedKeyLock held in locks)
            {
                // The release may have overtaken the report.
                if (_released.Contains((held.Transaction, KeyComparer.Instance.GetHashCode(held.Key.AsSpan()))))
                    continue;

                // A node that begins a lease during the roll call answers twice.
                if (_queues.GetValueOrDefault(held.Key)?.Exists(each => each.Owner.Id == held.Transaction) == true)
                    continue;

                LockOwner owner = CountInLocked(held.Transaction, held.Age, now);
                if (!_queues.TryGetValue(held.Key, out List<QueuePosition>? queue))
                    _queues.Add(held.Key, queue = []);
                queue.Add(Hold(held.Key, owner, held.Age, now));
            }

            recovery.TrySetResult();
        }

        Array.ForEach(early, static position => position.Complete(isHeld: false));
    }

    private QueuePosition[] ClearLocked()
    {
        QueuePosition[] cleared = [.. _queues.Values.SelectMany(static queue => queue)];
        Array.ForEach(cleared, static position => position.IsHeld = false);
        _queues.Clear();
        _owners.Clear();
        Volatile.Write(ref _count, 0);
        return cleared;
    }

    private async Task ReviewAsync(LockOwner[] silent)
    {
        await Task.CompletedTask.ConfigureAwait(ConfigureAwaitOptions.ForceYielding);
        if (await Holders!.FindOpenAsync(Array.ConvertAll(silent, static owner => owner.Id)).ConfigureAwait(false) is not { } open)
            return;
        foreach (LockOwner owner in silent)
        {
            if (open.Contains(owner.Id))
                Heard(owner.Id);
            else
                Release(owner.Id);
        }
    }

    // ---- draining before a leadership transfer

    /// <summary>Whether any live owner has held a lock for longer than the given time.</summary>
    public bool IsHeldLongerThan(TimeSpan time)
    {
        long now = timeProvider.GetTimestamp();
        lock (_gate)
        {
            foreach (List<QueuePosition> queue in _queues.Values)
            {
                if (queue[0].IsHeld && !IsSilent(queue[0], now) && timeProvider.GetElapsedTime(queue[0].GrantedAt, now) > time)
                    return true;
            }
        }

        return false;
    }

    /// <summary>
    /// Waits until all locks are released, or for at most <paramref name="longest"/>. Transactions without a lock here are held up for
    /// twice that time, to cover the transfer too; see <see cref="WaitForDrainAsync"/>.
    /// </summary>
    public async ValueTask DrainAsync(TimeSpan longest, CancellationToken cancellationToken)
    {
        Drain drain = new(timeProvider.GetTimestamp(), 2 * longest);
        lock (_gate)
        {
            if (_count == 0 || _isLost)
                return;
            _drain?.End();
            _drain = drain;
        }

        await WaitAsync(drain.Drained, longest, cancellationToken).ConfigureAwait(false);
    }

    /// <summary>Holds up a transaction that has no lock here while a drain is in progress.</summary>
    public async ValueTask WaitForDrainAsync(OperationId id, CancellationToken cancellationToken)
    {
        Drain? drain = Volatile.Read(ref _drain);
        if (drain is null)
            return;
        lock (_gate)
        {
            if (_owners.ContainsKey(id))
                return;
        }

        TimeSpan left = drain.Longest - timeProvider.GetElapsedTime(drain.BegunAt);
        if (left > TimeSpan.Zero)
            await WaitAsync(drain.Over, left, cancellationToken).ConfigureAwait(false);
        Interlocked.CompareExchange(ref _drain, null, drain);
    }

    private async ValueTask WaitAsync(Task task, TimeSpan longest, CancellationToken cancellationToken)
    {
        await task.WaitAsync(longest, timeProvider, cancellationToken).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        cancellationToken.ThrowIfCancellationRequested();
    }

    /// <summary>Drops all locks because the leadership or the shard's range has changed. Waiters are woken to retry.</summary>
    /// <param name="isFinal">Whether the table refuses all further requests.</param>
    public void Lose(bool isFinal)
    {
        QueuePosition[] lost;
        TaskCompletionSource? recovery;
        lock (_gate)
        {
            recovery = Interlocked.Exchange(ref _recovery, null);
            _isLost |= isFinal;
            lost = ClearLocked();
            _drain?.End();
            _drain = null;
        }

        recovery?.TrySetResult();
        foreach (QueuePosition position in lost)
            position.Complete(isHeld: false);
    }

    private QueuePosition? FindLocked(OperationId id, ReadOnlySpan<byte> key)
    {
        if (_owners.TryGetValue(id, out LockOwner? owner))
        {
            foreach (QueuePosition position in owner.Positions)
            {
                if (position.Key.AsSpan().SequenceEqual(key))
                    return position;
            }
        }

        return null;
    }

    private void NoteReleasedLocked((OperationId Id, int KeyHash) released)
    {
        if (!_released.Add(released))
            return;
        _releasedInOrder.Enqueue(released);
        if (_releasedInOrder.Count > ReleasedMax)
            _released.Remove(_releasedInOrder.Dequeue());
    }

    private static LockOwner? OtherHolder(List<QueuePosition> queue, OperationId id)
    {
        for (int i = 0; i < queue.Count && queue[i].IsHeld; i++)
        {
            if (queue[i].Owner.Id != id)
                return queue[i].Owner;
        }

        return null;
    }

    private QueuePosition? EnterLocked(
        ReadOnlySpan<byte> key, OperationId id, Timestamp age, Timestamp order, ref List<QueuePosition>? granted)
    {
        long now = timeProvider.GetTimestamp();
        if (_owners.TryGetValue(id, out LockOwner? owner))
            owner.Heard = now;
        Dictionary<byte[], List<QueuePosition>>.AlternateLookup<ReadOnlySpan<byte>> queues =
            _queues.GetAlternateLookup<ReadOnlySpan<byte>>();
        if (queues.TryGetValue(key, out List<QueuePosition>? queue))
        {
            DropSilentLocked(queue, ref granted);
            if (FindOwn(queue, owner) is { } there)
            {
                there.IsTaken |= there.IsHeld;
                return there;
            }
        }

        if (_count >= positionsMax || _isLost)
            return null;
        // Dropping silent holders may have removed the key's queue, and this transaction's owner entry too.
        owner = CountInLocked(id, age, now);
        if (queue is null or [])
            return AddFirstLocked(key.ToArray(), owner, order, now);

        QueuePosition entered = new(queue[0].Key, owner, order, now, continuations);
        int place = queue.Count;
        while (place > 0 && !queue[place - 1].IsHeld && queue[place - 1].Order > order)
            place--;
        queue.Insert(place, entered);
        owner.Positions.Add(entered);
        GrantLocked(queue, ref granted);
        entered.IsTaken = entered.IsHeld;
        return entered;
    }

    /// <summary>Counts a new position, and returns its owner's entry, which is created if needed.</summary>
    private LockOwner CountInLocked(OperationId id, Timestamp age, long now)
    {
        if (!_owners.TryGetValue(id, out LockOwner? owner))
            _owners.Add(id, owner = new LockOwner(id, age, now));
        owner.Heard = now;
        Volatile.Write(ref _count, _count + 1);
        return owner;
    }

    private QueuePosition AddFirstLocked(byte[] key, LockOwner owner, Timestamp order, long now)
    {
        QueuePosition only = Hold(key, owner, order, now);
        _queues.Add(key, [only]);
        return only;
    }

    private static QueuePosition Hold(byte[] key, LockOwner owner, Timestamp order, long now)
    {
        QueuePosition held = new(key, owner, order, now, continuations: null)
        {
            IsHeld = true,
            IsTaken = true,
            GrantedAt = now,
        };
        owner.Positions.Add(held);
        return held;
    }

    private static QueuePosition? FindOwn(List<QueuePosition> queue, LockOwner? owner)
    {
        foreach (QueuePosition position in queue)
        {
            if (position.Owner == owner)
                return position;
        }

        return null;
    }

    private void DropSilentLocked(List<QueuePosition> queue, ref List<QueuePosition>? granted)
    {
        long now = timeProvider.GetTimestamp();
        for (int at = 0; at < queue.Count && queue[at].IsHeld;)
        {
            bool isSilent = IsSilent(queue[at], now);
            if (isSilent && (!queue[at].IsTaken || Holders is null))
            {
                RemoveLocked(queue[at], ref granted);
                continue;
            }

            if (isSilent && _review.IsCompleted)
                _review = ReviewAsync([.. _owners.Values.Where(owner => timeProvider.GetElapsedTime(owner.Heard, now) >= ownerLife)]);
            at++;
        }
    }

    private bool IsSilent(QueuePosition first, long now) =>
        timeProvider.GetElapsedTime(first.Owner.Heard, now) >= ownerLife
        || (!first.IsTaken && timeProvider.GetElapsedTime(first.GrantedAt, now) >= s_untakenLife);

    private void RemoveLocked(QueuePosition position, ref List<QueuePosition>? granted)
    {
        List<QueuePosition> queue = _queues[position.Key];
        TakeOutLocked(queue, position);
        if (queue.Count > 0)
            GrantLocked(queue, ref granted);
    }

    private void GrantLocked(List<QueuePosition> queue, ref List<QueuePosition>? granted)
    {
        long now = timeProvider.GetTimestamp();
        while (queue is [{ IsHeld: false } first, ..])
        {
            if (timeProvider.GetElapsedTime(first.Owner.Heard, now) >= s_waiterLife)
            {
                TakeOutLocked(queue, first);
                continue;
            }

            first.IsHeld = true;
            first.IsTaken = first.WaiterCount > 0;
            first.GrantedAt = now;
            (granted ??= []).Add(first);
        }
    }

    private void TakeOutLocked(List<QueuePosition> queue, QueuePosition position)
    {
        Invariant.Require(queue.Remove(position));
        position.IsHeld = false;
        position.Owner.Positions.RemoveAt(position.Owner.Positions.LastIndexOf(position));
        if (position.Owner.Positions.Count == 0)
            _owners.Remove(position.Owner.Id);
        if (queue.Count == 0)
            _queues.Remove(position.Key);
        Volatile.Write(ref _count, _count - 1);
        if (_count == 0)
            _drain?.NoteEmpty();
    }

    private static void Wake(List<QueuePosition>? granted) => granted?.ForEach(static position => position.Complete(isHeld: true));

    /// <summary>The state of a drain, from its start until the leadership transfer has happened or timed out.</summary>
    private sealed class Drain(long begunAt, TimeSpan longest)
    {
        private readonly TaskCompletionSource _drained = new(TaskCreationOptions.RunContinuationsAsynchronously);
        private readonly TaskCompletionSource _over = new(TaskCreationOptions.RunContinuationsAsynchronously);

        public long BegunAt => begunAt;

        public TimeSpan Longest => longest;

        public Task Drained => _drained.Task;

        public Task Over => _over.Task;

        public void NoteEmpty() => _drained.TrySetResult();

        public void End()
        {
            _drained.TrySetResult();
            _over.TrySetResult();
        }
    }
}

/// <summary>A transaction's position in a key's lock queue, either holding the lock or waiting for it.</summary>
/// <remarks><paramref name="continuations"/> says how the waiter is woken, and is null if the lock is held from the start.</remarks>
internal sealed class QueuePosition(byte[] key, LockOwner owner, Timestamp order, long enteredAt, TaskCreationOptions? continuations)
{
    private readonly TaskCompletionSource<bool>? _granted = continuations is { } woken ? new(woken) : null;

    public byte[] Key => key;

    public LockOwner Owner => owner;

    public Timestamp Order => order;

    public long EnteredAt => enteredAt;

    /// <summary>Whether the lock is granted. Guarded by the table.</summary>
    public bool IsHeld { get; set; }

    /// <summary>Whether the owner knows that the lock is granted. Guarded by the table.</summary>
    public bool IsTaken { get; set; }

    /// <summary>When the lock was granted. Guarded by the table.</summary>
    public long GrantedAt { get; set; }

    /// <summary>The number of requests waiting on this position now. Guarded by the table.</summary>
    public int WaiterCount { get; set; }

    /// <summary>Completes with true when the lock is granted, or with false if the table drops its locks first.</summary>
    public Task<bool> Granted => _granted?.Task ?? Task.FromResult(true);

    public void Complete(bool isHeld) => _granted?.TrySetResult(isHeld);
}

/// <summary>A transaction that holds pessimistic locks, or waits for them. Guarded by the table.</summary>
internal sealed class LockOwner(OperationId id, Timestamp age, long heard)
{
    public OperationId Id => id;

    /// <summary>The oracle timestamp of the transaction's first attempt, which retries keep (R20).</summary>
    public Timestamp Age => age;

    public long Heard { get; set; } = heard;

    public List<QueuePosition> Positions { get; } = new(1);
}
