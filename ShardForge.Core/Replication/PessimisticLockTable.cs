namespace ShardForge.Replication;

/// <summary>
/// The pessimistic locks of a shard (R20): which transaction holds a key, and which ones are queued for it. In the leader's memory alone.
/// </summary>
/// <remarks><code>
/// key | holder | waiter | waiter ...        a queue position for each; the first one holds the key
/// key | shared | shared | waiter ...        several hold it together; one of them that wants it alone queues a second position
/// </code>
/// Waiters are served in the order in which they came, but for two kinds that are queued by their age, the oldest first: transactions that
/// run again, and those that hold another key already. The oldest never gives up in a deadlock, so what a younger one lets go of there has
/// to come to it, not to those who came to that one key earlier and are in the next deadlock with it.
/// <para>Pessimistic locks make conflicts rare, they do not rule them out: what was read under one is checked again at the commit. So a
/// lock that is lost (with the leadership, or because its owner was silent for too long) costs a conflict at most, and nothing of this
/// table is replicated.</para>
/// <para>Invariants: no queue is empty; held positions come first; a position is in its key's queue and with its owner, or in
/// neither.</para>
/// <para>Threads: safe for concurrent use. Under the table's lock only memory is touched; whoever gets a key is woken outside of it. There
/// is no timer: whoever waits asks again before long, and that is when an owner's silence is noticed.</para></remarks>
internal sealed class PessimisticLockTable(
    TimeProvider timeProvider, TimeSpan ownerLife, int positionsMax, TaskCreationOptions continuations)
{
    // A waiter asks again far more often. One that has left loses its position, or the lock where it has just got it, so that nobody waits
    // for its silence as for a holder's.
    private static readonly TimeSpan s_waiterLife = TimeSpan.FromSeconds(1), s_untakenLife = TimeSpan.FromMilliseconds(250);

    // What comes later than so many releases is noticed by its owner's silence.
    private const int ReleasedMax = 4_096;

    private readonly Lock _gate = new();
    private readonly Dictionary<byte[], List<QueuePosition>> _queues = new(KeyComparer.Instance);
    private readonly Dictionary<OperationId, LockOwner> _owners = [];

    // A cancelled request for a lock may come after the release that its sender sent behind it. By hash: one that is taken for another
    // asks once more, that is all.
    private readonly HashSet<(OperationId Id, int KeyHash)> _released = [];
    private readonly Queue<(OperationId Id, int KeyHash)> _releasedInOrder = [];
    private int _count;
    private bool _isLost;
    private Drain? _drain;

    /// <summary>Nobody holds or waits.</summary>
    public bool IsEmpty => Volatile.Read(ref _count) == 0;

    /// <summary>See <see cref="WaitForDrainAsync"/>.</summary>
    public bool IsDraining => Volatile.Read(ref _drain) is not null;

    /// <summary>Locks that are held or waited for.</summary>
    public int Count => Volatile.Read(ref _count);

    /// <summary>Queues for a key, or finds the position that the transaction has already.</summary>
    /// <param name="key">The key.</param>
    /// <param name="id">The transaction.</param>
    /// <param name="age">Its age.</param>
    /// <param name="order">Behind whom it comes: behind those with the same or a lower one.</param>
    /// <returns>The position; null: there are too many.</returns>
    public QueuePosition? Enter(ReadOnlySpan<byte> key, OperationId id, Timestamp age, Timestamp order)
    {
        List<QueuePosition>? granted = null;
        QueuePosition? position;
        lock (_gate)
            position = EnterLocked(key, id, age, order, isShared: false, ref granted);
        Wake(granted);
        return position;
    }

    /// <summary>
    /// As <see cref="Enter"/>, for a request whose sender gives the lock back by <see cref="Release(OperationId, ReadOnlySpan{byte})"/>.
    /// </summary>
    /// <param name="key">The key.</param>
    /// <param name="id">The transaction.</param>
    /// <param name="age">Its age.</param>
    /// <param name="order">As there.</param>
    /// <param name="wasReleased">A release was here first: nothing was entered, since nobody may be there to hold it. Who is there asks
    /// again.</param>
    /// <param name="isShared">Others may hold it in the same way.</param>
    public QueuePosition? EnterUnlessReleased(
        ReadOnlySpan<byte> key, OperationId id, Timestamp age, Timestamp order, out bool wasReleased, bool isShared = false)
    {
        List<QueuePosition>? granted = null;
        QueuePosition? position;
        lock (_gate)
        {
            wasReleased = _released.Remove((id, KeyComparer.Instance.GetHashCode(key)));
            position = wasReleased ? null : EnterLocked(key, id, age, order, isShared, ref granted);
        }

        Wake(granted);
        return position;
    }

    /// <summary>Somebody begins or ends to wait for a lock here, and will take it at once.</summary>
    public void NoteWaiter(QueuePosition position, int change)
    {
        lock (_gate)
            position.WaiterCount += change;
    }

    /// <summary>Whose lock keeps others from writing a key; null: nobody's, or the transaction's own.</summary>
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
    /// Whom a waiter waits for: who holds the key; null: the waiter itself, or it is gone. Not who is before it in the queue: one that
    /// waits there and holds nothing would be in circles that its giving up does not end, and whoever holds what a circle needs is found
    /// through the holders alone.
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

    /// <summary>Gives up a transaction's lock on a key, held, waited for, or still on its way here.</summary>
    public void Release(OperationId id, ReadOnlySpan<byte> key)
    {
        List<QueuePosition>? granted = null;
        lock (_gate)
        {
            // Where there is one, too: its owner may have asked for it once more.
            NoteReleasedLocked((id, KeyComparer.Instance.GetHashCode(key)));
            while (FindLocked(id, key) is { } position)
            {
                RemoveLocked(position, ref granted);
                if (!position.IsShared)
                    break;
            }
        }

        Wake(granted);
    }

    /// <summary>Gives up all locks of a transaction.</summary>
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

    /// <summary>R19: the owner is alive.</summary>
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

    // ---- before the leadership goes elsewhere

    /// <summary>Whether somebody has held a lock for longer than that.</summary>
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
    /// Waits until all locks are given back, or that long. Who has none here waits meanwhile, and as long again for the leadership to go:
    /// see <see cref="WaitForDrainAsync"/>.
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

    /// <summary>Holds up a transaction that has no lock here while the others give theirs back.</summary>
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

    /// <summary>The leadership, or the range that it is of, is no more: whoever waits looks elsewhere.</summary>
    /// <param name="isFinal">Nobody can queue from now on.</param>
    public void Lose(bool isFinal)
    {
        QueuePosition[] lost;
        lock (_gate)
        {
            _isLost |= isFinal;
            lost = [.. _queues.Values.SelectMany(static queue => queue)];
            _queues.Clear();
            _owners.Clear();
            Volatile.Write(ref _count, 0);
            _drain?.End();
            _drain = null;
        }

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
        ReadOnlySpan<byte> key, OperationId id, Timestamp age, Timestamp order, bool isShared, ref List<QueuePosition>? granted)
    {
        long now = timeProvider.GetTimestamp();
        if (_owners.TryGetValue(id, out LockOwner? owner))
            owner.Heard = now;
        Dictionary<byte[], List<QueuePosition>>.AlternateLookup<ReadOnlySpan<byte>> queues =
            _queues.GetAlternateLookup<ReadOnlySpan<byte>>();
        if (queues.TryGetValue(key, out List<QueuePosition>? queue))
        {
            DropSilentLocked(queue, ref granted);
            if (FindOwn(queue, owner, isShared) is { } there)
            {
                there.IsTaken |= there.IsHeld;
                return there;
            }
        }

        if (_count >= positionsMax || _isLost)
            return null;
        // The key's last lock may just have gone, and the asker's with it.
        owner = CountInLocked(id, age, now);
        if (queue is null or [])
            return AddFirstLocked(key.ToArray(), owner, order, now, isShared);

        QueuePosition entered = new(queue[0].Key, owner, order, now, continuations) { IsShared = isShared };

        // As in PostgreSQL, who can join the holders, or is one of them, passes those who wait.
        bool passes = queue[0].IsShared && (isShared || FindOwn(queue, owner, mayBeShared: true) is { IsHeld: true });
        int place = queue.Count;
        while (place > 0 && !queue[place - 1].IsHeld && (passes || queue[place - 1].Order > order))
            place--;
        queue.Insert(place, entered);
        owner.Positions.Add(entered);
        GrantLocked(queue, ref granted);
        entered.IsTaken = entered.IsHeld;
        return entered;
    }

    /// <summary>A transaction is about to get one more position.</summary>
    private LockOwner CountInLocked(OperationId id, Timestamp age, long now)
    {
        if (!_owners.TryGetValue(id, out LockOwner? owner))
            _owners.Add(id, owner = new LockOwner(id, age, now));
        owner.Heard = now;
        Volatile.Write(ref _count, _count + 1);
        return owner;
    }

    private QueuePosition AddFirstLocked(byte[] key, LockOwner owner, Timestamp order, long now, bool isShared)
    {
        QueuePosition only = new(key, owner, order, now, continuations: null)
        {
            IsShared = isShared,
            IsHeld = true,
            IsTaken = true,
            GrantedAt = now,
        };
        _queues.Add(key, [only]);
        owner.Positions.Add(only);
        return only;
    }

    private static QueuePosition? FindOwn(List<QueuePosition> queue, LockOwner? owner, bool mayBeShared)
    {
        foreach (QueuePosition position in queue)
        {
            if (position.Owner == owner && (mayBeShared || !position.IsShared))
                return position;
        }

        return null;
    }

    private void DropSilentLocked(List<QueuePosition> queue, ref List<QueuePosition>? granted)
    {
        long now = timeProvider.GetTimestamp();
        for (int at = 0; at < queue.Count && queue[at].IsHeld;)
        {
            if (IsSilent(queue[at], now))
                RemoveLocked(queue[at], ref granted);
            else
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
        while (NextToGrant(queue) is { } first)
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

    /// <summary>The first waiter, if the holders leave room for it. The only holder of a shared lock comes before it.</summary>
    private static QueuePosition? NextToGrant(List<QueuePosition> queue)
    {
        int held = queue.FindIndex(static position => !position.IsHeld);
        if (held <= 0 || !queue[held - 1].IsShared)
            return held == 0 ? queue[0] : null;
        for (int at = held; held == 1 && at < queue.Count; at++)
        {
            if (queue[at].Owner != queue[0].Owner)
                continue;
            (queue[1], queue[at]) = (queue[at], queue[1]);
            return queue[1];
        }

        return queue[held].IsShared ? queue[held] : null;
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

    /// <summary>From the wish to have no locks until the leadership has gone, or will not go.</summary>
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

/// <summary>A transaction's place in the queue of a key; the first one holds the key.</summary>
/// <remarks><paramref name="continuations"/>: how its waiter is woken; null: it holds the key from the start.</remarks>
internal sealed class QueuePosition(byte[] key, LockOwner owner, Timestamp order, long enteredAt, TaskCreationOptions? continuations)
{
    private readonly TaskCompletionSource<bool>? _granted = continuations is { } woken ? new(woken) : null;

    public byte[] Key => key;

    public LockOwner Owner => owner;

    public Timestamp Order => order;

    public long EnteredAt => enteredAt;

    public bool IsShared { get; init; }

    /// <summary>Guarded by the table.</summary>
    public bool IsHeld { get; set; }

    /// <summary>Its owner knows that it is held. Guarded by the table.</summary>
    public bool IsTaken { get; set; }

    /// <summary>Guarded by the table.</summary>
    public long GrantedAt { get; set; }

    /// <summary>Who waits for it right now. Guarded by the table.</summary>
    public int WaiterCount { get; set; }

    /// <summary>True: it is held. False: it was lost with the leadership.</summary>
    public Task<bool> Granted => _granted?.Task ?? Task.FromResult(true);

    public void Complete(bool isHeld) => _granted?.TrySetResult(isHeld);
}

/// <summary>A transaction that holds pessimistic locks, or waits for them. Guarded by the table.</summary>
internal sealed class LockOwner(OperationId id, Timestamp age, long heard)
{
    public OperationId Id => id;

    /// <summary>The first oracle timestamp of its call, over all of its runs (R20).</summary>
    public Timestamp Age => age;

    public long Heard { get; set; } = heard;

    public List<QueuePosition> Positions { get; } = new(1);
}
