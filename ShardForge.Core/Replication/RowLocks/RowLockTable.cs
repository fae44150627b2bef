using ShardForge.Replication.Locks;
using ShardForge.Replication.Protocol;

namespace ShardForge.Replication.RowLocks;

/// <summary>The row locks of one shard, in the memory of its leader (R59). Safe for concurrent use.</summary>
/// <remarks>
/// The order of grants is PostgreSQL's. A request that no holder conflicts with is granted at once, even past those that wait. The others
/// are served in order of arrival, except that a holder who wants a stronger mode does not queue behind anybody.
/// <para>Nobody else asks for most new keys, or for most rows of a large statement. So ascending keys stay together as a
/// <see cref="LockRun"/>, and any other new key only points to its owner. A key gets a <see cref="LockedKey"/> with a grant and a queue
/// when a second request comes to it (<see cref="FindLocked"/>).</para>
/// <para>There is no timer. If a request conflicts with a holder that has been silent for <paramref name="ownerLife"/>, the nodes are
/// asked whether it is still open (R102).</para>
/// </remarks>
internal sealed class RowLockTable(ShardShape shape, TimeProvider timeProvider, TimeSpan ownerLife, TaskCreationOptions continuations)
{
    private const int ListedKeysMax = 4_096, ShortQueue = 8, StandingMax = 8_192, RunKeysMin = 32;

    private static readonly RowLockLevel s_keyShare = new(RowLockMode.KeyShare);

    // A recall asks all nodes, so a shard whose rows are often deleted grants standing locks only now and then.
    private static readonly TimeSpan s_standingPause = TimeSpan.FromSeconds(10);

    // Holds the standing locks in the name of all nodes. It is not among the owners, because no silence or request ends it.
    private readonly RowLockOwner _standing = new(new OperationId(ulong.MaxValue, ulong.MaxValue));
    private Task _recall = Task.CompletedTask;
    private long? _recalledAt;

    private readonly Lock _gate = new();

    // A value is a LockedKey, or the RowLockOwner that holds a new key as its writer.
    private readonly Dictionary<byte[], object> _keys = new(KeyComparer.Instance);
    private readonly LockRuns _runs = new();
    private readonly Dictionary<OperationId, RowLockOwner> _owners = [];
    private long _sweptAt = timeProvider.GetTimestamp();
    private long _lastGrant, _lowerCount;
    private int _count;
    private bool _isLost;
    private Task _review = Task.CompletedTask;

    /// <summary>The slot range that the table covers. A split creates a new table.</summary>
    public ShardShape Shape => shape;

    /// <summary>Whether the table is still valid for the shard's current range.</summary>
    public bool IsOf(ShardShape current) => current == shape && !Volatile.Read(ref _isLost);

    /// <summary>Completes when the locks that an earlier leader had granted are restored.</summary>
    public required Task Recovery { get; init; }

    /// <summary>Recognises the transactions of the leader's own node, which keep their locks even if the process stalls.</summary>
    public Func<OperationId, bool>? IsOpenHere { get; init; }

    public ILockHolders? Holders { get; init; }

    /// <summary>The number of keys that are locked.</summary>
    public int Count => Volatile.Read(ref _count);

    /// <summary>The number of keys that have a standing lock.</summary>
    public int StandingCount => _standing.Grants.Count;

    /// <summary>Completes when the last recall of the standing locks has ended.</summary>
    public Task Recall => Volatile.Read(ref _recall);

    /// <summary>The number of releases and downgrades so far.</summary>
    public long LowerCount => Volatile.Read(ref _lowerCount);

