using ShardForge.Common;
using ShardForge.Mvcc;
using ShardForge.Storage;

namespace ShardForge.Replication;

/// <summary>How a proposed command ended.</summary>
internal enum CommandFate : byte
{
    None = 0,

    Applied = 1,

    /// <summary>It is not in the log and never will be: nothing was written.</summary>
    NotWritten = 2,

    /// <summary>Whether it is in the log cannot be told here any more.</summary>
    Unknown = 3,

    /// <summary>The replica stopped before it could tell.</summary>
    Stopped = 4,
}

/// <summary>Something on its way into the log. Completed once, outside the gate.</summary>
/// <param name="awaited">Its own, or one that it shares.</param>
internal abstract class PendingCommand(AwaitedFate awaited)
{
    /// <summary>What it counts against <see cref="Limits.ProposalBytesMax"/>.</summary>
    public required long ChargedBytes { get; init; }

    /// <summary>The leadership under which it was evaluated.</summary>
    public required LeaderState Leader { get; init; }

    /// <summary>Of <see cref="ReleasedWaiters"/>, from the critical section in which it ends until it is completed.</summary>
    public CommandFate Fate { get; set; }

    /// <inheritdoc cref="Fate"/>
    public PendingCommand? NextEnded { get; set; }

    public virtual void Complete(CommandFate fate) => awaited.Add(fate);

    /// <summary>Waits for its end. By who queued it, once.</summary>
    public virtual ValueTask<CommandFate> WaitForFateAsync(CancellationToken cancellationToken) => awaited.WaitAsync(cancellationToken);
}

/// <summary>
/// The end of a committed transaction's locks that waits for an entry to share. It goes on, and is evaluated, on the thread that makes the
/// entry.
/// </summary>
internal sealed class LingeringStep
{
    private readonly TaskCompletionSource _goesOn = new();

    public Task GoesOn => _goesOn.Task;

    public void GoOn() => _goesOn.TrySetResult();
}

/// <summary>Locks whose transactions are committed for good, which a write meets on its keys.</summary>
internal sealed class MetLocks(int keyCount)
{
    private readonly (LockRecord? Lock, Timestamp Commit)[] _byKey = new (LockRecord?, Timestamp)[keyCount];

    /// <summary>The highest of their commits: the write lands above it.</summary>
    public Timestamp Highest { get; private set; }

    public void Add(int key, LockRecord met, Timestamp commit)
    {
        _byKey[key] = (met, commit);
        Highest = Timestamp.Later(Highest, commit);
    }

    /// <summary>That of the write's n-th key, with its value.</summary>
    public LockRecord? Find(int key, out Timestamp commit)
    {
        commit = _byKey[key].Commit;
        return _byKey[key].Lock;
    }
}

/// <summary>Raises the shard's limit of history (R28).</summary>
internal sealed class LimitCommand(TaskCreationOptions continuations) : PendingCommand(new AwaitedFate(continuations))
{
    public required Timestamp Limit { get; init; }

    /// <summary>From which list of holds it was computed (R54); the default: there is none.</summary>
    public HeldHistory Held { get; init; }
}

/// <summary>Removes records whose horizon has passed (R18).</summary>
internal sealed class SweepCommand(TaskCreationOptions continuations) : PendingCommand(new AwaitedFate(continuations))
{
    /// <summary>Engine keys of the space of operations.</summary>
    public required IReadOnlyList<byte[]> EngineKeys { get; init; }

    public void Write(StorageBatch batch)
    {
        foreach (byte[] key in EngineKeys)
            batch.Delete(key);
    }
}

/// <summary>Hands a part of the slots to a new shard (R40). Alone in its entry.</summary>
internal sealed class SplitCommand(TaskCreationOptions continuations) : PendingCommand(new AwaitedFate(continuations))
{
    // It takes long, and is asked for again meanwhile: any number wait for it, and some give up.
    private readonly TaskCompletionSource<CommandFate> _fate = new(continuations);

    public required SplitSpec Split { get; init; }

    public override void Complete(CommandFate fate) => _fate.TrySetResult(fate);

    /// <summary>Waits for its end. By anybody who wants the split.</summary>
    public override ValueTask<CommandFate> WaitForFateAsync(CancellationToken cancellationToken) =>
        new(_fate.Task.WaitAsync(cancellationToken));
}

/// <summary>
/// A write and what it holds on the leader: its registration (R06) and its place in the queue of each of its keys, which is its latch
/// (R09). Both begin and end together. Mutable parts are guarded by the gate.
/// </summary>
internal sealed class RegisteredWrite(WriteRequest request, AwaitedFate awaited) : PendingCommand(awaited)
{
    private Promise<bool>? _latches;

