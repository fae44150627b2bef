using System.Runtime.InteropServices;

namespace ShardForge.Replication.Locks;

/// <summary>
/// Serializes the retries of conflicting transactions, so that they do not keep colliding. Each retry names the keys that it will need, and
/// is admitted when no admitted retry needs any of them. One leader keeps this queue for the whole cluster.
/// </summary>
/// <remarks>
/// <para>An admission is advisory and blocks no read or write. A retry asks for all its keys at once and holds none while it waits, so
/// there are no deadlocks. Nothing is stored: after a leader change, everybody asks the new leader.</para>
/// <code>
/// waiting, in arrival order:  {a,b}  {b,c}  {d,e}          admitted: {a,f}
///     {a,b} waits for a; {b,c} may overtake it a limited number of times, since {a,b} cannot run anyway; {d,e} is admitted
/// </code>
/// <para>Invariants: no key is in two granted admissions, and a waiter that has been overtaken too often is not overtaken again on its
/// keys.</para>
/// <para>Each step examines only the waiters for the same keys, because thousands may be waiting and polling. Thread-safe; waiters are
/// woken outside the lock. There is no timer: waiters ask again regularly, and expired admissions are dropped then.</para>
/// </remarks>
internal sealed class RetryQueue(TimeProvider timeProvider, int admissionsMax, TaskCreationOptions continuations)
{
    // How often a waiter may be overtaken: seldom enough that nobody starves, and often enough that keys are rarely idle.
    private const int PassedMax = 8;

    // Timeouts for an admitted retry, a waiter that stops polling, and an admission that nobody picks up. Each is far above the normal
    // time.
    private static readonly TimeSpan
        s_admittedLife = TimeSpan.FromSeconds(1), s_waiterLife = TimeSpan.FromSeconds(1), s_untakenLife = TimeSpan.FromMilliseconds(250);

    private readonly Lock _gate = new();
    private readonly Dictionary<OperationId, Admission> _admissions = [];
    private readonly Dictionary<ulong, Admission> _taken = [];
    private readonly Dictionary<ulong, List<Admission>> _wanted = [];    // the waiters for each key, in arrival order
    private long _lookedAt;

    public int Count
    {
        get
        {
            lock (_gate)
                return _admissions.Count;
        }
    }

    /// <summary>Requests admission, or polls an earlier request.</summary>
    /// <param name="id">The id of the call, which its retries share.</param>
    /// <param name="keys">The hashes of the keys that it needs. A collision only causes a needless wait.</param>
    /// <returns>The admission, or null if the queue is full.</returns>
    public Admission? Enter(OperationId id, IReadOnlyList<ulong> keys)
    {
        List<Admission> granted = [];
        Admission? admission;
        lock (_gate)
        {
            long now = timeProvider.GetTimestamp();
            DropSilentLocked(now, granted);
            if (_admissions.TryGetValue(id, out admission) && !admission.Keys.SequenceEqual(keys))
            {
                RemoveLocked(admission);
                GrantLocked(admission.Keys, now, granted);
                admission = null;
            }

            if (admission is null && _admissions.Count < admissionsMax)
                admission = AddLocked(id, [.. keys]);
            if (admission is not null)
            {
                admission.Heard = now;
                admission.IsAwaited = true;
                if (!admission.IsGranted && MayGoLocked(admission))
                    GrantLocked(admission, now, granted);
            }
        }

        Wake(granted);
        return admission;
    }

    /// <summary>Records that the waiter's request has timed out. It keeps its position until it polls again.</summary>
    public void Leave(Admission admission)
    {
        lock (_gate)
        {
            if (!admission.IsGranted)
                admission.IsAwaited = false;
        }
    }

    /// <summary>Removes a call that has finished or given up, and admits the next ones.</summary>
    public void End(OperationId id)
    {
        List<Admission> granted = [];
        lock (_gate)
        {
            if (!_admissions.TryGetValue(id, out Admission? admission))
                return;
            RemoveLocked(admission);
            GrantLocked(admission.Keys, timeProvider.GetTimestamp(), granted);
        }

        Wake(granted);
    }

    private Admission AddLocked(OperationId id, ulong[] keys)
    {
        Admission admission = new(id, keys, continuations);
        _admissions.Add(id, admission);
        foreach (ulong key in keys)
        {
            if (!_wanted.TryGetValue(key, out List<Admission>? waiting))
                _wanted.Add(key, waiting = []);
            if (waiting.Count == 0 || waiting[^1] != admission)
                waiting.Add(admission);
        }

        return admission;
    }

