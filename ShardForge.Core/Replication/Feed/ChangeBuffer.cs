using ShardForge.Mvcc;
using ShardForge.Storage;

namespace ShardForge.Replication.Feed;

/// <summary>
/// The newest changes of a replica, in the order of their commits, while somebody watches: so that a feed need not look for them in the
/// engine.
/// </summary>
/// <remarks><code>
///     in the engine only    |  here too: every version above CoveredFrom that was applied
/// ──────────────────────────┼──────────────────────────────────────────────────────────► commit timestamp
///                       CoveredFrom
/// </code>
/// Invariant: an applied version above <c>CoveredFrom</c> is here before whoever waited for its write goes on, and before its lock is out
/// of <see cref="ReplicaLocks"/>. It begins with a fresh timestamp, asked for after the apply loop was told to add: what was applied before
/// was fixed before, so it is at or below that one. Over its bound it drops the oldest and raises <c>CoveredFrom</c>; who is behind that
/// reads the engine. Without a request for a while it is empty and costs the apply loop one look at a flag.
/// Threads: the apply loop adds, anybody else reads. One gate, under which nobody is woken.</remarks>
internal sealed class ChangeBuffer(long bytesMax, TimeProvider timeProvider, TaskCreationOptions continuations)
{
    /// <summary>A watcher that asked nothing for so long is gone, or so slow that it reads the engine.</summary>
    internal static readonly TimeSpan WatcherLife = TimeSpan.FromSeconds(10);

    private readonly Lock _gate = new();
    private readonly List<ChangeEvent> _events = [];        // ascending; those before _head are dropped
    private readonly Dictionary<OperationId, long> _watchers = [];
    private readonly List<ChangeWaiter> _waiters = [];
    private int _head;
    private long _bytes, _generation;
    private Timestamp _droppedUpTo, _coveredFrom = Timestamp.Max;   // Max: not known yet
    private volatile bool _isActive;

    /// <summary>Somebody watches: what is applied has to be added.</summary>
    public bool IsActive => _isActive;

    /// <summary>What it holds, in bytes.</summary>
    public long HeldBytes
    {
        get
        {
            lock (_gate)
                return _bytes;
        }
    }

    /// <summary>Notes that a watcher is there; the first one starts the buffer, with a fresh timestamp.</summary>
    /// <returns>Every applied version above it is here.</returns>
    public async ValueTask<Timestamp> WatchAsync(OperationId watcher, ITimestampSource timestamps, CancellationToken cancellationToken)
    {
        long generation;
        lock (_gate)
        {
            _watchers[watcher] = timeProvider.GetTimestamp();
            if (_coveredFrom != Timestamp.Max)
                return _coveredFrom;
            _isActive = true;
            generation = _generation;
        }

        Timestamp fresh = await timestamps.NextAsync(cancellationToken).ConfigureAwait(false);
        lock (_gate)
        {
            // Stopped meanwhile: nothing is covered, and the engine has it all.
            if (generation != _generation)
                return fresh;
            if (_coveredFrom == Timestamp.Max)
            {
                DropLocked(fresh);
                _coveredFrom = _droppedUpTo;
            }

            return _coveredFrom;
        }
    }

    /// <summary>A watcher is gone; with the last one the buffer ends.</summary>
    public void End(OperationId watcher)
    {
        List<ChangeWaiter> woken = [];
        lock (_gate)
        {
            if (_watchers.Remove(watcher) && _watchers.Count == 0)
                StopLocked(woken);
        }

        Wake(woken);
    }

    /// <summary>Lets go of watchers that are gone without a word.</summary>
    public void EndSilent()
    {
        if (!_isActive)
            return;
        List<ChangeWaiter> woken = [];
        lock (_gate)
        {
            foreach ((OperationId watcher, long seen) in _watchers)
            {
                if (timeProvider.GetElapsedTime(seen) > WatcherLife)
                    _watchers.Remove(watcher);
            }

            if (_watchers.Count == 0)
                StopLocked(woken);
        }

        Wake(woken);
    }

    /// <summary>The engine has another content, which was not applied here: nothing is covered any more.</summary>
    public void Stop()
    {
        List<ChangeWaiter> woken = [];
        lock (_gate)
            StopLocked(woken);
        Wake(woken);
    }

    /// <summary>Adds the versions of a storage batch that was applied.</summary>
    public void Add(ReadOnlySpan<byte> encodedBatch)
    {
        List<ChangeEvent> added = [];
        StorageBatchReader reader = new(encodedBatch);
        while (reader.MoveNext())
        {
            if (reader.Kind != StorageOperationKind.Put || MvccKey.SpaceOf(reader.Key) != KeySpace.Version)
                continue;
            byte[] key = new byte[reader.Key.Length];
            Invariant.Require(MvccKey.TryReadVersion(reader.Key, key, out int keyBytes, out Timestamp timestamp));
            VersionHeader header = VersionHeader.Read(reader.Value, out int headerBytes);
            added.Add(new ChangeEvent(
                timestamp, key[..keyBytes], header.IsDeleted ? null : reader.Value[headerBytes..].ToArray())
            { Expiry = header.Expiry });
        }

        List<ChangeWaiter> woken = [];
        lock (_gate)
        {
            if (!_isActive)
                return;
            foreach (ChangeEvent change in added)
            {
                InsertLocked(change);
                TakeWaitersLocked(change.Timestamp, change.Key, woken);
            }

            while (_bytes > bytesMax)
                DropLocked(_events[_head].Timestamp);
        }

        Wake(woken);
    }

