using System.Runtime.InteropServices;

namespace ShardForge.Replication;

/// <summary>What is asked of a shard's leader. Which shard that is, is said beside it: <see cref="ShardCall"/>.</summary>
internal abstract record ShardRequest;

/// <summary>A request with its address. A replica on this node gets it as it is, others get it through a frame.</summary>
/// <param name="Shard">Whom it is for.</param>
/// <param name="Epoch">Epoch of the shard by which the router chose it; another one at the leader is
/// <see cref="ShardStatus.WrongShard"/>.</param>
/// <param name="Request">The request.</param>
internal readonly record struct ShardCall(ShardId Shard, Epoch Epoch, ShardRequest Request);

/// <summary>What meets locks and does not write.</summary>
internal abstract record ReadRequest : ShardRequest
{
    /// <summary>Transactions that the reader knows to be decided: their locks are read through (R23).</summary>
    public IReadOnlyList<DecidedTransaction> Decided { get; init; } = [];
}

/// <summary>A point read. Plain (R08) without <see cref="ReadAt"/>, else as of it (R07).</summary>
internal sealed record GetRequest : ReadRequest
{
    public required ReadOnlyMemory<byte> Key { get; init; }

    public Timestamp? ReadAt { get; init; }
}

/// <summary>
/// Point reads of several keys as of a timestamp (R07). Answered with a <see cref="ValuePage"/> of the first of them: as many as fit, and
/// as are of the shard.
/// </summary>
internal sealed record GetManyRequest : ReadRequest
{
    /// <summary>At least one.</summary>
    public required IReadOnlyList<ReadOnlyMemory<byte>> Keys { get; init; }

    public required Timestamp ReadAt { get; init; }

    public required int BytesMax { get; init; }
}

/// <summary>
/// A feed's next page: the changes above one timestamp, up to another as far as the shard is resolved. Answered with a
/// <see cref="Feed.ChangePage"/> and the timestamp up to which it holds everything.
/// </summary>
internal sealed record ChangesRequest : ShardRequest
{
    /// <summary>The feed that asks, over all of its requests.</summary>
    public required OperationId Watch { get; init; }

    public required KeyRange Range { get; init; }

    /// <summary>All of the shard's, as the sender knows it; other keys are left out.</summary>
    public required SlotRange Slots { get; init; }

    /// <summary>Exclusive; below the limit of history it is refused.</summary>
    public required Timestamp After { get; init; }

    /// <summary>The shard is read at this or above.</summary>
    public required Timestamp UpTo { get; init; }

    public required int BytesMax { get; init; }
}

/// <summary>What a feed tells a shard besides, or asks of it.</summary>
internal sealed record WatchRequest : ShardRequest
{
    public required WatchStep Step { get; init; }

    public required OperationId Watch { get; init; }

    /// <summary>Of a wait.</summary>
    public KeyRange Range { get; init; }

    /// <summary>Of a wait.</summary>
    public SlotRange Slots { get; init; }

    /// <summary>Of a wait: for something above it.</summary>
    public Timestamp After { get; init; }

    /// <summary>Of a wait: how long at most.</summary>
    public int Milliseconds { get; init; }
}

/// <summary>The kinds of <see cref="WatchRequest"/>. They travel.</summary>
internal enum WatchStep : byte
{
    None = 0,

    /// <summary>A feed begins: from the answer on the leader keeps what is applied. Answered with the limit of history.</summary>
    Open = 1,

    /// <summary>Answered when there may be something, and then <see cref="ShardResponse.HasMore"/>, or when the time is over.</summary>
    Wait = 2,

    /// <summary>The feed has ended.</summary>
    End = 3,

    /// <summary>As <see cref="Open"/>, for a replica that does not lead: so that it has what is needed if it does one day.</summary>
    Follow = 4,
}

/// <summary>Asks whether the replica leads and serves; answered <see cref="ShardStatus.Ok"/> under a lease or after a barrier.</summary>
internal sealed record PingRequest : ShardRequest;

