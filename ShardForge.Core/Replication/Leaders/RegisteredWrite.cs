using ShardForge.Common;
using ShardForge.Mvcc;
using ShardForge.Replication.Protocol;
using ShardForge.Replication.Splits;
using ShardForge.Replication.Upkeep;
using ShardForge.Storage;

namespace ShardForge.Replication.Leaders;

/// <summary>The outcome of a proposed command.</summary>
internal enum CommandOutcome : byte
{
    None = 0,

    Applied = 1,

    /// <summary>The command is not in the log and never will be, so nothing was written.</summary>
    NotWritten = 2,

    /// <summary>This replica can no longer tell whether the command is in the log.</summary>
    Unknown = 3,

    /// <summary>The replica stopped before the outcome was known.</summary>
    Stopped = 4,
}

/// <summary>A command on its way into the Raft log. It is completed once, outside the replica's gate.</summary>
/// <param name="awaited">Receives the outcome. The parts of a one-phase commit share one.</param>
internal abstract class PendingCommand(AwaitedCommandOutcome awaited)
{
    /// <summary>The bytes that the command counts against <see cref="Limits.ProposalBytesMax"/>.</summary>
    public required long ChargedBytes { get; init; }

    /// <summary>The leadership under which the command was evaluated.</summary>
    public required LeaderState Leader { get; init; }

    /// <summary>Used by <see cref="ReleasedWaiters"/> between the critical section that ends the command and its completion.</summary>
    public CommandOutcome Fate { get; set; }

    /// <inheritdoc cref="Fate"/>
    public PendingCommand? NextEnded { get; set; }

    public virtual void Complete(CommandOutcome fate) => awaited.Add(fate);

    /// <summary>Waits for the command's outcome. Only the caller that queued the command may wait, and only once.</summary>
    public virtual ValueTask<CommandOutcome> WaitForFateAsync(CancellationToken cancellationToken) => awaited.WaitAsync(cancellationToken);
}

/// <summary>
/// A deferred decision or lock resolution that waits to share a log entry. It resumes, and is evaluated, on the thread that builds the
/// entry.
/// </summary>
internal sealed class DeferredStep
{
    private readonly TaskCompletionSource _goesOn = new();

    public Task GoesOn => _goesOn.Task;

    public void GoOn() => _goesOn.TrySetResult();
}

/// <summary>The locks of committed transactions that a write found on its keys, and resolves in its own entry.</summary>
internal sealed class MetLocks(int keyCount)
{
    private readonly (LockRecord? Lock, Timestamp Commit)[] _byKey = new (LockRecord?, Timestamp)[keyCount];

    /// <summary>The highest commit timestamp among the locks. The write must land above it.</summary>
    public Timestamp Highest { get; private set; }

    public void Add(int key, LockRecord met, Timestamp commit)
    {
        _byKey[key] = (met, commit);
        Highest = Timestamp.Later(Highest, commit);
    }

    /// <summary>Returns the lock, including its value, on the write's key at an index, or null.</summary>
    public LockRecord? Find(int key, out Timestamp commit)
    {
        commit = _byKey[key].Commit;
        return _byKey[key].Lock;
    }
}

/// <summary>A command that raises the shard's history limit (R28).</summary>
internal sealed class LimitCommand(TaskCreationOptions continuations) : PendingCommand(new AwaitedCommandOutcome(continuations))
{
    public required Timestamp Limit { get; init; }

    /// <summary>The list of holds that the limit was computed from (R54), or the default if there are no holds.</summary>
    public HeldHistory Held { get; init; }
}

/// <summary>A command that removes operation records older than the horizon (R18), or a dropped range (R49).</summary>
internal sealed class SweepCommand(TaskCreationOptions continuations) : PendingCommand(new AwaitedCommandOutcome(continuations))
{
    /// <summary>The engine keys of the records.</summary>
    public required IReadOnlyList<byte[]> EngineKeys { get; init; }

    /// <summary>A range of engine keys that is removed too, or null.</summary>
    public KeyRange? EngineRange { get; init; }

    public void Write(StorageBatch batch)
    {
        if (EngineRange is { } range)
            batch.DeleteRange(range.Start.Span, range.End.Span);
        foreach (byte[] key in EngineKeys)
            batch.Delete(key);
    }
}

