using System.Runtime.InteropServices;

namespace ShardForge.Sql.Rows.Locks.Advisory;

/// <summary>The cluster's advisory locks while one node keeps them in memory, under one lease (R78). Thread-safe.</summary>
/// <remarks><code>
/// undecided -> open -> closed -> stored
/// undecided -------------------> stored
/// </code>
/// The locks change here only while it is open, and in their rows only once it is stored.</remarks>
internal sealed class LocalAdvisoryLocks
{
    private readonly Lock _gate = new();
    private readonly TaskCompletionSource _decided = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private readonly TaskCompletionSource _stored = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private readonly Dictionary<AdvisoryKey, AdvisoryQueue> _queues = [];
    private volatile bool _isOpen;

    public bool IsOpen => _isOpen;

    /// <summary>Completes when the locks are in memory, or never will be.</summary>
    public Task Decided => _decided.Task;

    /// <summary>Completes when the rows have all locks that were in memory.</summary>
    public Task Stored => _stored.Task;

    /// <summary>Whether a read after the start of the lease has shown that no other node keeps locks in memory.</summary>
    public bool MayUseRows { get => Volatile.Read(ref field); set => Volatile.Write(ref field, value); }

    public void Open()
    {
        _isOpen = true;
        _decided.SetResult();
    }

    /// <returns>The locks, which no longer change, or null unless this call has closed them.</returns>
    public IReadOnlyDictionary<AdvisoryKey, AdvisoryQueue>? TryClose()
    {
        lock (_gate)
        {
            if (!_isOpen)
                return null;
            _isOpen = false;
            return _queues;
        }
    }

    public void NoteStored()
    {
        lock (_gate)
            _queues.Clear();
        _decided.TrySetResult();
        _stored.SetResult();
    }

    /// <summary>Grants a lock that nobody holds or wants.</summary>
    public bool TryGrantFree(AdvisoryKey key, AdvisoryRequest request)
    {
        lock (_gate)
            return _isOpen && _queues.TryAdd(key, new AdvisoryQueue([request], []));
    }

    /// <returns>The waiters that the change has made holders, or null if the locks are not in memory.</returns>
    public List<AdvisoryRequest>? TryChange(AdvisoryKey[] keys, Action<AdvisoryKey, AdvisoryQueue> change)
    {
        lock (_gate)
        {
            List<AdvisoryRequest>? granted = _isOpen ? [] : null;
            for (int i = 0; granted is not null && i < keys.Length; i++)
                ChangeLocked(keys[i], change, granted);
            return granted;
        }
    }

    /// <inheritdoc cref="TryChange"/>
    public List<AdvisoryRequest>? TryRelease((AdvisoryKey Key, AdvisoryRequest Request)[] locks)
    {
        AdvisoryRequest released = default;
        Predicate<AdvisoryRequest> isReleased = each => each == released;
        Action<AdvisoryKey, AdvisoryQueue> change = (_, queue) => queue.Remove(isReleased);
        lock (_gate)
        {
            List<AdvisoryRequest>? granted = _isOpen ? [] : null;
            for (int i = 0; granted is not null && i < locks.Length; i++)
            {
                released = locks[i].Request;
                ChangeLocked(locks[i].Key, change, granted);
            }

            return granted;
        }
    }

    /// <returns>Null unless the locks are in memory, or on their way to the rows.</returns>
    public List<AdvisoryLockEntry>? TryList()
    {
        lock (_gate)
            return _isOpen || _queues.Count > 0 ? [.. _queues.SelectMany(static each => each.Value.ToEntries(each.Key))] : null;
    }

    private void ChangeLocked(AdvisoryKey key, Action<AdvisoryKey, AdvisoryQueue> change, List<AdvisoryRequest> granted)
    {
        AdvisoryQueue queue = CollectionsMarshal.GetValueRefOrAddDefault(_queues, key, out _) ??= new([], []);
        AdvisoryRequest[] waiters = [.. queue.Waiters];
        change(key, queue);
        if (waiters.Length > 0)
            granted.AddRange(waiters.Intersect(queue.Holders));
        if (queue.Holders.Count == 0)
            _queues.Remove(key);
    }
}
