using System.Diagnostics;
using ShardForge.Replication.Locks;
using ShardForge.Replication.Protocol;
using ShardForge.Replication.Reads;
using ShardForge.Replication.RowLocks;

namespace ShardForge.Replication.Leaders;

/// <summary>
/// The in-memory state of a shard's leader for one term: the highest read timestamp (<c>highestRead</c>), the registered writes with their
/// latches, and the proposal queue (R06-R13).
/// </summary>
/// <remarks>
/// <para>A write is first <i>registered</i> on its keys with an open timestamp. Its commit timestamp M is <i>fixed</i> later, above all
/// reads of those keys. A read at R waits for the registered writes with M at or below R; writes that are still open will land above
/// R.</para>
/// <para>This type uses no engine, oracle or consensus. Members named <c>…Locked</c> require the replica's gate, and the waiters that they
/// release are woken outside it.</para>
/// <para>A write joins the queues of all its keys in one critical section, so all queues agree on the order of any two writes and latches
/// cannot deadlock. Fixing M and joining the proposal queue are also one critical section, so a key's versions are proposed in ascending
/// order. Only a validating transaction is fixed before it is queued (<see cref="Validating"/>), and it holds its latches
/// exclusively.</para>
/// </remarks>
internal sealed class LeaderState(
    Term term, PessimisticLockTable pessimisticLocks, WaitGraph waits, RetryQueue retryOrder, TaskCreationOptions continuations)
{
    /// <summary>The entry of <see cref="KeyLeases"/> that stands for every node.</summary>
    public const string UnknownHolders = "";

    // A validation of more keys raises HighestRead instead, to avoid hashing them all under the gate.
    private const int SingleReadsMax = 16;

    private static readonly TimeSpan s_gapMax = TimeSpan.FromMilliseconds(100);

    private readonly KeyLatches _latches = new();
    private readonly TaskCompletionSource<bool> _serving = new(continuations);
    // From this number on, the heartbeat entries that ended transactions have left behind are removed.
    private const int HeardMax = 65_536;
    private readonly Dictionary<OperationId, (long Heard, long Used)> _heard = [];
    private int _heardKept;
    private RegisteredWrite? _first;
    private int _registeredCount;
    private ulong _registeredKeys;      // a 64-bit filter of the keys registered since the leader was last idle
    private long? _handOverWantedAt;
    private volatile bool _isServing, _isLost;

    public Term Term { get; } = term;

    /// <summary>For how long a heartbeat entry is kept at least after its last use, in ticks of the monotonic time.</summary>
    public required long HeardLife { get; init; }

    /// <summary>The highest timestamp at which the shard has been read, apart from the per-key reads in
    /// <see cref="KeyReadTimestampCache"/>.</summary>
    public Timestamp HighestRead { get; set; }

    public KeyReadTimestampCache KeyReadTimestampCache { get; } = new();

    public RecentVersions Recent { get; } = new();

    /// <summary>The pessimistic locks (R20). The table has its own lock.</summary>
    public PessimisticLockTable PessimisticLocks { get; } = pessimisticLocks;

    /// <summary>The row locks of SQL transactions, or null until a request in this term needs them.</summary>
    public RowLockTable? RowLocks { get; set; }

    /// <summary>
    /// The nodes that may hold a lease on the leased key (R81), each with the <see cref="Stopwatch"/> time of its grant. It starts with an
    /// entry for the leases of earlier leaders. Guarded by the gate.
    /// </summary>
    public Dictionary<string, long> KeyLeases { get; } = new(StringComparer.Ordinal) { [UnknownHolders] = Stopwatch.GetTimestamp() };

    /// <summary>The leases on tables that nodes may hold (R96). The array is replaced under the gate, and never changed.</summary>
    public TableLease[] TableLeases { get; set; } = [new(UnknownHolders, Rows: null, Stopwatch.GetTimestamp())];

    /// <summary>
    /// Returns the time since a leadership transfer was first delayed by pessimistic locks. The first call starts the clock.
    /// </summary>
    public TimeSpan TransferPendingFor(TimeProvider timeProvider)
    {
        long now = timeProvider.GetTimestamp();
        _handOverWantedAt ??= now;
        return timeProvider.GetElapsedTime(_handOverWantedAt.Value, now);
    }

    /// <summary>The cluster-wide wait-for graph of pessimistic locks. Used only at the first shard's leader.</summary>
    public WaitGraph Waits { get; } = waits;

    /// <summary>The cluster-wide queue of transactions that retry after conflicts. Used only at the first shard's leader.</summary>
    public RetryQueue RetryQueue { get; } = retryOrder;

    /// <summary>The evaluated commands that are not in a log entry yet, in proposal order.</summary>
    public Queue<PendingCommand> ToPropose { get; } = new();

    /// <summary>
    /// Deferred decisions and lock resolutions that wait to share a log entry with other commands. They are evaluated when it is built.
    /// </summary>
    public List<DeferredStep> Lingering { get; private set; } = [];

    /// <summary>Whether the deferred steps must get their own entry now, because their delay is over or a request waits for them.</summary>
    public bool IsLingerOver { get; set; }

    /// <summary>
    /// Writes whose commit timestamp is fixed but that are not in the proposal queue, because their reads are being validated (R16) or they
    /// are part of a one-phase commit (R57).
    /// </summary>
    public List<RegisteredWrite> Validating { get; } = [];

    /// <summary>The number of entries from the proposal queue that are proposed but not yet applied.</summary>
    public int EntriesInFlight { get; set; }

    /// <summary>The number of one-phase commit entries being appended outside the proposal queue. A split waits for them (R11).</summary>
    public int JointAppendCount { get; set; }

    /// <summary>When the last entry from the queue was proposed, as a <see cref="Stopwatch"/> timestamp.</summary>
    public long ProposedAt { get; private set; }

    /// <summary>A moving average of the time between entries, in which each gap is capped at 100 ms.</summary>
    public TimeSpan EntryGap { get; private set; } = s_gapMax;

    public void NoteProposingLocked(long now)
    {
        TimeSpan gap = Stopwatch.GetElapsedTime(ProposedAt, now);
        EntryGap += ((gap < s_gapMax ? gap : s_gapMax) - EntryGap) / 8;
        ProposedAt = now;
        EntriesInFlight++;
    }

    /// <summary>Whether a thread is proposing. That thread also takes the commands that are queued meanwhile.</summary>
    public bool IsProposing { get; set; }

    /// <summary>The highest timestamp that an entry of this leader has closed (R13).</summary>
    public Timestamp Closed { get; set; }

    /// <summary>Whether the leader may serve: an entry of its term is applied, and <c>highestRead</c> is initialized (R10).</summary>
    public bool IsServing => _isServing && !_isLost;

    /// <summary>Whether the leadership has ended, because another term began or the replica stopped.</summary>
    public bool IsLost => _isLost;

    /// <summary>Completes with true when the leader starts serving, or with false if the leadership is lost first.</summary>
    public Task<bool> Serving => _serving.Task;

    /// <summary>Whether no write is registered. A read that sees this is ordered before all later writes.</summary>
    public bool IsIdle => Volatile.Read(ref _registeredCount) == 0;

    /// <summary>The number of writes that are registered and have not ended.</summary>
    public int RegisteredCount => Volatile.Read(ref _registeredCount);

    public void StartServingLocked(Timestamp fresh)
    {
        HighestRead = Timestamp.Later(HighestRead, fresh);
        Recent.Start(fresh);
        _isServing = true;
    }

    /// <summary>Returns the lowest timestamp, at least <paramref name="from"/>, that is above all reads of a write's keys (R06).</summary>
    public Timestamp AboveReadsLocked(RegisteredWrite write, Timestamp from) =>
        KeyReadTimestampCache.Above(write, Timestamp.Later(from, HighestRead.Next));

    /// <summary>
    /// Records a transaction's reads as reads at its commit timestamp, so that later writes of those keys land above it (R16).
    /// </summary>
    public void NoteValidationLocked(WriteRequest request, Timestamp commit)
    {
        if (request.ReadRanges.Count > 0 || request.ReadKeys.Count > SingleReadsMax)
        {
            HighestRead = Timestamp.Later(HighestRead, commit);
            return;
        }

        for (int i = 0; i < request.ReadKeys.Count; i++)
            KeyReadTimestampCache.Raise(request.ReadKeys[i].Span, commit);
    }

    public void CompleteServing(bool serving) => _serving.TrySetResult(serving);

    // ---- deferred lock resolutions

    /// <summary>Takes the deferred steps if there is an entry for them to share or their delay is over. Otherwise returns null.</summary>
    public List<DeferredStep>? TakeLingeringLocked()
    {
        if (Lingering.Count == 0 || (ToPropose.Count == 0 && !IsLingerOver))
            return null;
        List<DeferredStep> taken = Lingering;
        Lingering = [];
        IsLingerOver = false;
        return taken;
    }

    // ---- registration and latches

    /// <summary>Registers a write on its keys with an open timestamp (R06), and queues it for their latches (R09).</summary>
    /// <returns>Whether the write got all its latches at once.</returns>
    public bool RegisterLocked(RegisteredWrite write)
    {
        _latches.Add(write, _first);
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

    /// <summary>Unregisters a write and releases its latches.</summary>
    /// <param name="write">The write. Nothing happens if it was already removed.</param>
    /// <param name="released">Receives the waiters to wake.</param>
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

        // A write that was promoted to an old GC generation would otherwise keep the whole chain alive through young collections.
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

    /// <inheritdoc cref="KeyLatches.Share"/>
    public void ShareLatchesLocked(RegisteredWrite write, ReleasedWaiters released) => _latches.Share(write, released);

    public Timestamp HighestFixedLocked(ulong keyHash) => _latches.HighestFixed(keyHash);

    /// <summary>
    /// Records that locks become versions at their commit timestamp, so that later writes of the keys land above it (R06).
    /// </summary>
    public void NoteResolvedLocked(RegisteredWrite write, Timestamp commit)
    {
        Invariant.Check(!write.IsRemoved && write.BlockedKeyCount == 0);
        Recent.Note(write, commit);
    }

    /// <summary>
    /// Fixes a write's commit timestamp; from now on, reads at or above it wait for the write. A one-phase commit may raise it again.
    /// </summary>
    public void FixLocked(RegisteredWrite write, Timestamp commit)
    {
        Invariant.Check(write.CommitTimestamp < commit && !write.IsRemoved && write.BlockedKeyCount == 0);
        write.CommitTimestamp = commit;
        Recent.Note(write, commit);
        _latches.NoteFixed(write);

        // The keys of a fill have no latches, so only highestRead can push later writes of those keys above this one (R58).
        if (write.Request.IsFill)
            HighestRead = Timestamp.Later(HighestRead, commit);
    }

    // ---- reads that wait for writes

    /// <summary>Whether any write is registered on a key.</summary>
    public bool IsRegisteredLocked(ReadOnlySpan<byte> key) => _latches.On(key).Count > 0;

    /// <summary>Whether a write of any transaction but one is registered on a key.</summary>
    public bool HasOtherWriteLocked(ReadOnlySpan<byte> key, OperationId own) => _latches.On(key).Any(write => write.Request.Id != own);

    /// <summary>Whether any write is registered in a range.</summary>
    public bool IsRegisteredLocked(KeyRange range)
    {
        RegisteredWrite? write = _first;
        while (write is not null && !write.Meets(range))
            write = write.Next;
        return write is not null;
    }

    /// <summary>
    /// Checks for a registered write without the gate, with false positives. A read that sees false is ordered before all later writes.
    /// </summary>
    public bool MayBeRegistered(ulong keyHash) => (Volatile.Read(ref _registeredKeys) & RegisteredWrite.BitOf(keyHash)) != 0;

    /// <summary>
    /// Returns a waiter for all writes registered on a key, which a plain get must await (R08), or null if there are none.
    /// </summary>
    /// <remarks>If <paramref name="waiter"/> is given, they are added to what it waits for.</remarks>
    public ReadWaiter? WaitForKeyLocked(ReadOnlySpan<byte> key, ReadWaiter? waiter = null)
    {
        foreach (RegisteredWrite write in _latches.On(key))
            Await(ref waiter, write);
        return waiter;
    }

    /// <summary>Returns a waiter for the key's writes fixed at or below a read's timestamp (R07), or null if there are none.</summary>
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

    /// <summary>Returns a waiter for the range's writes fixed at or below a scan's timestamp (R07), or null if there are none.</summary>
    public ReadWaiter? WaitForRangeLocked(KeyRange range, Timestamp readAt)
    {
        ReadWaiter? waiter = null;
        WaitForRangeLocked(range, readAt, ref waiter);
        return waiter;
    }

    /// <summary>
    /// Returns a waiter for the writes fixed at or below a validation's timestamp on what it reads (R16), or null if there are none.
    /// </summary>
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

    /// <summary>Returns a waiter for all writes fixed at or below a read barrier (R80), or null if there are none.</summary>
    public ReadWaiter? WaitForAllLocked(Timestamp readAt)
    {
        ReadWaiter? waiter = null;
        for (RegisteredWrite? write = _first; write is not null; write = write.Next)
        {
            if (IsFixedAtOrBelow(write, readAt))
                Await(ref waiter, write);
        }

        return waiter;
    }

    private void WaitForRangeLocked(KeyRange range, Timestamp readAt, ref ReadWaiter? waiter)
    {
        for (RegisteredWrite? write = _first; write is not null; write = write.Next)
        {
            if (IsFixedAtOrBelow(write, readAt) && write.Meets(range))
                Await(ref waiter, write);
        }
    }

    /// <summary>
    /// Finds something that a transaction read and that another write, fixed at or below <paramref name="readAt"/>, touches (R16). Such a
    /// write is above the transaction's start, so it is a conflict if it commits.
    /// </summary>
    /// <returns>The key, or the start of the range, that was read; null if there is none.</returns>
    public ReadOnlyMemory<byte>? FindFixedLocked(RegisteredWrite own, Timestamp readAt)
    {
        for (int i = 0; i < own.Request.ReadKeys.Count && _registeredCount > 1; i++)
        {
            ReadOnlySpan<byte> key = own.Request.ReadKeys[i].Span;
            IReadOnlyList<RegisteredWrite> writes = _latches.On(key);
            for (int at = 0; at < writes.Count; at++)
            {
                if (writes[at] != own && IsFixedAtOrBelow(writes[at], readAt) && writes[at].Writes(key))
                    return own.Request.ReadKeys[i];
            }
        }

        for (int i = 0; i < own.Request.ReadRanges.Count; i++)
        {
            for (RegisteredWrite? write = _first; write is not null; write = write.Next)
            {
                if (write != own && IsFixedAtOrBelow(write, readAt) && write.Meets(own.Request.ReadRanges[i]))
                    return own.Request.ReadRanges[i].Start;
            }
        }

        return null;
    }

    /// <summary>
    /// Returns the lowest fixed commit timestamp that is not in an entry yet, or <see cref="Timestamp.Max"/> if there is none.
    /// </summary>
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

    /// <summary>
    /// Returns the lowest fixed commit timestamp that is not applied yet, or <see cref="Timestamp.Max"/> if there is none.
    /// </summary>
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

    // ---- heartbeats of lock owners

    /// <summary>
    /// Returns when a transaction's owner was last heard from, on this leader's clock (R19). For an unknown transaction, the time starts
    /// now.
    /// </summary>
    /// <param name="id">The transaction.</param>
    /// <param name="now">The current monotonic time.</param>
    /// <param name="isHeard">Whether this call is a heartbeat from the owner.</param>
    public long HeardLocked(OperationId id, long now, bool isHeard)
    {
        long heard = !isHeard && _heard.TryGetValue(id, out (long Heard, long Used) known) ? known.Heard : now;
        _heard[id] = (heard, now);
        if (_heard.Count > Math.Max(HeardMax, 2 * _heardKept))
            ForgetUnusedHeardLocked(now);
        return heard;
    }

    public void ForgetHeardLocked(OperationId id) => _heard.Remove(id);

    // An entry that is being asked about stays. Its time would start again, and among many dead owners none would ever expire.
    private void ForgetUnusedHeardLocked(long now)
    {
        foreach ((OperationId id, (_, long used)) in _heard)
        {
            if (now - used > HeardLife)
                _heard.Remove(id);
        }

        _heardKept = _heard.Count;
    }

    // ---- losing leadership

    /// <summary>
    /// Ends the leadership, and sends all waiters on to the next leader (R09). The caller deals with <see cref="ToPropose"/>.
    /// </summary>
    /// <param name="released">Receives the waiters to wake.</param>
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

    private void Await(ref ReadWaiter? waiter, RegisteredWrite write)
    {
        waiter ??= new ReadWaiter(continuations);
        waiter.Remaining++;
        (write.Waiters ??= []).Add(waiter);
    }
}