    // Admits the next waiters for keys that a call has just released or stopped waiting for.
    private void GrantLocked(ulong[] keys, long now, List<Admission> granted)
    {
        foreach (ulong key in keys)
        {
            if (_taken.ContainsKey(key) || !_wanted.TryGetValue(key, out List<Admission>? waiting))
                continue;
            foreach (Admission admission in waiting)
            {
                if (timeProvider.GetElapsedTime(admission.Heard, now) >= s_waiterLife)
                    continue;
                if (MayGoLocked(admission))
                {
                    GrantLocked(admission, now, granted);
                    break;
                }

                if (admission.Passed >= PassedMax)
                    break;
            }
        }
    }

    private void GrantLocked(Admission admission, long now, List<Admission> granted)
    {
        foreach (ulong key in admission.Keys)
        {
            foreach (Admission passed in BeforeLocked(admission, key))
                passed.Passed++;
        }

        EndWaitLocked(admission);
        admission.IsGranted = true;
        admission.GrantedAt = now;
        foreach (ulong key in admission.Keys)
            _taken.TryAdd(key, admission);
        granted.Add(admission);
    }

    private bool MayGoLocked(Admission admission)
    {
        foreach (ulong key in admission.Keys)
        {
            if (_taken.ContainsKey(key))
                return false;
        }

        foreach (ulong key in admission.Keys)
        {
            foreach (Admission before in BeforeLocked(admission, key))
            {
                if (before.Passed >= PassedMax)
                    return false;
            }
        }

        return true;
    }

    private Span<Admission> BeforeLocked(Admission admission, ulong key)
    {
        List<Admission> waiting = _wanted[key];
        return CollectionsMarshal.AsSpan(waiting)[..waiting.IndexOf(admission)];
    }

    private void DropSilentLocked(long now, List<Admission> granted)
    {
        if (timeProvider.GetElapsedTime(_lookedAt, now) < s_untakenLife / 2)
            return;
        _lookedAt = now;
        List<Admission> silent = [];
        foreach ((_, Admission admission) in _admissions)
        {
            TimeSpan life = !admission.IsGranted ? s_waiterLife : admission.IsAwaited ? s_admittedLife : s_untakenLife;
            if (timeProvider.GetElapsedTime(admission.IsGranted ? admission.GrantedAt : admission.Heard, now) >= life)
                silent.Add(admission);
        }

        foreach (Admission admission in silent)
            RemoveLocked(admission);
        foreach (Admission admission in silent)
            GrantLocked(admission.Keys, now, granted);
    }

    private void RemoveLocked(Admission admission)
    {
        _admissions.Remove(admission.Id);
        if (!admission.IsGranted)
            EndWaitLocked(admission);
        foreach (ulong key in admission.Keys)
        {
            if (_taken.TryGetValue(key, out Admission? owner) && owner == admission)
                _taken.Remove(key);
        }
    }

    private void EndWaitLocked(Admission admission)
    {
        foreach (ulong key in admission.Keys)
        {
            if (_wanted.TryGetValue(key, out List<Admission>? waiting) && waiting.Remove(admission) && waiting.Count == 0)
                _wanted.Remove(key);
        }
    }

    private static void Wake(List<Admission> granted)
    {
        foreach (Admission admission in granted)
            admission.Complete();
    }
}

/// <summary>A call's entry in the retry queue, waiting or admitted. Mutable state is guarded by that queue's lock.</summary>
internal sealed class Admission(OperationId id, ulong[] keys, TaskCreationOptions continuations)
{
    private readonly TaskCompletionSource _granted = new(continuations);

    public OperationId Id => id;

    public ulong[] Keys => keys;

    public Task Granted => _granted.Task;

    public bool IsGranted { get; set; }

    /// <summary>Whether a request is waiting for the admission now, or has received it.</summary>
    public bool IsAwaited { get; set; }

    public long GrantedAt { get; set; }

    public long Heard { get; set; }

    /// <summary>How often a later arrival that needs one of the same keys has been admitted first.</summary>
    public int Passed { get; set; }

    public void Complete() => _granted.TrySetResult();
}