/// <summary>One page of a scan as of a timestamp (R07), in key order or in reverse.</summary>
internal sealed record ScanRequest : ReadRequest
{
    /// <summary>What is still wanted: the router moves the start (in reverse: the end) behind the last entry of the page before.</summary>
    public required KeyRange Range { get; init; }

    public required Timestamp ReadAt { get; init; }

    public bool Reverse { get; init; }

    /// <summary>
    /// What an entry has beside its key. Another one than <see cref="ScanContent.Values"/> travels only where the cluster has the feature
    /// level for expiry.
    /// </summary>
    public ScanContent Content { get; init; }

    /// <summary>
    /// With <see cref="ScanContent.Versions"/>: only keys that were written or deleted above it, deleted ones too. Null: all that have a
    /// value.
    /// </summary>
    public Timestamp? After { get; init; }

    /// <summary>With <see cref="ScanContent.Values"/>: takes the entries. Only for nodes that know name spaces.</summary>
    public Reads.IScanProgram? Program { get; init; }

    /// <summary>The program as it came from another node. Its result goes back as the one entry of the page, with an empty key.</summary>
    public byte[]? EncodedProgram { get; init; }

    public required int EntriesMax { get; init; }

    public required int BytesMax { get; init; }
}

/// <summary>What the entries of a scan have beside their keys. They travel.</summary>
internal enum ScanContent : byte
{
    Values = 0,

    /// <summary>Values, and in <see cref="ShardResponse.Value"/> the expiry of each, 8 bytes, little-endian; zero: it stays.</summary>
    ValuesAndExpiries = 1,

    /// <summary>Nothing: values are empty.</summary>
    None = 2,

    /// <summary>Whole versions: values are as <see cref="Mvcc.StoredVersion"/> reads them. Only for nodes that know name spaces.</summary>
    Versions = 3,
}

/// <summary>R16: a serializable transaction's reads in one shard, validated up to its commit timestamp.</summary>
internal sealed record ValidateRequest : ReadRequest
{
    public required OperationId Transaction { get; init; }

    /// <summary>The snapshot at which it read.</summary>
    public required Timestamp Start { get; init; }

    /// <summary>Its age (R20).</summary>
    public required Timestamp Age { get; init; }

    /// <summary>C.</summary>
    public required Timestamp Commit { get; init; }

    public IReadOnlyList<ReadOnlyMemory<byte>> ReadKeys { get; init; } = [];

    public IReadOnlyList<KeyRange> ReadRanges { get; init; } = [];
}

/// <summary>A pessimistic lock (R20): the key is locked for a transaction, and its newest value read. Answered
/// <see cref="ShardStatus.Ok"/> with the value and a timestamp at which it holds; <see cref="ShardStatus.PessimisticallyLocked"/>: it is
/// queued, ask again;
/// <see cref="ShardStatus.Conflict"/>: see <see cref="MayMove"/>.</summary>
internal sealed record PessimisticLockRequest : ReadRequest
{
    public required OperationId Transaction { get; init; }

    /// <summary>Its age.</summary>
    public required Timestamp Age { get; init; }

    public required ReadOnlyMemory<byte> Key { get; init; }

    /// <summary>Its snapshot: the timestamp of the answer is not below it.</summary>
    public required Timestamp Start { get; init; }

    /// <summary>It has read nothing at its snapshot, which may move to a newer version; else one is a conflict.</summary>
    public bool MayMove { get; init; }

    /// <summary>It keeps writers out, and not others like it. Only for rows of tables, which every node then knows (R42).</summary>
    public bool IsShared { get; init; }
}

/// <summary>
/// Who waits for whose pessimistic lock, told to the one leader that looks for deadlocks. Answered <see cref="ShardStatus.Ok"/> or
/// <see cref="ShardStatus.Deadlock"/>.
/// </summary>
internal sealed record WaitRequest : ShardRequest
{
    public required OperationId Waiter { get; init; }

    /// <summary>The waiter's age.</summary>
    public required Timestamp Age { get; init; }

    public required OperationId Holder { get; init; }

    public required byte[] Key { get; init; }

    /// <summary>It does not wait any longer.</summary>
    public bool IsOver { get; init; }
}