    /// <summary>
    /// Grants each requested lock that no holder conflicts with, and marks its result as postponed until the key is read.
    /// </summary>
    public void TryLock(RowLockRequest request, RowLockResult[] results)
    {
        lock (_gate)
        {
            RowLockOwner owner = HearLocked(request.Transaction);
            owner.Start = request.Start;
            owner.LastLockNumber = Math.Max(owner.LastLockNumber, request.Number);
            TrimNewKeysLocked(owner);
            for (int i = 0, runEnd = 0; i < results.Length && request.Number >= owner.NumberMin && !_isLost; i++)
            {
                if (i >= runEnd && request.Step == RowLockStep.Try && TryLockRunLocked(request.Items, i, owner, out runEnd))
                {
                    results.AsSpan(i..runEnd).Fill(new RowLockResult(RowLockOutcome.Postponed));
                    i = runEnd - 1;
                    continue;
                }

                RowLockItem item = request.Items[i];
                if (item.Level == RowLockLevel.Writer && request.Step != RowLockStep.Peek && _runs.Find(item.Key, out _) is null
                    && _keys.TryAdd(item.Key, owner))
                {
                    (owner.NewKeys ??= new(results.Length)).Add(item.Key);
                    owner.NewKeyCount++;
                    results[i] = new RowLockResult(RowLockOutcome.Postponed);
                    continue;
                }

                if (IsBlockedLocked(item.Key, owner.Id, item.Level)
                    || (request.Step == RowLockStep.Wait && owner.Waiter?.Key.Key.AsSpan().SequenceEqual(item.Key) == true))
                {
                    if (item.Level.Mode == RowLockMode.KeyShare
                        && FindLocked(item.Key)!.FindConflict(owner.Id, item.Level) is { Level.FollowsUpdate: true })
                    {
                        results[i] = new RowLockResult(RowLockOutcome.BlockedOnLaterVersion);
                    }

                    continue;
                }

                results[i] = new RowLockResult(request.Step == RowLockStep.Peek ? RowLockOutcome.Present : RowLockOutcome.Postponed);
                if (request.Step != RowLockStep.Peek)
                    GrantLocked(FindOrAddLocked(item.Key), owner, item.Level);
            }

            Volatile.Write(ref _count, CountLocked);
            ForgetIfIdleLocked(owner);
        }
    }

    // Finds the end of the ascending keys of one level that begin at a position, and locks them if they are many and all free.
    private bool TryLockRunLocked(IReadOnlyList<RowLockItem> items, int first, RowLockOwner owner, out int end)
    {
        end = items.Count;
        if (end - first < RunKeysMin)
            return false;
        RowLockItem last = items[first];
        for (end = first + 1; end < items.Count && items[end] is var next && next.Level == last.Level
            && next.Key.AsSpan().SequenceCompareTo(last.Key) > 0; end++)
        {
            last = next;
        }

        if (end - first < RunKeysMin || last.Level.IsNone || !_runs.HasRoom(items[first].Key, last.Key))
            return false;
        LockRun.Member[] keys = new LockRun.Member[end - first];
        for (int i = 0; i < keys.Length; i++)
        {
            keys[i] = new(items[first + i].Key, IsHeld: true, IsCommitting: false);
            if (_keys.Count > 0 && _keys.ContainsKey(keys[i].Key))
                return false;
        }

        _runs.Add(new LockRun(owner, last.Level, keys));
        return true;
    }

    /// <summary>Returns the keys under the request's prefix that SKIP LOCKED passes, or null if the shard has too many locks.</summary>
    public ReadOnlyMemory<byte>[]? ListBlocked(RowLockRequest request)
    {
        RowLockLevel level = request.Items[0].Level;
        long now = timeProvider.GetTimestamp();
        lock (_gate)
        {
            if (CountLocked - StandingCount > ListedKeysMax)
                return null;
            return [.. _keys.Concat(_runs.All.Select(static each => new KeyValuePair<byte[], object>(each.Key, each.Run)))
                .Where(each => each.Key.AsSpan().StartsWith(request.ListedPrefix) && FindBlocker(each.Value) is { } blocker
                && blocker != _standing && !IsSilent(blocker, now)).Select(static each => each.Key)];
        }

        RowLockOwner? FindBlocker(object held) => held switch
        {
            RowLockOwner writer => IfBlocking(writer, RowLockLevel.Writer),
            LockRun run => IfBlocking(run.Owner, run.Level),
            _ => ((LockedKey)held).FindConflict(request.Transaction, level) is { } grant ? IfBlocking(grant.Owner, grant.Level) : null,
        };

        RowLockOwner? IfBlocking(RowLockOwner holder, RowLockLevel held) => holder.Id != request.Transaction && level.ConflictsWith(held)
            && !(level.Mode == RowLockMode.KeyShare && held.FollowsUpdate) ? holder : null;
    }