/// <summary>A command that moves the upper part of the slots to a new shard (R40). It gets an entry of its own.</summary>
internal sealed class SplitCommand(TaskCreationOptions continuations) : PendingCommand(new AwaitedCommandOutcome(continuations))
{
    // A split takes long and may be requested again meanwhile, so its outcome supports many waiters, some of which give up.
    private readonly TaskCompletionSource<CommandOutcome> _fate = new(continuations);

    public required SplitSpec Split { get; init; }

    public override void Complete(CommandOutcome fate) => _fate.TrySetResult(fate);

    /// <summary>Waits for the split's outcome. Any number of callers may wait.</summary>
    public override ValueTask<CommandOutcome> WaitForFateAsync(CancellationToken cancellationToken) =>
        new(_fate.Task.WaitAsync(cancellationToken));
}

/// <summary>
/// A write in progress at the leader, with its registration (R06) and its position in each key's latch queue (R09), which begin and end
/// together. Mutable state is guarded by the replica's gate.
/// </summary>
internal sealed class RegisteredWrite(WriteRequest request, AwaitedCommandOutcome awaited) : PendingCommand(awaited)
{
    private readonly ulong _firstHash = request.Writes.Length == 0 ? 0 : KeyComparer.Hash(request.Writes.KeyAt(0));
    private Promise<bool>? _latches;

    public WriteRequest Request { get; } = request;

    /// <summary>
    /// Whether the write can share its latches. Blind puts and deletes that are not retries can, because they read nothing.
    /// </summary>
    public bool IsShared { get; init; } = request
        is
    {
        Step: WriteStep.Commit, Change: ValueChange.None, HasCondition: false, Start: null, IsRetry: false, ReadKeys.Count: 0,
        ReadRanges.Count: 0
    };

    /// <summary>Whether the write only deletes. Such a write needs little space and eventually frees some.</summary>
    public bool OnlyDeletes { get; } = !request.Writes.Exists(static write => !write.IsDelete);

    /// <summary>The hashes of the write's keys, in request order. Of a fill, only the first key is checked and latched (R58).</summary>
    public ulong[] KeyHashes => field ??= HashKeys();

    /// <summary>Whether there are keys after the first, which may be an anchor, and they are known to ascend.</summary>
    public bool IsSorted { get; init; }

    /// <summary>The keys after the first.</summary>
    public WriteRun Run => Request.Writes[1..];

    /// <summary>Whether <see cref="Run"/> is latched as a whole, without hashing its keys.</summary>
    public bool LatchesRun { get; set; }

    /// <summary>The hashes of the keys that are latched one by one.</summary>
    public ReadOnlySpan<ulong> LatchedHashes => LatchesRun ? new ReadOnlySpan<ulong>(in _firstHash) : KeyHashes;

    /// <summary>Whether a key is the anchor of two requests that stage writes with the same record, so that their order is free.</summary>
    public bool SharesAnchorWith(RegisteredWrite other, ulong hash) =>
        Request is { Step: WriteStep.Stage, Writes.Length: > 1 } && other.Request is { Step: WriteStep.Stage, Writes.Length: > 1 }
        && _firstHash == hash && Request.Writes.Read(0).Value.SequenceEqual(other.Request.Writes.Read(0).Value);

    /// <summary>A bit mask of the <see cref="IndexBuckets"/> that the write touches.</summary>
    public ulong Indexes { get; } = IndexBuckets.Of(request.Writes);

    /// <summary>The union of <see cref="BitOf"/> over the write's keys.</summary>
    public ulong KeyBits
    {
        get
        {
            ulong bits = HoldsUpReads ? ulong.MaxValue : 0;
            for (int i = 0; i < LatchedHashes.Length && bits != ulong.MaxValue; i++)
                bits |= BitOf(LatchedHashes[i]);
            return bits;
        }
    }

    /// <summary>Whether reads have to look for their keys in the latched run. Publishing changes no answer (R89).</summary>
    public bool HoldsUpReads => LatchesRun && Request.Step != WriteStep.Publish;

    /// <summary>The later writes that wait for this one, because one of the two has a key in the other's run.</summary>
    public List<RegisteredWrite>? Followers { get; set; }

    /// <summary>The number of latches that the write is still waiting for.</summary>
    public int BlockedKeyCount { get; set; }

    /// <summary>
    /// Whether the write is in a <see cref="KeyQueue"/>, because another write was registered on one of its keys at the same time.
    /// </summary>
    public bool IsQueued { get; set; }

    /// <summary>The commit timestamp (M in R06), or zero while it is not fixed yet.</summary>
    public Timestamp CommitTimestamp { get; set; }