/// <summary>
/// A run after a conflict asks to be admitted (<see cref="RetryOrder"/>). Answered <see cref="ShardStatus.Ok"/>: it is;
/// <see cref="ShardStatus.Waiting"/>: ask again.
/// </summary>
internal sealed record AdmissionRequest : ShardRequest
{
    /// <summary>Of the call, over all of its runs.</summary>
    public required OperationId Call { get; init; }

    /// <summary>Hashes of what it wants.</summary>
    public IReadOnlyList<ulong> Keys { get; init; } = [];

    /// <summary>The run is over.</summary>
    public bool IsOver { get; init; }
}

/// <summary>What is asked of, or told to, the leader of a transaction's key, and proposes nothing.</summary>
internal sealed record TransactionRequest : ShardRequest
{
    public required TransactionQuestion Question { get; init; }

    public required OperationId Transaction { get; init; }

    /// <summary>The primary; of a hint: locked keys of the shard.</summary>
    public required IReadOnlyList<ReadOnlyMemory<byte>> Keys { get; init; }

    /// <summary>Of a hint: C. Of a question: M of the lock that was met, below which the transaction did not commit.</summary>
    public Timestamp Timestamp { get; init; }
}

/// <summary>The kinds of <see cref="TransactionRequest"/>. They travel.</summary>
internal enum TransactionQuestion : byte
{
    None = 0,

    /// <summary>
    /// What the primary knows (R15, R19): <see cref="ShardStatus.Decided"/>, <see cref="ShardStatus.Live"/>,
    /// <see cref="ShardStatus.Expired"/> or <see cref="ShardStatus.Missing"/>.
    /// </summary>
    Status = 1,

    /// <summary>The owner is alive (R19).</summary>
    Heartbeat = 2,

    /// <summary>
    /// It is committed at that timestamp, irrevocably: in memory, so that reads pass its locks before they are resolved (R15).
    /// </summary>
    Hint = 3,

    /// <summary>
    /// Nobody will read below that timestamp (R28): the shard's limit of history may rise to it. The keys are of no meaning.
    /// </summary>
    Limit = 4,

    /// <summary>The transaction gives up its pessimistic locks on the keys (R20).</summary>
    Release = 5,

    /// <summary>
    /// Asks for the promise that no write at or below a timestamp will come any more (R13). The keys are of no meaning. Answered with the
    /// timestamp that is closed, the epoch and, in the value, the applied index.
    /// </summary>
    Close = 6,

    /// <summary>
    /// As <see cref="Limit"/>, computed from a list of holds on history (R54). In place of a transaction's id: the number of the list, and
    /// the limit of delete marks. Answered, once every replica will know it, with the shard's limit of history. Only where the cluster has
    /// the feature level for holds.
    /// </summary>
    HeldLimit = 7,
}

/// <summary>Which step of a write a request is. They travel.</summary>
internal enum WriteStep : byte
{
    /// <summary>All of it, in this one shard: versions.</summary>
    Commit = 0,

    /// <summary>R14: a lock with the value on each key. Answered <see cref="ShardStatus.Ok"/> with M.</summary>
    Prewrite = 1,

    /// <summary>
    /// R15: the decision at the primary, the first key; the first decision counts. Locks of the other keys end in the same entry. Answered
    /// <see cref="ShardStatus.Decided"/>, or <see cref="ShardStatus.Missing"/> where nothing is there to commit.
    /// </summary>
    Decide = 2,

    /// <summary>Locks become versions at <see cref="WriteRequest.CommitAt"/>, or nothing.</summary>
    Resolve = 3,

    /// <summary>
    /// R17: is the lock there? If not, a mark keeps it from coming. Answered <see cref="ShardStatus.Ok"/> with M,
    /// <see cref="ShardStatus.Missing"/> or <see cref="ShardStatus.Decided"/>.
    /// </summary>
    Mark = 4,
}

/// <summary>What a prewrite puts into its locks (R14).</summary>
internal sealed record PrewriteSpec
{
    public required byte[] Primary { get; init; }

    /// <summary>The transaction's other keys; they go into the primary's lock.</summary>
    public required IReadOnlyList<byte[]> Others { get; init; }