    /// <summary>Joins the queue of a key, or finds the position that the transaction has there.</summary>
    /// <returns>A task that completes when the wait ends, by a grant or otherwise. The caller tries again then.</returns>
    public Task EnqueueAsync(OperationId transaction, int number, RowLockItem item)
    {
        (byte[] key, RowLockLevel level, _) = item;
        List<TaskCompletionSource>? woken = null;
        Task ended;
        lock (_gate)
        {
            RowLockOwner owner = HearLocked(transaction);
            if (owner.Waiter is { } stale && (stale.Level != level || !stale.Key.Key.AsSpan().SequenceEqual(key)))
                DequeueLocked(owner, ref woken);
            if (owner.Waiter is null && number >= owner.NumberMin && !_isLost && IsBlockedLocked(key, transaction, level))
            {
                LockedKey locked = FindLocked(key)!;
                owner.Waiter = new RowLockWaiter(locked, owner) { Item = item, Woken = new(continuations), LastGrant = _lastGrant };
                (locked.Waiters ??= []).Add(owner.Waiter);
            }

            owner.Waiter?.Item = item;
            ended = owner.Waiter?.Woken.Task ?? Task.CompletedTask;
            ForgetIfIdleLocked(owner);
        }

        Wake(woken);
        return ended;
    }

    /// <summary>Tells whether a transaction is in a queue, and whether the holders that it found there are gone.</summary>
    public bool IsQueued(OperationId transaction, out bool hasMetLaterHolder)
    {
        lock (_gate)
        {
            RowLockWaiter? waiter = _owners.GetValueOrDefault(transaction)?.Waiter;
            hasMetLaterHolder = waiter?.HasMetLaterHolder == true;
            return waiter is not null;
        }
    }

    /// <summary>
    /// Downgrades each lock to the level that the request says was held before, and removes the transaction from its queue.
    /// </summary>
    public void Lower(RowLockRequest request, IReadOnlyList<RowLockItem> items)
    {
        List<TaskCompletionSource>? woken = null;
        lock (_gate)
        {
            RowLockOwner owner = HearLocked(request.Transaction);

            // The sender gave this request up, and may have taken the same locks again since.
            if (request.Number < owner.LastLockNumber)
                return;
            if (request.MayBeOvertaken)
                owner.NumberMin = request.Number;
            DequeueLocked(owner, ref woken);
            foreach (RowLockItem item in items)
            {
                if (FindLocked(item.Key)?.FindGrant(owner.Id) is { } grant && grant.Level.Allows(item.Held))
                    LowerLocked(grant, item.Held, ref woken);
            }

            while (owner.Grants is [.., { Level.IsNone: true }])
                owner.Grants.RemoveAt(owner.Grants.Count - 1);
            ForgetIfIdleLocked(owner);
        }

        Wake(woken);
    }

    /// <summary>
    /// Releases all locks of a transaction, and refuses its requests numbered below <paramref name="numberMin"/> for a while.
    /// </summary>
    public void End(OperationId transaction, int numberMin = 0)
    {
        List<TaskCompletionSource>? woken = null;
        lock (_gate)
        {
            if ((numberMin > 0 ? HearLocked(transaction) : _owners.GetValueOrDefault(transaction)) is not { } owner)
                return;
            owner.NumberMin = numberMin;
            ReleaseLocked(owner, ref woken);
        }

        Wake(woken);
    }

    /// <summary>Gives a transaction the lock that its staged write of a key stands for, so that others can wait for it (R85).</summary>
    public void Impose(OperationId transaction, byte[] key, RowLockLevel level, ulong sequence)
    {
        lock (_gate)
        {
            (RowLockOwner owner, LockedKey locked) = (HearLocked(transaction), FindOrAddLocked(key));
            RowLockLevel without = locked.FindGrant(transaction)?.Level ?? default;
            GrantLocked(locked, owner, level);
            (owner.Imposed ??= []).Add((locked.FindGrant(transaction)!, without, sequence));
        }
    }

    /// <summary>Releases the locks of keys that a transaction has staged, except those that somebody is waiting for.</summary>
    public void Yield(OperationId transaction, WriteRun staged, Func<PackedWrite, bool> keepsLock, Func<PackedWrite, ulong> sequenceOf)
    {
        List<TaskCompletionSource>? woken = null;
        lock (_gate)
        {
            if (!_owners.TryGetValue(transaction, out RowLockOwner? owner))
                return;
            Dictionary<byte[], object>.AlternateLookup<ReadOnlySpan<byte>> keys = _keys.GetAlternateLookup<ReadOnlySpan<byte>>();
            for (int i = 0; i < staged.Length && owner.HasLocks; i++)
            {
                PackedWrite write = staged.Read(i);
                if (keepsLock(write))
                    continue;
                if (_runs.Find(write.Key, out int at) is { } run && run.Owner == owner)
                    _runs.Remove(run, at);
                if (owner is { NewKeyCount: 0, Grants: [] })
                    continue;
                if (keys.TryGetValue(write.Key, out object? held) && held == owner && keys.Remove(write.Key))
                    owner.NewKeyCount--;
                if (held is not LockedKey locked || locked.FindGrant(transaction) is not { } grant)
                    continue;
                if (locked.Waiters is [_, ..])
                    (owner.Imposed ??= []).Add((grant, default, sequenceOf(write)));
                else
                    LowerLocked(grant, default, ref woken);
            }
            owner.Grants.RemoveAll(static grant => grant.Level.IsNone);
            TrimNewKeysLocked(owner);
            Volatile.Write(ref _count, CountLocked);
        }
        Wake(woken);
    }