    public WriteRequest Request { get; } = request;

    /// <summary>Blind puts and deletes that are no retry may hold a key together: they look at nothing.</summary>
    public bool IsShared { get; init; } = request
        is
    {
        Step: WriteStep.Commit, Change: ValueChange.None, HasCondition: false, Start: null, IsRetry: false, ReadKeys.Count: 0,
        ReadRanges.Count: 0
    };

    /// <summary>It frees room sooner or later, and takes hardly any.</summary>
    public bool OnlyDeletes { get; } = Array.TrueForAll(request.Writes, static write => write.Value is null);

    /// <summary>Hashes of its keys, in the order of the request.</summary>
    public ulong[] KeyHashes { get; } = HashesOf(request);

    /// <summary>A bit for each of the <see cref="IndexBuckets"/> that it writes to.</summary>
    public ulong Indexes { get; } = request.Packed is { } packed ? IndexBuckets.Of(packed) : IndexBuckets.Of(request.Writes);

    /// <summary>The <see cref="BitOf"/> each of its keys.</summary>
    public ulong KeyBits
    {
        get
        {
            ulong bits = 0;
            for (int i = 0; i < KeyHashes.Length && bits != ulong.MaxValue; i++)
                bits |= BitOf(KeyHashes[i]);
            return bits;
        }
    }

    /// <summary>Keys on which it waits for others.</summary>
    public int BlockedKeyCount { get; set; }

    /// <summary>It is in a <see cref="KeyQueue"/>: another write has been registered on one of its keys at the same time.</summary>
    public bool IsQueued { get; set; }

    /// <summary>M of R06; zero: open.</summary>
    public Timestamp CommitTimestamp { get; set; }

    /// <summary>Of a change of a value: what it came to.</summary>
    public byte[]? ChangedValue { get; set; }

    /// <summary>
    /// Of a condition that holds, or a change: when the value expires that it found; zero: never, or there was none. Its M is below that.
    /// </summary>
    public Timestamp FoundExpiry { get; set; }

    /// <summary>Of a prewrite: the highest M or C of its keys that an earlier attempt wrote (R14); zero: none.</summary>
    public Timestamp EarlierTimestamp { get; set; }

    /// <summary>Keys of the request that the command leaves alone; null: none.</summary>
    public bool[]? Skipped { get; set; }

    /// <summary>Locks of committed transactions that it met on its keys, and takes away in its own entry; null: none.</summary>
    public MetLocks? Met { get; set; }

    /// <summary>
    /// Of a decision or resolution: the locks that it ends, encoded, in the order of the request's keys; empty for a key without one.
    /// </summary>
    public ReadOnlyMemory<byte>[]? Locks { get; set; }

    /// <summary>Of a decision or mark: when it was written, for the horizon (R18).</summary>
    public Timestamp Written { get; set; }

    /// <summary>Of a step that fixes no M: what to answer once it is applied.</summary>
    public ShardResponse? Answer { get; set; }

    /// <summary>It has given up, or is applied: it is in no queue.</summary>
    public bool IsRemoved { get; set; }

    /// <summary>Reads that wait for it.</summary>
    public List<ReadWaiter>? Waiters { get; set; }

    /// <summary>Neighbours among all registered writes.</summary>
    public RegisteredWrite? Previous { get; set; }

    /// <summary>Neighbours among all registered writes.</summary>
    public RegisteredWrite? Next { get; set; }

    public static ulong BitOf(ulong keyHash) => 1UL << (int)(keyHash % 64);

    /// <summary>It has to wait for keys. In the critical section that registers it.</summary>
    public void ExpectLatches(TaskCreationOptions continuations) => _latches = new(continuations);

    /// <summary>True: it holds all its keys. False: the leadership was lost before. Only where it had to wait.</summary>
    public ValueTask<bool> WaitForLatchesAsync(CancellationToken cancellationToken) => _latches!.WaitAsync(cancellationToken);

    public void CompleteLatches(bool granted) => _latches!.TrySetResult(granted);

    public bool Writes(ReadOnlySpan<byte> key)
    {
        foreach (KeyWrite write in Request.Writes)
        {
            if (write.Key.Span.SequenceEqual(key))
                return true;
        }

        return false;
    }

    private static ulong[] HashesOf(WriteRequest request)
    {
        ulong[] hashes = new ulong[request.Writes.Length];
        for (int i = 0; i < hashes.Length; i++)
            hashes[i] = KeyComparer.Hash(request.Writes[i].Key.Span);
        return hashes;
    }
}