    /// <summary>R16: never inferred as committed.</summary>
    public bool IsExplicit { get; init; }
}

/// <summary>
/// A write in one shard: puts and deletes, with a condition (compare-and-set), as a transaction's commit, or as one step of a commit over
/// shards.
/// </summary>
internal sealed record WriteRequest : ShardRequest
{
    public WriteStep Step { get; init; }

    /// <summary>The leader computes the single key's new value from its present one and the operand that is its value here.</summary>
    public ValueChange Change { get; init; }

    /// <summary>All that a blind write writes, of which <see cref="Writes"/> has only the first. Never sent to another node, never sent
    /// again.</summary>
    public PackedWrites? Packed { get; init; }

    /// <summary>Of a prewrite.</summary>
    public PrewriteSpec? Prewrite { get; init; }

    /// <summary>
    /// Age for R20 (first oracle timestamp of the call, over all of its runs); zero: it waits for nobody while it holds something.
    /// </summary>
    public Timestamp Age { get; init; }

    /// <summary>Of a decision or resolution: C; zero: abort. Of a mark: M of the lock that was met.</summary>
    public Timestamp CommitAt { get; init; }

    /// <summary>The request's or the transaction's id: makes a retry safe (R22).</summary>
    public required OperationId Id { get; init; }

    /// <summary>Highest timestamp the sender's node knew when the call began, for the horizon (R18).</summary>
    public required Timestamp KnownTimestamp { get; init; }

    /// <summary>True where an earlier attempt of this id may have reached a leader. Of the end of locks: another than the owner sends it,
    /// and waits for it. Of a mark or an abort: the write may have been done in one entry, above <see cref="Age"/>.</summary>
    public bool IsRetry { get; init; }

    /// <summary>
    /// The writes, each key once. Their memory is the shard's until the write has ended, which may be long after its answer (R09).
    /// </summary>
    public required KeyWrite[] Writes { get; init; }

    /// <summary>Compare-and-set: the single written key must hold <see cref="ExpectedValue"/>.</summary>
    public bool HasCondition { get; init; }

    /// <summary>With <see cref="HasCondition"/>: the expected value; null: the key must be absent.</summary>
    public ReadOnlyMemory<byte>? ExpectedValue { get; init; }

    /// <summary>A transaction's snapshot: a version above it on a written key is a conflict (R12); null: a blind write.</summary>
    public Timestamp? Start { get; init; }

    /// <summary>
    /// Of a transaction with pessimistic locks: when each of the written keys was read under one, in their order, so that a version above
    /// that is the conflict; zero: not so, and <see cref="Start"/> counts. Empty: none was.
    /// </summary>
    public IReadOnlyList<Timestamp> LockedAt { get; init; } = [];

    /// <summary>Some of the values expire. Then it is only sent where the cluster has the feature level for it.</summary>
    public bool HasLives
    {
        get
        {
            foreach (KeyWrite write in Writes)
            {
                if (write.LifeMilliseconds != 0)
                    return true;
            }

            return false;
        }
    }

    /// <summary>It ends locks of a transaction that is committed: it does something only where it meets one.</summary>
    public bool EndsCommitted => Step is WriteStep.Resolve or WriteStep.Decide && !CommitAt.IsZero;

    /// <summary>It fixes no M: a resolution, or the decision to commit.</summary>
    public bool EndsLocks => Step == WriteStep.Resolve || EndsCommitted;

    /// <summary>Above which a version of the n-th written key is a conflict (R12); null: none is.</summary>
    public Timestamp? StartOf(int at) => LockedAt.Count > 0 && !LockedAt[at].IsZero ? LockedAt[at] : Start;

    /// <summary>There is something to validate.</summary>
    public bool HasReads => ReadKeys.Count > 0 || ReadRanges.Count > 0;

    /// <summary>A serializable transaction's point reads: validated up to the commit timestamp (R16).</summary>
    public IReadOnlyList<ReadOnlyMemory<byte>> ReadKeys { get; init; } = [];