    /// <summary>Takes back the locks that stand for staged writes which were rolled back.</summary>
    public void ReleaseImposed(OperationId transaction, Func<ulong, bool> isRolledBack)
    {
        List<TaskCompletionSource>? woken = null;
        lock (_gate)
        {
            List<(RowLockGrant Grant, RowLockLevel Without, ulong Sequence)> imposed =
                _owners.GetValueOrDefault(transaction)?.Imposed ?? [];
            for (int i = imposed.Count - 1; i >= 0; i--)
            {
                (RowLockGrant grant, RowLockLevel without, ulong sequence) = imposed[i];
                if (!grant.Level.IsNone && isRolledBack(sequence))
                    LowerLocked(grant, without, ref woken);
            }
            imposed.RemoveAll(each => each.Grant.Level.IsNone || isRolledBack(each.Sequence));
        }
        Wake(woken);
    }

    public void Hear(OperationId transaction)
    {
        lock (_gate)
            _owners.GetValueOrDefault(transaction)?.HeardAt = timeProvider.GetTimestamp();
    }

    /// <summary>Releases the locks of a transaction if its prewrite has taken over from each of them (R95).</summary>
    /// <remarks>An existing row must pass to a waiter. Without a holder, SKIP LOCKED would take it and wait for the commit.</remarks>
    public bool TryEnd(WriteRequest prewrite)
    {
        lock (_gate)
        {
            RowLockOwner? owner = _owners.GetValueOrDefault(prewrite.Id);
            int left = owner is null ? 0 : owner.NewKeyCount + owner.RunKeyCount + owner.Grants.Count(static grant => !grant.Level.IsNone);
            for (int i = 0; i < prewrite.Writes.Length && left > 0; i++)
            {
                if (_keys.GetAlternateLookup<ReadOnlySpan<byte>>().TryGetValue(prewrite.Writes.KeyAt(i), out object? held)
                    ? held == owner || (held is LockedKey key && key.FindGrant(prewrite.Id) is { } grant
                        && (key.Waiters is [_, ..] || grant.Level.Mode == RowLockMode.None))
                    : _runs.Find(prewrite.Writes.KeyAt(i), out _) is { Level.Mode: RowLockMode.None } run && run.Owner == owner)
                {
                    left--;
                }
            }

            if (left > 0)
                return false;
        }

        End(prewrite.Id);
        return true;
    }

    /// <summary>Returns the slots in which a request would pass a holder that may have written its row without telling (R94).</summary>
    public (SlotRange Slots, List<OperationId> Holders)? FindSilentWriters(RowLockRequest request)
    {
        SlotRange? slots = null;
        List<OperationId>? holders = null;
        lock (_gate)
        {
            foreach ((byte[] key, RowLockLevel level, _) in HasOthersLocked(request.Transaction) ? request.Items : [])
            {
                if (level == RowLockLevel.Writer && FindLocked(key) is { } locked
                    && locked.FindConflict(request.Transaction, new(RowLockMode.Share)) is { Level.Writes: false } grant)
                {
                    (holders ??= []).Add(grant.Owner.Id);
                    ushort slot = NamespaceKey.SlotOf(key).Value;
                    slots = slots is null ? new SlotRange(slot, slot) : shape.Slots;
                }
            }
        }

        return slots is { } found ? (found, holders!) : null;
    }

    /// <summary>Marks the exclusive locks whose holders report that they have written the row.</summary>
    /// <param name="locks">The reports.</param>
    /// <param name="askedAt">The value of <see cref="LowerCount"/> when the reports were requested.</param>
    /// <returns>False if a holder may have rolled its write back since, so that the reports have to be requested again.</returns>
    public bool TryNoteWriters(IReadOnlyList<ReportedRowLock> locks, long askedAt)
    {
        bool isCurrent = true;
        lock (_gate)
        {
            foreach (ReportedRowLock held in locks.Where(static each => each is { WaitingSince.IsZero: true, Level.Writes: true }))
            {
                if (_keys.GetValueOrDefault(held.Key) is not LockedKey key
                    || key.FindGrant(held.Transaction) is not { Level: { IsExclusive: true, Writes: false } } grant)
                {
                    continue;
                }

                if (grant.LoweredAt > askedAt)
                    isCurrent = false;
                else
                    grant.Level = grant.Level.With(RowLockLevel.Writer);
            }
        }

        return isCurrent;
    }

