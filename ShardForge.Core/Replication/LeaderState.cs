using System.Diagnostics;

namespace ShardForge.Replication;

/// <summary>
/// What a replica keeps while it leads in one term: <c>highestRead</c>, registered writes with their latches, and what waits to be proposed
/// (R06-R13).
/// </summary>
/// <remarks>
/// Decides only: no clock, engine, oracle or consensus. Every member named <c>…Locked</c> wants the replica's gate; what they hand out to
/// be completed is completed outside of it.
/// <para>A write is put into the queues of all its keys in one critical section, so queues agree on the order of any two writes and no
/// latch is waited for in a circle. Fixing M and taking a place in the proposal queue are one critical section too, so versions of a key
/// are proposed in ascending order; only a validating transaction is fixed before it is queued (<see cref="Validating"/>), and it holds its
/// keys alone.</para>
/// </remarks>
internal sealed class LeaderState(
    Term term, PessimisticLockTable pessimisticLocks, WaitGraph waits, RetryOrder retryOrder, TaskCreationOptions continuations)
{
    // More keys are not hashed under the gate.
    private const int SingleReadsMax = 16;

    private static readonly TimeSpan s_gapMax = TimeSpan.FromMilliseconds(100);

    private readonly KeyLatches _latches = new();
    private readonly TaskCompletionSource<bool> _serving = new(continuations);
    // Bounds what dead transactions can leave here until their locks expire.
    private const int HeardMax = 65_536;
    private readonly Dictionary<OperationId, long> _heard = [];
    private RegisteredWrite? _first;
    private int _registeredCount;
    private ulong _registeredKeys;      // the bits of all writes that have registered since there last was none
    private long? _handOverWantedAt;
    private volatile bool _isServing, _isLost;

    public Term Term { get; } = term;

    /// <summary>Highest timestamp at which something was read here, apart from <see cref="KeyReads"/>.</summary>
    public Timestamp HighestRead { get; set; }

    public KeyReads KeyReads { get; } = new();

    public RecentVersions Recent { get; } = new();

    /// <summary>The pessimistic locks (R20). They have a gate of their own.</summary>
    public PessimisticLockTable PessimisticLocks { get; } = pessimisticLocks;

    /// <summary>The row locks of SQL transactions. It is null until a request of this leadership needs them.</summary>
    public RowLocks.RowLockTable? RowLocks { get; set; }

    /// <summary>How long ago it was first asked to hand over to another and had locks in its way.</summary>
    public TimeSpan HandOverWantedFor(TimeProvider timeProvider)
    {
        long now = timeProvider.GetTimestamp();
        _handOverWantedAt ??= now;
        return timeProvider.GetElapsedTime(_handOverWantedAt.Value, now);
    }

    /// <summary>Who waits for whose, of all shards, where this one is asked to keep it.</summary>
    public WaitGraph Waits { get; } = waits;

    /// <summary>In which order transactions run again after conflicts, of all shards, where this one is asked to keep it.</summary>
    public RetryOrder RetryOrder { get; } = retryOrder;

    /// <summary>Evaluated commands that are in no entry yet, in the order in which they will be proposed.</summary>
    public Queue<PendingCommand> ToPropose { get; } = new();

    /// <summary>Ends of committed transactions' locks that wait for an entry to share; they are evaluated when it is made.</summary>
    public List<LingeringStep> Lingering { get; private set; } = [];

    /// <summary>They get an entry of their own: their time is over, or somebody waits.</summary>
    public bool IsLingerOver { get; set; }

    /// <summary>Transactions whose M is fixed and that are not queued: their reads are being validated (R16), or they are appended jointly
    /// (R57).</summary>
    public List<RegisteredWrite> Validating { get; } = [];

    /// <summary>Entries of the queue that are proposed and not yet applied.</summary>
    public int EntriesInFlight { get; set; }

    /// <summary>Entries of joint writes that are being appended, past the queue. A split waits for them (R11).</summary>
    public int JointAppendCount { get; set; }

    /// <summary>When the last entry of the queue was proposed, as <see cref="Stopwatch"/> counts.</summary>
    public long ProposedAt { get; private set; }

    /// <summary>The time from one entry to the next: a running mean, in which a lull counts as a tenth of a second.</summary>
    public TimeSpan EntryGap { get; private set; } = s_gapMax;

    public void NoteProposingLocked(long now)
    {
        TimeSpan gap = Stopwatch.GetElapsedTime(ProposedAt, now);
        EntryGap += ((gap < s_gapMax ? gap : s_gapMax) - EntryGap) / 8;
        ProposedAt = now;
        EntriesInFlight++;
    }

    /// <summary>Somebody is proposing: commands that come meanwhile are left to it.</summary>
    public bool IsProposing { get; set; }

    /// <summary>Highest timestamp closed by an entry of this leader (R13).</summary>
    public Timestamp Closed { get; set; }

    /// <summary>R10: an own entry is applied and <c>highestRead</c> has started.</summary>
    public bool IsServing => _isServing && !_isLost;

    /// <summary>Another term began, or the replica stopped.</summary>
    public bool IsLost => _isLost;

    /// <summary>True once it serves, false once it is lost.</summary>
    public Task<bool> Serving => _serving.Task;

    /// <summary>No write at all is registered: a read that sees this came before those that follow.</summary>
    public bool IsIdle => Volatile.Read(ref _registeredCount) == 0;

    /// <summary>Writes from their registration to their end.</summary>
    public int RegisteredCount => Volatile.Read(ref _registeredCount);

    public void StartServingLocked(Timestamp fresh)
    {
        HighestRead = Timestamp.Later(HighestRead, fresh);
        Recent.Start(fresh);
        _isServing = true;
    }

    /// <summary>R06: the lowest timestamp from a given one on that is above all reads of a write's keys.</summary>
    public Timestamp AboveReadsLocked(RegisteredWrite write, Timestamp from) =>
        KeyReads.Above(write, Timestamp.Later(from, HighestRead.Next));

    /// <summary>R16: what a transaction has read is read once more, at its commit.</summary>
    public void NoteValidationLocked(WriteRequest request, Timestamp commit)
    {
        if (request.ReadRanges.Count > 0 || request.ReadKeys.Count > SingleReadsMax)
        {
            HighestRead = Timestamp.Later(HighestRead, commit);
            return;
        }

        for (int i = 0; i < request.ReadKeys.Count; i++)
            KeyReads.Raise(request.ReadKeys[i].Span, commit);
    }

    public void CompleteServing(bool serving) => _serving.TrySetResult(serving);

    // ---- what lingers

    /// <summary>
    /// Takes what lingers, where there is an entry that it can share, or where it has lingered long enough; null: nothing.
    /// </summary>
    public List<LingeringStep>? TakeLingeringLocked()
    {
        if (Lingering.Count == 0 || (ToPropose.Count == 0 && !IsLingerOver))
            return null;
        List<LingeringStep> taken = Lingering;
        Lingering = [];
        IsLingerOver = false;
        return taken;
    }

    // ---- registration and latches

    /// <summary>Registers a write, open, on its keys (R06), and queues it for them (R09).</summary>
    /// <returns>Whether it holds all of them at once.</returns>
    public bool RegisterLocked(RegisteredWrite write)
    {
        _latches.Add(write);
        write.Next = _first;
        if (_first is not null)
            _first.Previous = write;
        _first = write;
        Volatile.Write(ref _registeredKeys, _registeredKeys | write.KeyBits);
        Volatile.Write(ref _registeredCount, _registeredCount + 1);
        if (write.BlockedKeyCount == 0)
            return true;
        write.ExpectLatches(continuations);
        return false;
    }

    /// <summary>Ends latches and registration of a write.</summary>
    /// <param name="write">Registered; nothing happens if it is not any more.</param>
    /// <param name="released">Gets whom to wake.</param>
    public void RemoveLocked(RegisteredWrite write, ReleasedWaiters released)
    {
        if (write.IsRemoved)
            return;
        write.IsRemoved = true;
        _latches.Remove(write, released);
        if (write.Previous is null)
            _first = write.Next;
        else
            write.Previous.Next = write.Next;
        if (write.Next is not null)
            write.Next.Previous = write.Previous;

        // Once it has grown old, it would keep its neighbours and theirs through the young collections.
        write.Previous = write.Next = null;
        if (_first is null)
            Volatile.Write(ref _registeredKeys, 0);
        Volatile.Write(ref _registeredCount, _registeredCount - 1);
        if (write.Waiters is null)
            return;
        foreach (ReadWaiter waiter in write.Waiters)
        {
            if (--waiter.Remaining == 0)
                released.AddRead(waiter, reached: true);
        }
    }

    public Timestamp HighestFixedLocked(ulong keyHash) => _latches.HighestFixed(keyHash);

    /// <summary>Locks become versions at C: later writes of the keys land above it (R06).</summary>
    public void NoteResolvedLocked(RegisteredWrite write, Timestamp commit)
    {
        Invariant.Check(!write.IsRemoved && write.BlockedKeyCount == 0);
        Recent.Note(write, commit);
    }

    /// <summary>Fixes M; that of a joint write may rise once more. From now on reads at or above it wait.</summary>
    public void FixLocked(RegisteredWrite write, Timestamp commit)
    {
        Invariant.Check(write.CommitTimestamp < commit && !write.IsRemoved && write.BlockedKeyCount == 0);
        write.CommitTimestamp = commit;
        Recent.Note(write, commit);
        _latches.NoteFixed(write);

        // No latch tells a later write of a packed key about this one (R58).
        if (write.Request.Packed is not null)
            HighestRead = Timestamp.Later(HighestRead, commit);
    }

    // ---- reads meet writes

    /// <summary>Whether any write is registered on a key.</summary>
    public bool IsRegisteredLocked(ulong keyHash) => _latches.Contains(keyHash);

    /// <summary>The same without the gate. False: none is, and a read that sees this came before those that follow.</summary>
    public bool MayBeRegistered(ulong keyHash) => (Volatile.Read(ref _registeredKeys) & RegisteredWrite.BitOf(keyHash)) != 0;

    /// <summary>R08: those that a plain get waits for; null: none.</summary>
    public ReadWaiter? WaitForKeyLocked(ReadOnlySpan<byte> key)
    {
        ReadWaiter? waiter = null;
        foreach (RegisteredWrite write in _latches.On(key))
            Await(ref waiter, write);
        return waiter;
    }

    /// <summary>R07: those that a read at R waits for; null: none.</summary>
    public ReadWaiter? WaitForKeyLocked(ReadOnlySpan<byte> key, Timestamp readAt)
    {
        ReadWaiter? waiter = null;
        foreach (RegisteredWrite write in _latches.On(key))
        {
            if (IsFixedAtOrBelow(write, readAt))
                Await(ref waiter, write);
        }

        return waiter;
    }

    /// <summary>R07: those that a scan at R waits for; null: none.</summary>
    public ReadWaiter? WaitForRangeLocked(KeyRange range, Timestamp readAt)
    {
        ReadWaiter? waiter = null;
        WaitForRangeLocked(range, readAt, ref waiter);
        return waiter;
    }

    /// <summary>R16: those that a validation at C waits for; null: none.</summary>
    public ReadWaiter? WaitForReadsLocked(IReadOnlyList<ReadOnlyMemory<byte>> keys, IReadOnlyList<KeyRange> ranges, Timestamp readAt)
    {
        ReadWaiter? waiter = null;
        foreach (ReadOnlyMemory<byte> key in keys)
        {
            foreach (RegisteredWrite write in _latches.On(key.Span))
            {
                if (IsFixedAtOrBelow(write, readAt))
                    Await(ref waiter, write);
            }
        }

        foreach (KeyRange range in ranges)
            WaitForRangeLocked(range, readAt, ref waiter);
        return waiter;
    }

    private void WaitForRangeLocked(KeyRange range, Timestamp readAt, ref ReadWaiter? waiter)
    {
        for (RegisteredWrite? write = _first; write is not null; write = write.Next)
        {
            if (IsFixedAtOrBelow(write, readAt) && Meets(write, range))
                Await(ref waiter, write);
        }
    }

    /// <summary>
    /// R16: another write, fixed at or below <paramref name="readAt"/>, on what a transaction read. It is above the transaction's start, so
    /// if it commits it is a conflict.
    /// </summary>
    public bool HasFixedLocked(RegisteredWrite own, Timestamp readAt)
    {
        for (int i = 0; i < own.Request.ReadKeys.Count && _registeredCount > 1; i++)
        {
            ReadOnlySpan<byte> key = own.Request.ReadKeys[i].Span;
            IReadOnlyList<RegisteredWrite> writes = _latches.On(key);
            for (int at = 0; at < writes.Count; at++)
            {
                if (writes[at] != own && IsFixedAtOrBelow(writes[at], readAt) && writes[at].Writes(key))
                    return true;
            }
        }

        for (int i = 0; i < own.Request.ReadRanges.Count; i++)
        {
            for (RegisteredWrite? write = _first; write is not null; write = write.Next)
            {
                if (write != own && IsFixedAtOrBelow(write, readAt) && Meets(write, own.Request.ReadRanges[i]))
                    return true;
            }
        }

        return false;
    }

    /// <summary>Lowest M that is fixed and in no entry yet; <see cref="Timestamp.Max"/>: none.</summary>
    public Timestamp LowestUnproposedLocked()
    {
        Timestamp lowest = Timestamp.Max;
        foreach (RegisteredWrite write in Validating)
            lowest = Timestamp.Earlier(lowest, write.CommitTimestamp);
        foreach (PendingCommand command in ToPropose)
        {
            if (command is RegisteredWrite { CommitTimestamp.IsZero: false } write)
                lowest = Timestamp.Earlier(lowest, write.CommitTimestamp);
        }

        return lowest;
    }

    /// <summary>Lowest M that is fixed and not applied; <see cref="Timestamp.Max"/>: none.</summary>
    public Timestamp LowestFixedLocked()
    {
        Timestamp lowest = Timestamp.Max;
        for (RegisteredWrite? write = _first; write is not null; write = write.Next)
        {
            if (!write.CommitTimestamp.IsZero)
                lowest = Timestamp.Earlier(lowest, write.CommitTimestamp);
        }

        return lowest;
    }

    // ---- owners of locks

    /// <summary>
    /// R19: when the owner of a transaction was last heard of, on this leader's clock; the counting starts with the first question.
    /// </summary>
    /// <param name="id">The transaction.</param>
    /// <param name="now">The present moment.</param>
    /// <param name="isHeard">It is the owner that speaks.</param>
    public long HeardLocked(OperationId id, long now, bool isHeard)
    {
        ref long heard = ref System.Runtime.InteropServices.CollectionsMarshal.GetValueRefOrAddDefault(_heard, id, out bool exists);
        if (!exists || isHeard)
            heard = now;
        long answer = heard;
        if (_heard.Count > HeardMax)
            ForgetOldestHeardLocked();
        return answer;
    }

    public void ForgetHeardLocked(OperationId id) => _heard.Remove(id);

    // A forgotten one is counted afresh, so its locks live a little longer.
    private void ForgetOldestHeardLocked()
    {
        long[] moments = [.. _heard.Values];
        Array.Sort(moments);
        long median = moments[moments.Length / 2];
        foreach ((OperationId id, long heard) in _heard)
        {
            if (heard <= median)
                _heard.Remove(id);
        }
    }

    // ---- the end

    /// <summary>
    /// Ends the leadership (R09): whoever waits here goes to the next leader. What waits in <see cref="ToPropose"/> is left to the caller.
    /// </summary>
    /// <param name="released">Gets whom to wake.</param>
    public void LoseLocked(ReleasedWaiters released)
    {
        if (_isLost)
            return;
        _isLost = true;
        released.Lost = this;
        released.Lingering = Lingering;
        Lingering = [];
        for (RegisteredWrite? write = _first; write is not null; write = write.Next)
        {
            if (write.BlockedKeyCount > 0)
                released.AddLatched(write, granted: false);
            foreach (ReadWaiter waiter in write.Waiters ?? [])
                released.AddRead(waiter, reached: false);
            write.Waiters = null;
        }
    }

    private static bool IsFixedAtOrBelow(RegisteredWrite write, Timestamp readAt) =>
        !write.CommitTimestamp.IsZero && write.CommitTimestamp <= readAt;

    private static bool Meets(RegisteredWrite write, KeyRange range)
    {
        if (write.Request.Packed is { } packed)
            return packed.Meets(range);
        foreach (KeyWrite keyWrite in write.Request.Writes)
        {
            if (range.ContainsOfNamespace(keyWrite.Key.Span))
                return true;
        }

        return false;
    }

    private void Await(ref ReadWaiter? waiter, RegisteredWrite write)
    {
        waiter ??= new ReadWaiter(continuations);
        waiter.Remaining++;
        (write.Waiters ??= []).Add(waiter);
    }
}