    /// <summary>A serializable transaction's scanned ranges.</summary>
    public IReadOnlyList<KeyRange> ReadRanges { get; init; } = [];
}

/// <summary>One key's new value; a null value deletes.</summary>
internal readonly record struct KeyWrite(ReadOnlyMemory<byte> Key, ReadOnlyMemory<byte>? Value)
{
    /// <summary>From its commit to its expiry (R27); 0: it stays.</summary>
    public long LifeMilliseconds { get; init; }

    /// <summary>The key as an array that nobody may change: its own where it fills one, else a copy.</summary>
    public byte[] KeyArray() =>
        MemoryMarshal.TryGetArray(Key, out ArraySegment<byte> own) && own.Array?.Length == own.Count ? own.Array : Key.ToArray();
}

/// <summary>How a request ended.</summary>
internal enum ShardStatus : byte
{
    None = 0,

    Ok = 1,

    /// <summary>
    /// This replica does not lead (or not yet, R10), nothing was done. <see cref="ShardResponse.LeaderNode"/> says who does, if it knows.
    /// </summary>
    NotLeader = 2,

    /// <summary>The key or range is not (only) of this shard, or the epoch differs: refresh the map. Nothing was done.</summary>
    WrongShard = 3,

    /// <summary>
    /// Compare-and-set: the key holds something else. Nothing was written; final unless another attempt of the id is open (R22).
    /// </summary>
    ConditionFailed = 4,

    /// <summary>A version or lock of another (R12, R16). Nothing was written.</summary>
    Conflict = 5,

    /// <summary>A bounded queue is full. Nothing was written.</summary>
    Overloaded = 6,

    /// <summary>Proposed; whether it is or will be committed is not known here.</summary>
    OutcomeUnknown = 7,

    /// <summary>The read or the transaction is below the limit of history (R28).</summary>
    HistoryGone = 8,

    /// <summary>A read above the oracle's last answer (R07).</summary>
    AheadOfOracle = 9,

    /// <summary>From before the horizon (R18): not written by this attempt.</summary>
    TooOld = 10,

    /// <summary>The replica is faulted (a failed flush, damage); <see cref="ShardResponse.Message"/> says why. Nothing was done.</summary>
    Faulted = 11,

    /// <summary>The request's own wait ran out before anything was proposed. Nothing was written.</summary>
    TimedOut = 12,

    /// <summary>A lock of another transaction is in the way: <see cref="ShardResponse.Lock"/>. Nothing was done.</summary>
    Locked = 13,

    /// <summary>The transaction is decided: committed at <see cref="ShardResponse.Timestamp"/>, or aborted where that is zero.</summary>
    Decided = 14,

    /// <summary>No trace of the transaction is here; after a mark: and none will come.</summary>
    Missing = 15,

    /// <summary>
    /// The transaction is undecided and its owner was heard of not long ago (R19). Where <see cref="ShardResponse.Timestamp"/> is above
    /// zero, it is committed at that for good, and the decision on its way into the log: reads may pass its locks, and the other locks have
    /// to wait (R15).
    /// </summary>
    Live = 16,

    /// <summary>
    /// The transaction is undecided and its owner was not heard of for too long; <see cref="ShardResponse.Lock"/> is the primary's.
    /// </summary>
    Expired = 17,

    /// <summary>
    /// A pessimistic lock of another transaction is in the way: that of <see cref="ShardResponse.Lock"/> (its id and age) on
    /// <see cref="ShardResponse.LockedKey"/>. Nothing was done.
    /// </summary>
    PessimisticallyLocked = 18,

    /// <summary>The waiter is in a circle of waiters and is to give up; <see cref="ShardResponse.Message"/> describes it.</summary>
    Deadlock = 19,

    /// <summary>The asker is not admitted yet; its place is kept.</summary>
    Waiting = 20,
}

/// <summary>The answer to a <see cref="ShardRequest"/>.</summary>
internal sealed record ShardResponse
{
    // One field for both kinds of answer that a local caller gets as objects, so that the response to a plain read stays small.
    private readonly object? _unencoded;

    public required ShardStatus Status { get; init; }