    /// <summary>Adds a standing lock to a key that a transaction has locked FOR KEY SHARE and found present (R292).</summary>
    public bool TryStand(OperationId transaction, byte[] key)
    {
        lock (_gate)
        {
            if (!_recall.IsCompleted || (_recalledAt is { } at && timeProvider.GetElapsedTime(at) < s_standingPause)
                || FindLocked(key) is not { } locked || locked.FindGrant(transaction)?.Level != s_keyShare
                || locked.Waiters is [_, ..] || (StandingCount >= StandingMax && locked.FindGrant(_standing.Id) is null))
            {
                return false;
            }

            GrantLocked(locked, _standing, s_keyShare);
            return true;
        }
    }

    /// <summary>Completes when the standing locks in a request's way have passed to the transactions that use them.</summary>
    /// <param name="request">A request for locks.</param>
    /// <param name="collect">The roll call of R60, at which each node gives up its standing locks.</param>
    public Task RecallAsync(RowLockRequest request, Func<SlotRange, Task<IReadOnlyList<ReportedRowLock>?>>? collect)
    {
        if (StandingCount == 0 || collect is null)
            return Task.CompletedTask;
        lock (_gate)
        {
            foreach ((byte[] key, RowLockLevel level, _) in request.Items)
            {
                if (level.ConflictsWith(s_keyShare) && (_keys.GetValueOrDefault(key) as LockedKey)?.FindGrant(_standing.Id) is not null)
                    return _recall.IsCompleted ? _recall = CollectStandingAsync(collect) : _recall;
            }

            return Task.CompletedTask;
        }
    }

    private async Task CollectStandingAsync(Func<SlotRange, Task<IReadOnlyList<ReportedRowLock>?>> collect)
    {
        await Task.CompletedTask.ConfigureAwait(ConfigureAwaitOptions.ForceYielding);

        // The caller has published this task by the time that it leaves the gate, and so before any node reports.
        lock (_gate)
            _recalledAt = timeProvider.GetTimestamp();
        if (await collect(shape.Slots).ConfigureAwait(false) is not { } locks)
            return;
        List<TaskCompletionSource>? woken = null;
        lock (_gate)
        {
            if (_isLost)
                return;
            PassStandingLocked(locks);
            ReleaseLocked(_standing, ref woken);
        }

        Wake(woken);
    }

    private void PassStandingLocked(IReadOnlyList<ReportedRowLock> locks)
    {
        foreach (ReportedRowLock held in locks.Where(static each => each.WaitingSince.IsZero && each.Level.Covers(s_keyShare)))
        {
            if (_keys.GetValueOrDefault(held.Key) is LockedKey key && key.FindGrant(_standing.Id) is not null)
                GrantLocked(key, HearLocked(held.Transaction), s_keyShare);
        }
    }

    /// <summary>Restores the locks that the nodes have reported: first the held ones, then the queues.</summary>
    public void Restore(IReadOnlyList<ReportedRowLock> locks)
    {
        lock (_gate)
        {
            foreach (ReportedRowLock held in locks.Where(static each => each.WaitingSince.IsZero))
                GrantLocked(FindOrAddLocked(held.Key), HearLocked(held.Transaction), held.Level);
        }

        foreach (ReportedRowLock waiting in locks.Where(static each => !each.WaitingSince.IsZero).OrderBy(static each => each.WaitingSince))
            _ = EnqueueAsync(waiting.Transaction, number: 0, waiting.Item);
    }

    /// <summary>Drops all locks because the leadership or the range has changed. Waiters are woken to ask again.</summary>
    public void Lose()
    {
        List<TaskCompletionSource> woken;
        lock (_gate)
        {
            _isLost = true;
            woken = [.. _owners.Values.Select(static owner => owner.Waiter?.Woken).OfType<TaskCompletionSource>()];
            _owners.Clear();
            _keys.Clear();
            _runs.Clear();
        }

        Wake(woken);
    }

