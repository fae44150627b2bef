using System.Runtime.InteropServices;
using ShardForge.Common;
using ShardForge.Mvcc;
using ShardForge.Replication.Locks;
using ShardForge.Storage;

namespace ShardForge.Replication.Feed;

/// <summary>
/// Buffers a replica's latest changes in commit order while a change feed watches, so that the feed need not scan the engine.
/// </summary>
/// <remarks>
/// <code>
///     in the engine only    |  here too: every version above CoveredFrom that was applied
/// ──────────────────────────┼──────────────────────────────────────────────────────────► commit timestamp
///                       CoveredFrom
/// </code>
/// <para>Invariant: an applied version above <c>CoveredFrom</c> is in the buffer before anyone who waited for its write continues, and
/// before its lock leaves <see cref="ReplicaLocks"/>.</para>
/// <para><c>CoveredFrom</c> starts at a fresh timestamp, requested after the apply loop was told to add changes. Every write applied
/// earlier got its commit timestamp earlier, and so is at or below it. When the buffer is full, it drops the oldest changes and raises
/// <c>CoveredFrom</c>; a feed that is further behind reads the engine. Without watchers, the buffer is empty and costs the apply loop one
/// flag check.</para>
/// <para>Threads: the apply loop adds, and any thread reads. Waiters are woken outside the lock.</para>
/// </remarks>
internal sealed class ChangeBuffer(long bytesMax, TimeProvider timeProvider, TaskCreationOptions continuations)
{
    /// <summary>A watcher that sends no request for this long is dropped. If it was only slow, it catches up from the engine.</summary>
    internal static readonly TimeSpan WatcherLife = TimeSpan.FromSeconds(10);

    private readonly Lock _gate = new();
    private readonly List<ChangeEvent> _events = [];        // in commit order; entries before _head are dropped
    private readonly Dictionary<OperationId, long> _watchers = [];
    private readonly List<ChangeWaiter> _waiters = [];
    private int _head;
    private long _bytes, _generation;
    private Timestamp _droppedUpTo, _coveredFrom = Timestamp.Max;   // Max until coverage starts
    private volatile bool _isActive;

    /// <summary>Whether a feed is watching, so that the apply loop must add its changes.</summary>
    public bool IsActive => _isActive;

    /// <summary>The size of the buffered changes, in bytes.</summary>
    public long HeldBytes
    {
        get
        {
            lock (_gate)
                return _bytes;
        }
    }

    /// <summary>Registers or renews a watcher. The first one starts the buffer at a fresh timestamp.</summary>
    /// <returns>The timestamp above which every applied version is buffered.</returns>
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
            // The buffer was stopped meanwhile and covers nothing, so the feed will read the engine.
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

    /// <summary>Removes a watcher, and stops the buffer if that was the last one.</summary>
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

    /// <summary>Removes the watchers that have timed out.</summary>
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

    /// <summary>Empties the buffer, because a snapshot has replaced the engine's content without passing through the apply loop.</summary>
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

    /// <summary>Wakes the feeds that a lock on this key may have held back, now that the lock is gone.</summary>
    public void NoteUnlocked(ReadOnlySpan<byte> key)
    {
        if (!_isActive)
            return;
        List<ChangeWaiter> woken = [];
        lock (_gate)
            TakeWaitersLocked(Timestamp.Max, key, woken);
        Wake(woken);
    }

    /// <summary>Wakes all waiting feeds, because this replica has lost its leadership or its range has changed.</summary>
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

    /// <summary>Copies the changes between two timestamps into a page.</summary>
    /// <param name="after">The start of the interval, exclusive.</param>
    /// <param name="upTo">The end of the interval, inclusive.</param>
    /// <param name="filter">The keys to include.</param>
    /// <param name="page">The page to fill.</param>
    /// <param name="isCut">Whether the page filled up before the end of the interval.</param>
    /// <returns>False if the buffer does not cover the whole interval.</returns>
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

    /// <summary>
    /// Whether the buffer proves that nothing was applied in a range between two timestamps. False if it does not cover them.
    /// </summary>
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

    /// <summary>
    /// Returns a waiter that completes when there may be a change above a timestamp, or at once if the buffer cannot tell.
    /// </summary>
    /// <param name="after">The timestamp, exclusive.</param>
    /// <param name="filter">The keys to watch.</param>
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

    // Changes arrive nearly in commit order, so search for the position from the end.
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

    private int FirstAboveLocked(Timestamp after) =>
        _head + SortedSpan.CountBefore(CollectionsMarshal.AsSpan(_events)[_head..], after, static (each, after) => each.Timestamp <= after);

    private static void Wake(List<ChangeWaiter> woken)
    {
        foreach (ChangeWaiter waiter in woken)
            waiter.Complete();
    }
}

/// <summary>A feed's long poll for the next matching change.</summary>
internal sealed class ChangeWaiter(Timestamp after, ChangeFilter filter, TaskCreationOptions continuations)
{
    private readonly TaskCompletionSource _come = new(continuations);

    public Timestamp After => after;

    public ChangeFilter Filter => filter;

    public Task Come => _come.Task;

    public void Complete() => _come.TrySetResult();
}