    /// <summary>For an increment, append or similar change: the resulting value.</summary>
    public byte[]? ChangedValue { get; set; }

    /// <summary>
    /// For a conditional write or a change: the expiry of the value that it read, or zero. The write must commit below that expiry.
    /// </summary>
    public Timestamp FoundExpiry { get; set; }

    /// <summary>
    /// For a repeated prewrite: the highest lock or commit timestamp that an earlier attempt left on its keys (R14), or zero.
    /// </summary>
    public Timestamp EarlierTimestamp { get; set; }

    /// <summary>For each key of the request, whether the command leaves it untouched. Null if no key is skipped.</summary>
    public bool[]? Skipped { get; set; }

    /// <summary>The committed transactions' locks that the write resolves in its own entry, or null.</summary>
    public MetLocks? Met { get; set; }

    /// <summary>For a request that stages or publishes writes: the transaction's record after it.</summary>
    public StagedTransaction? Staged { get; set; }

    /// <summary>For a request that publishes writes: the engine key below which it deletes the staged writes, or null for none.</summary>
    public byte[]? StagedEnd { get; set; }

    /// <summary>
    /// For a decision or resolution: the encoded lock to resolve on each key of the request, which is empty for a key without one.
    /// </summary>
    public ReadOnlyMemory<byte>[]? Locks { get; set; }

    /// <summary>For a decision or rollback mark: the timestamp from which its horizon is counted (R18).</summary>
    public Timestamp Written { get; set; }

    /// <summary>For a step without a commit timestamp of its own: the response to send once it is applied.</summary>
    public ShardResponse? Answer { get; set; }

    /// <summary>Whether it is known that no row lock concerns the write. One that is granted later waits for the write (R59).</summary>
    public bool PassesRowLocks { get; set; }

    /// <summary>Whether the write has ended and left all latch queues.</summary>
    public bool IsRemoved { get; set; }

    /// <summary>The reads that wait for this write.</summary>
    public List<ReadWaiter>? Waiters { get; set; }

    /// <summary>The previous write in the list of all registered writes.</summary>
    public RegisteredWrite? Previous { get; set; }

    /// <summary>The next write in the list of all registered writes.</summary>
    public RegisteredWrite? Next { get; set; }

    public static ulong BitOf(ulong keyHash) => 1UL << (int)(keyHash % 64);

    /// <summary>Prepares the write to wait for latches. Call this in the critical section that registers it.</summary>
    public void ExpectLatches(TaskCreationOptions continuations) => _latches = new(continuations);

    /// <summary>
    /// Completes with true once the write holds all its latches, or with false if the leadership is lost. Valid only if it had to wait.
    /// </summary>
    public ValueTask<bool> WaitForLatchesAsync(CancellationToken cancellationToken) => _latches!.WaitAsync(cancellationToken);

    public void CompleteLatches(bool granted) => _latches!.TrySetResult(granted);

    public bool Writes(ReadOnlySpan<byte> key)
    {
        for (int i = 0; i < UnsortedCount; i++)
        {
            if (Request.Writes.KeyAt(i).SequenceEqual(key))
                return true;
        }

        return IsSorted && Run.Has(key);
    }

    /// <summary>Whether the write has a key in a range.</summary>
    public bool Meets(KeyRange range)
    {
        for (int i = 0; i < UnsortedCount; i++)
        {
            if (range.ContainsOfNamespace(Request.Writes.KeyAt(i)))
                return true;
        }

        return IsSorted && Run.Meets(range);
    }

    /// <summary>Whether the write has a key in a sorted run, among those that it latches one by one or as well among the others.</summary>
    public bool Meets(WriteRun sorted, bool withRun)
    {
        for (int i = 0; i < UnsortedCount; i++)
        {
            if (sorted.Has(Request.Writes.KeyAt(i)))
                return true;
        }

        return IsSorted && !Request.IsFill && (withRun || !LatchesRun) && Run.Meets(sorted);
    }

    private int UnsortedCount => IsSorted ? 1 : Request.Writes.Length;

    private ulong[] HashKeys()
    {
        ulong[] hashes = new ulong[Request.IsFill ? 1 : Request.Writes.Length];
        for (int i = 0; i < hashes.Length; i++)
            hashes[i] = i == 0 ? _firstHash : KeyComparer.Hash(Request.Writes.KeyAt(i));
        return hashes;
    }
}