    /// <summary>
    /// Whether the transaction has row locks here, which means that it has already waited for every commit that could block it.
    /// </summary>
    public bool HasLocks(OperationId transaction)
    {
        lock (_gate)
            return _owners.ContainsKey(transaction);
    }

    public RowLockLevel LevelOf(OperationId transaction, byte[] key)
    {
        lock (_gate)
        {
            return _keys.GetValueOrDefault(key) switch
            {
                LockedKey locked => locked.FindGrant(transaction)?.Level ?? default,
                RowLockOwner writer when writer.Id == transaction => RowLockLevel.Writer,
                _ => _runs.Find(key, out _) is { } run && run.Owner.Id == transaction ? run.Level : default,
            };
        }
    }

    /// <summary>Whether <see cref="FindHolder"/> has nothing to find or to mark, because all locks are the writer's, on new keys.</summary>
    public bool HasOnlyNewKeysOf(OperationId writer)
    {
        lock (_gate)
            return _owners.TryGetValue(writer, out RowLockOwner? owner) && owner.NewKeyCount + owner.NewRunKeyCount == CountLocked;
    }

    /// <summary>
    /// Returns the transaction whose row lock blocks a commit's write of the key, or null. A commit that has locked the key for writing is
    /// never blocked, and its lock is marked as ending with a new version.
    /// </summary>
    public OperationId? FindHolder(ReadOnlySpan<byte> key, OperationId writer)
    {
        lock (_gate)
        {
            if (_runs.Find(key, out int at) is { } run)
            {
                run.Keys[at].IsCommitting |= run.Owner.Id == writer && run.Level.Allows(RowLockLevel.Writer);
                return run.Owner.Id == writer ? null : run.Owner.Id;
            }

            if (_keys.Count == 0 || !_keys.GetAlternateLookup<ReadOnlySpan<byte>>().TryGetValue(key, out object? held))
                return null;
            if (held is RowLockOwner only)
                return only.Id == writer ? null : only.Id;
            LockedKey locked = (LockedKey)held;
            if (locked.FindGrant(writer) is { } own && own.Level.Allows(RowLockLevel.Writer))
            {
                own.IsCommitting = true;
                return null;
            }

            RowLockGrant? grant = locked.First;
            while (grant is not null && (grant.Owner.Id == writer || grant.Owner == _standing))
                grant = grant.Next;
            return grant?.Owner.Id;
        }
    }

    /// <summary>
    /// Returns the transactions that a transaction waits for. As in PostgreSQL, these are the waiters ahead of it, or else one holder.
    /// </summary>
    /// <remarks>
    /// PostgreSQL waits for the holders that it found, one at a time and the oldest first, and then looks at the row again. A deadlock with
    /// another holder is therefore not a deadlock yet: either of its members may still be cancelled or time out.
    /// </remarks>
    public OperationId[] FindBlockers(OperationId transaction)
    {
        lock (_gate)
        {
            if (_owners.GetValueOrDefault(transaction)?.Waiter is not { } waiter)
                return [];

            // Waiters that want the same lock wait for the same holders, so in a long queue the first of them stands for all (R105).
            RowLockWaiter[] ahead = [.. waiter.WaitersAhead()];
            OperationId[] queued = [.. (ahead.Length <= ShortQueue ? ahead : ahead.DistinctBy(static each => each.Level))
                .Select(static each => each.Owner.Id)];
            return queued.Length == 0 && waiter.FindAwaited() is { } grant ? [grant.Owner.Id] : queued;
        }
    }

    private int CountLocked => _keys.Count + _runs.KeyCount;

    private bool IsBlockedLocked(byte[] key, OperationId owner, RowLockLevel level) => FindLocked(key) is { } locked
        && ((locked.FindGrant(owner)?.Level.Covers(level) != true && locked.FindConflict(owner, level) is not null)
            || (level.Mode == RowLockMode.Share && locked.QueuesShare(owner)));

    // A bulk load is often alone in its shard, and then need not look up each key once more for every kind of holder.
    private bool HasOthersLocked(OperationId own) => CountLocked > 0 && (_owners.Count > 1 || !_owners.ContainsKey(own));

    private bool IsSilent(RowLockOwner owner, long now) => owner != _standing
        && timeProvider.GetElapsedTime(owner.HeardAt, now) >= ownerLife && IsOpenHere?.Invoke(owner.Id) != true;

    private RowLockOwner HearLocked(OperationId id)
    {
        long now = timeProvider.GetTimestamp();
        if (!_owners.TryGetValue(id, out RowLockOwner? owner))
            _owners.Add(id, owner = new RowLockOwner(id));
        owner.HeardAt = now;
        return owner;
    }