    /// <summary>A lock is gone: what was held back behind it may go on.</summary>
    public void NoteUnlocked(ReadOnlySpan<byte> key)
    {
        if (!_isActive)
            return;
        List<ChangeWaiter> woken = [];
        lock (_gate)
            TakeWaitersLocked(Timestamp.Max, key, woken);
        Wake(woken);
    }

    /// <summary>Wakes all who wait: this replica leads no more.</summary>
    public void WakeAll()
    {
        if (!_isActive)
            return;
        List<ChangeWaiter> woken;
        lock (_gate)
        {
            woken = [.. _waiters];
            _waiters.Clear();
        }

        Wake(woken);
    }

    /// <summary>Puts into a page what is above one timestamp and at or below another.</summary>
    /// <param name="after">Exclusive.</param>
    /// <param name="upTo">Inclusive.</param>
    /// <param name="filter">Which keys.</param>
    /// <param name="page">Gets them.</param>
    /// <param name="isCut">The page was full before the end.</param>
    /// <returns>False: not all of it is here.</returns>
    public bool TryCollect(Timestamp after, Timestamp upTo, ChangeFilter filter, ChangePage page, out bool isCut)
    {
        isCut = false;
        lock (_gate)
        {
            if (after < _coveredFrom)
                return false;
            for (int i = FirstAboveLocked(after); i < _events.Count && _events[i].Timestamp <= upTo; i++)
            {
                if (!filter.Matches(_events[i].Key))
                    continue;
                if (!page.TryAdd(_events[i]))
                {
                    isCut = true;
                    break;
                }
            }

            return true;
        }
    }

    /// <summary>Whether nothing was applied in a range above one timestamp and up to another. False also where that is not known.</summary>
    public bool IsKnownUnchanged(KeyRange range, Timestamp after, Timestamp upTo)
    {
        lock (_gate)
        {
            if (after < _coveredFrom)
                return false;
            for (int i = FirstAboveLocked(after); i < _events.Count && _events[i].Timestamp <= upTo; i++)
            {
                if (range.ContainsOfNamespace(_events[i].Key))
                    return false;
            }

            return true;
        }
    }

    /// <summary>Completes when there may be something above a timestamp; at once if it is not known whether there is.</summary>
    /// <param name="after">Exclusive.</param>
    /// <param name="filter">Which keys.</param>
    public ChangeWaiter WaitFor(Timestamp after, ChangeFilter filter)
    {
        ChangeWaiter waiter = new(after, filter, continuations);
        lock (_gate)
        {
            bool isThere = after < _coveredFrom;
            for (int i = FirstAboveLocked(after); i < _events.Count && !isThere; i++)
                isThere = filter.Matches(_events[i].Key);
            if (!isThere)
            {
                _waiters.Add(waiter);
                return waiter;
            }
        }

        waiter.Complete();
        return waiter;
    }

    public void Leave(ChangeWaiter waiter)
    {
        lock (_gate)
            _waiters.Remove(waiter);
    }

    // Mostly the newest: those that are below others in flight find their place from behind.
    private void InsertLocked(ChangeEvent change)
    {
        if (change.Timestamp <= _droppedUpTo)
            return;
        int at = _events.Count;
        while (at > _head && _events[at - 1].CompareTo(change) > 0)
            at--;
        _events.Insert(at, change);
        _bytes += change.ChargedBytes;
    }

    private void DropLocked(Timestamp upTo)
    {
        while (_head < _events.Count && _events[_head].Timestamp <= upTo)
        {
            _bytes -= _events[_head].ChargedBytes;
            _events[_head++] = default;
        }

        if (_head > _events.Count / 2)
        {
            _events.RemoveRange(0, _head);
            _head = 0;
        }

        _droppedUpTo = Timestamp.Later(_droppedUpTo, upTo);
        if (_coveredFrom != Timestamp.Max)
            _coveredFrom = _droppedUpTo;
    }

    private void StopLocked(List<ChangeWaiter> woken)
    {
        _isActive = false;
        _generation++;
        _coveredFrom = Timestamp.Max;
        _droppedUpTo = default;
        _events.Clear();
        _events.TrimExcess();
        _head = 0;
        _bytes = 0;
        _watchers.Clear();
        woken.AddRange(_waiters);
        _waiters.Clear();
    }

    private void TakeWaitersLocked(Timestamp timestamp, ReadOnlySpan<byte> key, List<ChangeWaiter> woken)
    {
        for (int i = _waiters.Count - 1; i >= 0; i--)
        {
            if (timestamp <= _waiters[i].After || !_waiters[i].Filter.Matches(key))
                continue;
            woken.Add(_waiters[i]);
            _waiters.RemoveAt(i);
        }
    }

    private int FirstAboveLocked(Timestamp after)
    {
        int low = _head, high = _events.Count;
        while (low < high)
        {
            int middle = (low + high) >>> 1;
            if (_events[middle].Timestamp > after)
                high = middle;
            else
                low = middle + 1;
        }

        return low;
    }

    private static void Wake(List<ChangeWaiter> woken)
    {
        foreach (ChangeWaiter waiter in woken)
            waiter.Complete();
    }
}

/// <summary>Waits for a change.</summary>
internal sealed class ChangeWaiter(Timestamp after, ChangeFilter filter, TaskCreationOptions continuations)
{
    private readonly TaskCompletionSource _come = new(continuations);

    public Timestamp After => after;

    public ChangeFilter Filter => filter;

    public Task Come => _come.Task;

    public void Complete() => _come.TrySetResult();
}