    /// <summary>Node that leads, as far as the answering replica knows.</summary>
    public string? LeaderNode { get; init; }

    /// <summary>The shard's epoch at the answering replica; 0: unknown.</summary>
    public Epoch Epoch { get; init; }

    /// <summary>For an error: what happened, for the exception's message.</summary>
    public string? Message { get; init; }

    /// <summary>
    /// Of a get: the value; null: absent. Owned by the receiver. Of a read of many keys: a <see cref="ValuePage"/>; of a feed: a
    /// <see cref="Feed.ChangePage"/>.
    /// </summary>
    public byte[]? Value { get; init; }

    /// <summary>
    /// With <see cref="ShardStatus.Overloaded"/>: why, which travels as the one byte of <see cref="Value"/>. Nodes of an earlier version
    /// send none, and ignore it.
    /// </summary>
    public OverloadReason OverloadReason =>
        Value is [byte code] && code <= (byte)OverloadReason.StorageEngine ? (OverloadReason)code : OverloadReason.Unspecified;

    /// <summary>
    /// Of a feed: everything up to it is in the page. Of a write: its commit timestamp. Of a get, and of a compare-and-set that failed:
    /// that of the version it met, a delete marker too; zero: none.
    /// </summary>
    public Timestamp Timestamp { get; init; }

    /// <summary>Of a scan: the page.</summary>
    public IReadOnlyList<KeyValuePair<byte[], byte[]>> Entries { get; init; } = [];

    /// <summary>
    /// Of a scan whose program has run here, instead of the entries. The key behind the page is <see cref="Value"/>, if there is more.
    /// </summary>
    public Reads.IScanResult? Computed { get => _unencoded as Reads.IScanResult; init => _unencoded = value; }

    /// <summary>The answer about row locks. It travels to another node encoded in <see cref="Value"/>.</summary>
    public RowLocks.RowLockAnswer? RowLocks { get => _unencoded as RowLocks.RowLockAnswer; init => _unencoded = value; }

    /// <summary>
    /// Of a scan: whether the range may hold more behind the page. Of gets as of a timestamp: whether a value among them expires some day.
    /// </summary>
    public bool HasMore { get; init; }

    /// <summary>
    /// With <see cref="ShardStatus.Locked"/>, <see cref="ShardStatus.PessimisticallyLocked"/> and <see cref="ShardStatus.Expired"/>: the
    /// lock, without its value. Of a feed: one that holds it back.
    /// </summary>
    public Mvcc.LockRecord? Lock { get; init; }

    /// <summary>With <see cref="Lock"/>: the locked key.</summary>
    public byte[]? LockedKey { get; init; }
}

/// <summary>A shard's replica on this node, as the router sees it. Safe for concurrent use.</summary>
internal interface IShardReplica
{
    ShardId Shard { get; }

    /// <summary>Role, term, leader.</summary>
    Consensus.RaftStatus Status { get; }

    /// <summary>Whether it leads and serves (R10).</summary>
    bool IsServing { get; }

    /// <summary>No write at or below it will come in an entry that is not applied here (R13).</summary>
    Timestamp ClosedTimestamp { get; }

    /// <summary>Reads below it fail (R28).</summary>
    Timestamp HistoryLimit { get; }

    /// <summary>Takes down a leader's answer to <see cref="TransactionQuestion.Close"/>.</summary>
    void NoteClosed(ShardResponse promise);

    /// <summary>
    /// A read as of a timestamp that is closed here, by this replica alone. Null: it cannot, or has met an undecided lock; ask the leader.
    /// </summary>
    ShardResponse? ReadClosed(ShardCall read);

    /// <summary>
    /// Executes a request on the leader. Never throws for what <see cref="ShardStatus"/> can say: a cancelled token ends the wait with
    /// <see cref="ShardStatus.TimedOut"/> (nothing was done) or, once a write was proposed, with <see cref="ShardStatus.OutcomeUnknown"/>
    /// (it may still happen). Whoever owns the token knows whether that was a deadline or a cancellation.
    /// </summary>
    ValueTask<ShardResponse> ExecuteAsync(ShardCall call, CancellationToken cancellationToken);
}