    /// <summary>Returns a task that ends when the silent holders which block a request have been asked about (R102).</summary>
    public Task ReviewHoldersAsync(RowLockRequest request)
    {
        long now = timeProvider.GetTimestamp();
        lock (_gate)
        {
            for (int i = 0, count = HasOthersLocked(request.Transaction) ? request.Items.Count : 0; i < count; i++)
            {
                (byte[] key, RowLockLevel level, _) = request.Items[i];
                if (FindLocked(key)?.FindConflict(request.Transaction, level) is { } held && IsSilent(held.Owner, now))
                    return StartReviewLocked(now);
            }

            return Task.CompletedTask;
        }
    }

    /// <summary>Frees the locks of long-dead transactions that no request has run into. Most calls return at once.</summary>
    public void Sweep()
    {
        long now = timeProvider.GetTimestamp();
        if (timeProvider.GetElapsedTime(Volatile.Read(ref _sweptAt), now) >= ownerLife)
            Sweep(now);
    }

    private void Sweep(long now)
    {
        List<TaskCompletionSource>? woken = null;
        lock (_gate)
        {
            _sweptAt = now;
            foreach (RowLockOwner owner in _owners.Values
                .Where(owner => timeProvider.GetElapsedTime(owner.HeardAt, now) > 12 * ownerLife && IsSilent(owner, now)).ToArray())
            {
                owner.NumberMin = 0;
                if (owner.HasLocks)
                    _ = StartReviewLocked(now);
                else
                    ReleaseLocked(owner, ref woken);
            }
        }

        Wake(woken);
    }

    private Task StartReviewLocked(long now) => !_review.IsCompleted ? _review
        : _review = ReviewAsync([.. _owners.Values.Where(owner => owner.HasLocks && IsSilent(owner, now))]);

    private async Task ReviewAsync(RowLockOwner[] silent)
    {
        await Task.CompletedTask.ConfigureAwait(ConfigureAwaitOptions.ForceYielding);
        if (Holders is null
            || await Holders.FindOpenAsync(Array.ConvertAll(silent, static owner => owner.Id)).ConfigureAwait(false) is not { } open)
            return;
        List<TaskCompletionSource>? woken = null;
        lock (_gate)
        {
            foreach (RowLockOwner owner in silent.Where(owner => _owners.GetValueOrDefault(owner.Id) == owner))
            {
                if (open.Contains(owner.Id))
                    owner.HeardAt = timeProvider.GetTimestamp();
                else
                    ReleaseLocked(owner, ref woken);
            }
        }

        Wake(woken);
    }

    private void ForgetIfIdleLocked(RowLockOwner owner)
    {
        if (owner is { HasLocks: false, Waiter: null, NumberMin: 0 })
            _owners.Remove(owner.Id);
    }

    /// <summary>Returns a key with its holders, or null if it is free. The lock of a new key, or in a run, becomes a grant here.</summary>
    private LockedKey? FindLocked(byte[] key)
    {
        if (_keys.TryGetValue(key, out object? held))
        {
            if (held is not RowLockOwner writer)
                return (LockedKey)held;
            writer.NewKeyCount--;
            return GrantAloneLocked(key, writer, RowLockLevel.Writer);
        }

        if (_runs.Find(key, out int at) is not { } run)
            return null;
        LockedKey locked = GrantAloneLocked(key, run.Owner, run.Level);
        locked.First!.IsCommitting = run.Keys[at].IsCommitting;
        _runs.Remove(run, at);
        return locked;
    }

    private LockedKey GrantAloneLocked(byte[] key, RowLockOwner owner, RowLockLevel level)
    {
        LockedKey locked = new(key);
        _keys[key] = locked;
        GrantLocked(locked, owner, level);
        return locked;
    }

    // The list keeps the keys that were released or have become grants, until those are the majority.
    private void TrimNewKeysLocked(RowLockOwner owner)
    {
        if (owner.NewKeys is not { } keys || keys.Count <= 2 * owner.NewKeyCount)
            return;
        int kept = 0;
        for (int i = 0; i < keys.Count && owner.NewKeyCount > 0; i++)
        {
            if (_keys.GetValueOrDefault(keys[i]) == owner)
                keys[kept++] = keys[i];
        }

        keys.RemoveRange(kept, keys.Count - kept);
        if (kept > owner.NewKeyCount)
            owner.NewKeys = [.. keys.Distinct(KeyComparer.Instance)];
    }

