using System.Diagnostics;
using ShardForge.Common;

namespace ShardForge.Transactions;

/// <summary>Makes large transactions wait for a share of the node's memory, in order of arrival. Thread-safe.</summary>
/// <remarks>
/// All transactions may grow until they hold half of the share together. If that were all, 64 imports could each get a part of what they
/// need, and wait for each other for ever. So one transaction at a time has the <i>overdraft</i>: it goes on until it has staged its rows
/// or has ended, which frees memory for the next.
/// <para>That transaction may be idle, or its client may wait for one of the waiters. So it loses the overdraft to the first waiter after a
/// second without a write. No wait is therefore endless, and only memory that cannot be staged leads to a refusal
/// (<see cref="TransactionMemory.Resize"/>). The queue uses real time, so a frozen test clock does not stop it.</para>
/// </remarks>
internal sealed class MemoryQueue(MemoryAccount all)
{
    private const int SharedPercentMax = 50;

    private static readonly TimeSpan s_stall = TimeSpan.FromSeconds(1), s_tick = TimeSpan.FromMilliseconds(100);

    private readonly Lock _gate = new();
    private readonly LinkedList<Waiter> _waiters = [];

    // A number, because a reference would keep a forgotten transaction's reservation from being finalized.
    private long _overdraftOf;
    private long _movedAt;
    private long _lastOwner;
    private bool _isCommitting;

    /// <summary>The part of the transactions' memory that staging would not free.</summary>
    public MemoryAccount Pinned { get; } = new(all.BytesMax);

    /// <summary>What all transactions may hold before they stage early, and wait.</summary>
    public long SharedBytes => all.BytesMax / 100 * SharedPercentMax;

    public long FreeBytes => SharedBytes - all.Bytes;

    public bool HasWaiters
    {
        get
        {
            lock (_gate)
                return _waiters.Count > 0;
        }
    }

    public long NextOwner() => Interlocked.Increment(ref _lastOwner);

    /// <summary>Returns whether an owner has the overdraft, and if so notes that it is still writing.</summary>
    public bool KeepOverdraft(long owner)
    {
        if (Volatile.Read(ref _overdraftOf) != owner)
            return false;
        Volatile.Write(ref _movedAt, Stopwatch.GetTimestamp());
        return true;
    }

    /// <summary>Notes that an owner's commit has begun, which frees its memory however long it takes.</summary>
    public void NoteCommit(long owner)
    {
        lock (_gate)
            _isCommitting |= KeepOverdraft(owner);
    }

    /// <summary>Raises a reservation and returns null, or queues the request. The caller must then call <see cref="WaitAsync"/>.</summary>
    public Waiter? Request(long owner, MemoryAccount.Reservation reserved, long bytes, bool holdsLocks)
    {
        Waiter waiter = new(owner, reserved, bytes, holdsLocks);
        lock (_gate)
        {
            if ((_waiters.Count == 0 || _overdraftOf == owner) && TryGrantLocked(waiter))
                return null;
            _waiters.AddLast(waiter);
            return waiter;
        }
    }

    /// <summary>Waits until a queued request is granted.</summary>
    /// <param name="waiter">The request.</param>
    /// <param name="check">Is called now and then, and throws if the transaction cannot go on.</param>
    /// <param name="cancellationToken">Ends the wait.</param>
    public async ValueTask WaitAsync(Waiter waiter, Action check, CancellationToken cancellationToken)
    {
        try
        {
            for (long tickedAt = Stopwatch.GetTimestamp(); ; tickedAt = Stopwatch.GetTimestamp())
            {
                await waiter.Task.WaitAsync(s_tick, cancellationToken).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
                cancellationToken.ThrowIfCancellationRequested();
                if (waiter.Task.IsCompleted)
                    return;
                check();
                if (!IsFirst(waiter))
                    continue;
                ForgiveLateness(tickedAt);
                NoteRelease(owner: 0);
            }
        }
        catch
        {
            Withdraw(waiter.Owner);
            NoteRelease(waiter.Owner);
            throw;
        }
    }

    /// <summary>Ends an owner's wait, if there is one, and grants it nothing.</summary>
    public void Withdraw(long owner)
    {
        Waiter? waiter;
        lock (_gate)
        {
            if ((waiter = _waiters.FirstOrDefault(each => each.Owner == owner)) is not null)
                _waiters.Remove(waiter);
        }

        waiter?.TrySetResult();
    }

    /// <summary>Takes an owner's overdraft back, and grants what fits now. The owner 0 is nobody.</summary>
    public void NoteRelease(long owner)
    {
        List<Waiter>? due = null;
        lock (_gate)
        {
            if (_overdraftOf == owner)
                (_overdraftOf, _isCommitting) = (0, false);
            bool isFirst = true;
            for (LinkedListNode<Waiter>? node = _waiters.First, next; node is not null; node = next)
            {
                (Waiter waiter, next) = (node.Value, node.Next);
                if ((isFirst || MayOverdrawLocked(waiter)) && TryGrantLocked(waiter))
                {
                    _waiters.Remove(node);
                    (due ??= []).Add(waiter);
                }
                else
                {
                    isFirst = false;
                }
            }
        }

        due?.ForEach(static waiter => waiter.TrySetResult());
    }

    // What has delayed this tick, such as a pause of the process or the pool's queue, has kept the holder from writing too.
    private void ForgiveLateness(long tickedAt)
    {
        long now = Stopwatch.GetTimestamp(), movedAt = Volatile.Read(ref _movedAt);
        long late = now - tickedAt - (long)(s_tick.TotalSeconds * Stopwatch.Frequency);
        Interlocked.CompareExchange(ref _movedAt, Math.Min(now, movedAt + Math.Max(0, late)), movedAt);
    }

    private bool IsFirst(Waiter waiter)
    {
        lock (_gate)
            return _waiters.First?.Value == waiter;
    }

    // The holder cannot be waiting for a waiter without locks. That one therefore waits for a slow commit, and otherwise ever longer as the
    // share is exceeded, or a slow node would admit work faster than it finishes it.
    private bool MayOverdrawLocked(Waiter waiter) => _overdraftOf == 0 || _overdraftOf == waiter.Owner
        || Stopwatch.GetElapsedTime(Volatile.Read(ref _movedAt)) / s_stall
            > (waiter.HoldsLocks ? 1 : _isCommitting ? double.MaxValue : Math.Max(1, Math.Pow((double)all.Bytes / all.BytesMax, 2)));

    private bool TryGrantLocked(Waiter waiter)
    {
        if (waiter.Bytes - waiter.Reserved.Bytes > FreeBytes)
        {
            if (!MayOverdrawLocked(waiter))
                return false;
            (_overdraftOf, _isCommitting, _movedAt) = (waiter.Owner, false, Stopwatch.GetTimestamp());
        }

        waiter.Reserved.Resize(waiter.Bytes);
        return true;
    }

    internal sealed class Waiter(long owner, MemoryAccount.Reservation reserved, long bytes, bool holdsLocks)
        : TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously)
    {
        public long Owner => owner;

        public MemoryAccount.Reservation Reserved => reserved;

        public long Bytes => bytes;

        public bool HoldsLocks => holdsLocks;
    }
}