    private LockedKey FindOrAddLocked(byte[] key)
    {
        if (FindLocked(key) is not { } locked)
            _keys.Add(key, locked = new LockedKey(key));
        Volatile.Write(ref _count, CountLocked);
        return locked;
    }

    private void GrantLocked(LockedKey key, RowLockOwner owner, RowLockLevel level)
    {
        if (key.FindGrant(owner.Id) is not { } grant)
            owner.Grants.Add(key.First = grant = new RowLockGrant(key, owner, ++_lastGrant) { Next = key.First });
        key.SeemsExclusive &= grant.Level.Covers(level);
        grant.Level = grant.Level.With(level);
        if (owner.Waiter is { } waiter && waiter.Key == key)
        {
            key.Waiters!.RemoveAll(each => each.Owner == owner);
            owner.Waiter = null;
        }
    }

    private void ReleaseLocked(RowLockOwner owner, ref List<TaskCompletionSource>? woken)
    {
        DequeueLocked(owner, ref woken);
        foreach (RowLockGrant grant in owner.Grants)
        {
            if (!grant.Level.IsNone)
                LowerLocked(grant, default, ref woken);
        }

        foreach (LockRun run in owner.Runs?.ToArray() ?? [])
            _runs.Remove(run);

        // Most listed keys are still the owner's, so the others are put back.
        for (int i = 0; owner.NewKeyCount > 0; i++)
        {
            if (!_keys.Remove(owner.NewKeys![i], out object? held))
                continue;
            if (held == owner)
                owner.NewKeyCount--;
            else
                _keys.Add(owner.NewKeys[i], held);
        }

        Volatile.Write(ref _count, CountLocked);
        owner.Grants.Clear();
        (owner.Imposed, owner.NewKeys) = (null, null);
        ForgetIfIdleLocked(owner);
    }

    private void DequeueLocked(RowLockOwner owner, ref List<TaskCompletionSource>? woken)
    {
        if (owner.Waiter is not { } waiter)
            return;
        waiter.Key.Waiters!.RemoveAll(each => each.Owner == owner);
        owner.Waiter = null;
        (woken ??= []).Add(waiter.Woken);
        ServeQueueLocked(waiter.Key, ref woken);
    }

    private void LowerLocked(RowLockGrant grant, RowLockLevel level, ref List<TaskCompletionSource>? woken)
    {
        LockedKey key = grant.Key;
        key.SeemsExclusive |= grant is { Level.IsExclusive: true, IsCommitting: false } && !level.IsExclusive;
        (grant.Level, grant.LoweredAt) = (level, ++_lowerCount);
        if (level.IsNone && key.First == grant)
            key.First = grant.Next;
        for (RowLockGrant? before = level.IsNone ? key.First : null; before is not null; before = before.Next)
        {
            if (before.Next == grant)
                before.Next = grant.Next;
        }

        ServeQueueLocked(key, ref woken);
    }

    private void ServeQueueLocked(LockedKey key, ref List<TaskCompletionSource>? woken)
    {
        // A waiter that wants an existing row releases its lock at once if the row is gone, so the next one finds that out in its turn.
        // Only the others can stay in the way of a waiter whose row is gone. This spares the long queue of a hot row a read per commit.
        bool mayOutliveRow = false;
        for (int at = 0; at < key.Waiters?.Count; at++)
        {
            RowLockWaiter waiter = key.Waiters[at];
            RowLockGrant? awaited = waiter.FindAwaited();
            if (awaited?.Number > waiter.LastGrant)
            {
                (waiter.LastGrant, waiter.HasMetLaterHolder) = (_lastGrant, true);
                if (waiter.Item.ReportsNewer || (mayOutliveRow && waiter.Item.Keep == RowLockKeep.IfPresent))
                {
                    (woken ??= []).Add(waiter.Woken);
                    waiter.Woken = new(continuations);
                }
            }

            if (awaited is not null || (at > 0 && waiter.WaitersAhead().Any()))
                continue;
            GrantLocked(key, waiter.Owner, waiter.Level);
            (woken ??= []).Add(waiter.Woken);
            mayOutliveRow |= waiter.Item.Keep != RowLockKeep.IfPresent;
            at--;
        }

        if (key is { First: null, Waiters: null or [] })
            _keys.Remove(key.Key);
        Volatile.Write(ref _count, CountLocked);
    }

    private static void Wake(List<TaskCompletionSource>? woken) => woken?.ForEach(static each => each.TrySetResult());
}
