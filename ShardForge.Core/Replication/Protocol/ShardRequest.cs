using ShardForge.Consensus;
using ShardForge.Mvcc;
using ShardForge.Replication.Feed;
using ShardForge.Replication.Locks;
using ShardForge.Replication.Reads;
using ShardForge.Replication.RowLocks;
using ShardForge.Replication.Staging;

namespace ShardForge.Replication.Protocol;

/// <summary>The base of all requests to a shard's leader. The shard's address travels separately, in a <see cref="ShardCall"/>.</summary>
internal closed record ShardRequest
{
    /// <summary>
    /// How often the router repeats a validation that conflicts with an undecided staged write, whose rollback may be on its way to the
    /// shard (R91). It is not sent.
    /// </summary>
    public int RollbackWaitsMax { get; init; }
}

/// <summary>A request with its address. A local replica gets this object; a remote one gets it encoded in a frame.</summary>
/// <param name="Shard">The target shard.</param>
/// <param name="Epoch">The shard's epoch in the sender's map. A mismatch may be answered with <see cref="ShardStatus.WrongShard"/>.</param>
/// <param name="Request">The request.</param>
internal readonly record struct ShardCall(ShardId Shard, Epoch Epoch, ShardRequest Request);

/// <summary>The base of the requests that read, and can therefore be blocked by prewrite locks.</summary>
internal closed record ReadRequest : ShardRequest
{
    /// <summary>Transactions whose outcome the reader knows, so that their locks do not block it (R23).</summary>
    public IReadOnlyList<DecidedTransaction> Decided { get; init; } = [];

    /// <summary>If set, a multi-get or scan returns these staged writes instead of versions (R86). It needs feature level 4.</summary>
    public StagedUpTo? Staged { get; init; }
}

/// <summary>A point read: of the newest value (R08), or at <see cref="ReadAt"/> if that is set (R07).</summary>
internal sealed record GetRequest : ReadRequest
{
    public required ReadOnlyMemory<byte> Key { get; init; }

    public Timestamp? ReadAt { get; init; }
}

/// <summary>
/// Reads several keys at a timestamp (R07). The response is a <see cref="ValuePage"/> of the leading keys that fit and belong to the shard.
/// </summary>
internal sealed record GetManyRequest : ReadRequest
{
    /// <summary>The keys to read. There is at least one.</summary>
    public required IReadOnlyList<ReadOnlyMemory<byte>> Keys { get; init; }

    public required Timestamp ReadAt { get; init; }

    public required int BytesMax { get; init; }
}

/// <summary>
/// Requests a change feed's next page: the changes between two timestamps, as far as the shard is resolved. The response is a
/// <see cref="Feed.ChangePage"/> and the timestamp up to which it is complete.
/// </summary>
internal sealed record ChangesRequest : ShardRequest
{
    /// <summary>The id of the feed, which all its requests share.</summary>
    public required OperationId Watch { get; init; }

    public required KeyRange Range { get; init; }

    /// <summary>The slots that the feed wants, which must all belong to the shard.</summary>
    public required SlotRange Slots { get; init; }

    /// <summary>The exclusive start of the interval. The request is refused if this is below the history limit.</summary>
    public required Timestamp After { get; init; }

    /// <summary>The end of the interval. The shard may return changes beyond it.</summary>
    public required Timestamp UpTo { get; init; }

    /// <summary>
    /// Whether a commit that is too large for a page may be cut short (R92). It needs a range of tables.
    /// </summary>
    public bool MayOmit { get; init; }

    /// <summary>Whether the page may tell which changes replace a value (R251). Only from feature level 7 on.</summary>
    public bool TellsReplaced { get; init; }

    public required int BytesMax { get; init; }
}

/// <summary>Opens, renews or ends a change feed's watch at a shard, or long-polls for changes.</summary>
internal sealed record WatchRequest : ShardRequest
{
    public required WatchStep Step { get; init; }

    public required OperationId Watch { get; init; }

    /// <summary>For a long poll: the keys to watch.</summary>
    public KeyRange Range { get; init; }

    /// <summary>For a long poll: the slots to watch.</summary>
    public SlotRange Slots { get; init; }

    /// <summary>For a long poll: only changes above this timestamp end the wait.</summary>
    public Timestamp After { get; init; }

    /// <summary>For a long poll: the longest wait.</summary>
    public int Milliseconds { get; init; }
}

/// <summary>The kinds of <see cref="WatchRequest"/>. The numbers are on the wire.</summary>
internal enum WatchStep : byte
{
    None = 0,

    /// <summary>
    /// Starts a feed: from the response on, the leader buffers the applied changes. The response carries the history limit.
    /// </summary>
    Open = 1,

    /// <summary>
    /// Long-polls until there may be a change, which sets <see cref="ShardResponse.HasMore"/>, or until the wait times out.
    /// </summary>
    Wait = 2,

    /// <summary>The feed has ended.</summary>
    End = 3,

    /// <summary>Like <see cref="Open"/>, but for a follower, so that it has the buffer if it becomes the leader.</summary>
    Follow = 4,
}

/// <summary>
/// Asks whether a replica is a serving leader. The answer is <see cref="ShardStatus.Ok"/> after a lease or leadership check.
/// </summary>
internal sealed record PingRequest : ShardRequest;

/// <summary>Reads the newest value of the leased key, and asks for a lease on it (R81). It needs feature level 4.</summary>
internal sealed record KeyLeaseRequest : ReadRequest
{
    /// <summary>The node that will hold the lease.</summary>
    public required string Holder { get; init; }
}

/// <summary>One page of a scan as of a timestamp (R07), in key order or in reverse.</summary>
internal sealed record ScanRequest : ReadRequest
{
    /// <summary>The remaining range. After each page, the router moves its start (or its end, in reverse) past the last entry.</summary>
    public required KeyRange Range { get; init; }

    public required Timestamp ReadAt { get; init; }

    public bool Reverse { get; init; }

    /// <summary>
    /// What to return besides the keys. Anything but <see cref="ScanContent.Values"/> requires the feature level for expiry.
    /// </summary>
    public ScanContent Content { get; init; }

    /// <summary>
    /// With <see cref="ScanContent.Versions"/>, returns only the keys written or deleted after this timestamp. If null, returns all keys
    /// that have a value.
    /// </summary>
    public Timestamp? After { get; init; }

    /// <summary>
    /// With <see cref="ScanContent.Values"/>, the pushdown program that consumes the entries. Requires the feature level for namespaces.
    /// </summary>
    public IScanPushdown? Program { get; init; }

    /// <summary>
    /// The pushdown program as received from another node. Its result is returned as the page's only entry, with an empty key.
    /// </summary>
    public byte[]? EncodedProgram { get; init; }

    public required int EntriesMax { get; init; }

    public required int BytesMax { get; init; }
}

/// <summary>What a scan returns besides the keys. The numbers are on the wire.</summary>
internal enum ScanContent : byte
{
    Values = 0,

    /// <summary>
    /// The values, and in <see cref="ShardResponse.Value"/> the expiry of each: 8 bytes, little-endian, and zero for no expiry.
    /// </summary>
    ValuesAndExpiries = 1,

    /// <summary>Keys only; the values are empty.</summary>
    None = 2,

    /// <summary>Complete versions, each encoded as a <see cref="Mvcc.StoredVersion"/>. Requires the feature level for namespaces.</summary>
    Versions = 3,
}

/// <summary>Validates a serializable transaction's reads in one shard up to its commit timestamp (R16).</summary>
internal sealed record ValidateRequest : ReadRequest
{
    public required OperationId Transaction { get; init; }

    /// <summary>The snapshot timestamp at which the transaction read.</summary>
    public required Timestamp Start { get; init; }

    /// <summary>The transaction's age, which decides whether it may wait for a lock (R20).</summary>
    public required Timestamp Age { get; init; }

    /// <summary>The transaction's commit timestamp.</summary>
    public required Timestamp Commit { get; init; }

    public IReadOnlyList<ReadOnlyMemory<byte>> ReadKeys { get; init; } = [];

    public IReadOnlyList<KeyRange> ReadRanges { get; init; } = [];

    /// <summary>Whether others wait for this commit, so that the router waits only briefly for a lock (R270). It is not sent.</summary>
    public bool HoldsSystemRows { get; init; }
}

/// <summary>
/// Takes a pessimistic lock on a key and reads its newest value (R20). <see cref="ShardStatus.Ok"/> carries the value and a timestamp at
/// which it is current. <see cref="ShardStatus.PessimisticallyLocked"/> means that the request is queued and must be repeated. For
/// <see cref="ShardStatus.Conflict"/>, see <see cref="MayMove"/>.
/// </summary>
internal sealed record PessimisticLockRequest : ReadRequest
{
    public required OperationId Transaction { get; init; }

    /// <summary>The transaction's age.</summary>
    public required Timestamp Age { get; init; }

    public required ReadOnlyMemory<byte> Key { get; init; }

    /// <summary>The transaction's snapshot timestamp. The response's timestamp is at or above it.</summary>
    public required Timestamp Start { get; init; }

    /// <summary>Whether the snapshot is still unread and may move up to a newer version. If not, a newer version is a conflict.</summary>
    public bool MayMove { get; init; }
}

/// <summary>
/// Reports a wait for a pessimistic lock to the leader that detects deadlocks. The answer is <see cref="ShardStatus.Ok"/> or
/// <see cref="ShardStatus.Deadlock"/>.
/// </summary>
internal sealed record WaitRequest : ShardRequest
{
    public required OperationId Waiter { get; init; }

    /// <summary>The waiter's age.</summary>
    public required Timestamp Age { get; init; }

    public required OperationId Holder { get; init; }

    public required byte[] Key { get; init; }

    /// <summary>Whether the wait has ended.</summary>
    public bool IsOver { get; init; }
}

/// <summary>
/// Asks to admit a retry after a conflict (<see cref="RetryQueue"/>). The answer is <see cref="ShardStatus.Ok"/> if it is admitted, or
/// <see cref="ShardStatus.Waiting"/> if it must ask again.
/// </summary>
internal sealed record AdmissionRequest : ShardRequest
{
    /// <summary>The id of the call, which its retries share.</summary>
    public required OperationId Call { get; init; }

    /// <summary>The hashes of the keys that the retry needs.</summary>
    public IReadOnlyList<ulong> Keys { get; init; } = [];

    /// <summary>Whether the call has ended and leaves the queue.</summary>
    public bool IsOver { get; init; }
}

/// <summary>
/// A control request that writes no keys: a status query, heartbeat, commit hint, lock release, history limit or closed timestamp.
/// </summary>
internal sealed record TransactionRequest : ShardRequest
{
    public required TransactionRequestKind Question { get; init; }

    public required OperationId Transaction { get; init; }

    /// <summary>The transaction's primary key or, for a hint or a release, its locked keys in the shard.</summary>
    public required IReadOnlyList<ReadOnlyMemory<byte>> Keys { get; init; }

    /// <summary>
    /// For a hint, the commit timestamp. For a status query, a timestamp below any commit of the transaction. For a limit or a close, the
    /// requested timestamp.
    /// </summary>
    public Timestamp Timestamp { get; init; }
}

/// <summary>The kinds of <see cref="TransactionRequest"/>. The numbers are on the wire.</summary>
internal enum TransactionRequestKind : byte
{
    None = 0,

    /// <summary>
    /// Asks the primary for the transaction's state (R15, R19): <see cref="ShardStatus.Decided"/>, <see cref="ShardStatus.Live"/>,
    /// <see cref="ShardStatus.Expired"/> or <see cref="ShardStatus.Missing"/>.
    /// </summary>
    Status = 1,

    /// <summary>Reports that the transaction's owner is alive (R19).</summary>
    Heartbeat = 2,

    /// <summary>
    /// Reports that the transaction has irrevocably committed at the timestamp. The leader keeps this in memory, so that reads can read
    /// through the locks before they are resolved (R15).
    /// </summary>
    Hint = 3,

    /// <summary>Lets the shard's history limit rise to the timestamp, below which nobody will read (R28). The keys are unused.</summary>
    Limit = 4,

    /// <summary>Releases the transaction's pessimistic locks on the keys (R20).</summary>
    Release = 5,

    /// <summary>
    /// Asks the leader to close the timestamp, so that no new write lands at or below it (R13). The keys are unused. The response carries
    /// the closed timestamp, the epoch and, as its value, the applied index.
    /// </summary>
    Close = 6,

    /// <summary>
    /// Like <see cref="Limit"/>, for a limit computed from a list of holds on history (R54). The transaction id field carries the list's
    /// number and the tombstone limit. The response comes once the change is committed, and carries the shard's history limit. Requires the
    /// feature level for holds.
    /// </summary>
    HeldLimit = 7,

    /// <summary>
    /// Removes all versions of the keys that start with the only key, if the history limit has reached the timestamp (R49). The response
    /// carries the history limit, and so tells whether that was done. Requires the feature level for locks.
    /// </summary>
    Erase = 18,

    /// <summary>
    /// Asks a shard that refuses puts for the history limit that would free the space of its deleted data (R34). The timestamp and the keys
    /// are unused. The response carries that limit, or zero. Requires feature level 8.
    /// </summary>
    DeletedOnFullDisk = 34,
}

/// <summary>The step of a commit that a write request performs. The numbers are on the wire.</summary>
internal enum WriteStep : byte
{
    /// <summary>A complete single-shard commit, which writes versions directly.</summary>
    Commit = 0,

    /// <summary>
    /// Puts a lock with the new value on each key (R14). <see cref="ShardStatus.Ok"/> carries the minimum commit timestamp.
    /// </summary>
    Prewrite = 1,

    /// <summary>
    /// Writes the decision at the primary, which is the first key, and resolves the other keys' locks in the same entry. The first decision
    /// wins (R15). The answer is <see cref="ShardStatus.Decided"/>, or <see cref="ShardStatus.Missing"/> if there is no lock to commit.
    /// </summary>
    Decide = 2,

    /// <summary>Turns locks into versions at <see cref="WriteRequest.CommitAt"/>, or removes them if that is zero.</summary>
    Resolve = 3,

    /// <summary>
    /// Checks for the transaction's lock, and writes a rollback mark if it is missing, so that it can never arrive (R17). The answer is
    /// <see cref="ShardStatus.Ok"/> with the lock's minimum commit timestamp, <see cref="ShardStatus.Missing"/> or
    /// <see cref="ShardStatus.Decided"/>.
    /// </summary>
    Mark = 4,

    /// <summary>
    /// Stores staged writes and their transaction's record (R84); see <see cref="StagingRequests"/>. It needs feature level 4.
    /// </summary>
    Stage = 5,

    /// <summary>
    /// Turns committed staged writes into versions at <see cref="WriteRequest.CommitAt"/> (R89). It never leaves the leader.
    /// </summary>
    Publish = 6,
}

/// <summary>The transaction information that a prewrite stores in its locks (R14).</summary>
internal sealed record PrewriteSpec
{
    public required byte[] Primary { get; init; }

    /// <summary>The transaction's secondary keys, which only the primary's lock stores.</summary>
    public required IReadOnlyList<byte[]> SecondaryKeys { get; init; }

    /// <summary>Whether only a written decision commits the transaction. Recovery never infers a commit from its locks (R16).</summary>
    public bool IsExplicit { get; init; }

    /// <summary>Whether the leader leaves the release of all row locks to the sender (R95).</summary>
    public bool KeepsRowLocks { get; init; }
}

/// <summary>
/// A write in one shard: blind puts and deletes, a compare-and-set, a single-shard transaction, or one step of a cross-shard commit.
/// </summary>
internal sealed record WriteRequest : ShardRequest
{
    public WriteStep Step { get; init; }

    /// <summary>
    /// An atomic read-modify-write of the single key. The write's value is the operand, and the leader computes the new value.
    /// </summary>
    public ValueChange Change { get; init; }

    /// <summary>
    /// Whether this is a sorted part of a range that only its sender can see (R58). Such a request is never sent to another node or
    /// retried.
    /// </summary>
    public bool IsFill { get; init; }

    /// <summary>Whether the keys are sorted and within the limits, and belong to the shard if it has the request's epoch.</summary>
    public bool IsPrepared => IsFill || Step == WriteStep.Publish;

    /// <summary>The lock information of a prewrite. Null for other steps.</summary>
    public PrewriteSpec? Prewrite { get; init; }

    /// <summary>
    /// The oracle timestamp of the call's first attempt, which decides who may wait for whom (R20). Zero for a write that holds nothing
    /// while it waits.
    /// </summary>
    public Timestamp Age { get; init; }

    /// <summary>For a decision or resolution: the commit timestamp, or zero to abort.</summary>
    public Timestamp CommitAt { get; init; }

    /// <summary>The id of the request or transaction, which makes a retry idempotent (R22).</summary>
    public required OperationId Id { get; init; }

    /// <summary>The highest timestamp that the sender's node knew when the call began, for the horizon check (R18).</summary>
    public required Timestamp KnownTimestamp { get; init; }

    /// <summary>
    /// Whether an earlier attempt with this id may have reached a leader. For a commit decision or a resolution, it means that the sender
    /// is not the owner and is waiting. For a mark or an abort, it means that the write may have committed as a single entry, above
    /// <see cref="Age"/>.
    /// </summary>
    public bool IsRetry { get; init; }

    /// <summary>
    /// The writes, with each key once. The shard uses their memory until the write has ended, which may be long after the response (R09).
    /// </summary>
    public required WriteRun Writes { get; init; }

    /// <summary>Whether the write is part of dropping data, so that a full disk admits it like a delete (R34).</summary>
    public bool MayUseReserve { get; init; }

    /// <summary>Whether this is a compare-and-set, whose single key must hold <see cref="ExpectedValue"/>.</summary>
    public bool HasCondition { get; init; }

    /// <summary>With <see cref="HasCondition"/>, the expected value, or null if the key must be absent.</summary>
    public ReadOnlyMemory<byte>? ExpectedValue { get; init; }

    /// <summary>
    /// The transaction's snapshot timestamp, above which a version of a written key is a conflict (R12). Null for a blind write.
    /// </summary>
    public Timestamp? Start { get; init; }

    /// <summary>
    /// For each write, the timestamp at which its key was read under a lock, which replaces <see cref="Start"/> for that key. Zero for a
    /// key that was not locked, and empty if none was.
    /// </summary>
    public IReadOnlyList<Timestamp> LockedAt { get; init; } = [];

    /// <summary>The number of the lease under which the transaction holds its locks, or zero. The write fails if it has ended (R101).
    /// </summary>
    public ulong LockLease { get; init; }

    /// <summary>Whether any value has a time to live, which requires the feature level for expiry.</summary>
    public bool HasTimeToLive => Writes.Exists(static write => write.LifeMilliseconds != 0);

    /// <summary>
    /// Whether this is a committed transaction's decision or resolution, which has an effect only on keys that still have its lock.
    /// </summary>
    public bool EndsCommitted => Step is WriteStep.Resolve or WriteStep.Decide && !CommitAt.IsZero;

    /// <summary>Whether this is a resolution, a commit decision or a step of staged writes, which needs no timestamp of its own.</summary>
    public bool EndsLocks => Step == WriteStep.Resolve || EndsCommitted || IsStaging;

    /// <summary>Whether the request stages or publishes writes.</summary>
    public bool IsStaging => Step is WriteStep.Stage or WriteStep.Publish;

    /// <summary>
    /// Returns the timestamp above which a version of the key at an index is a conflict (R12), or null for a blind write.
    /// </summary>
    public Timestamp? StartOf(int at) => LockedAt.Count > 0 && !LockedAt[at].IsZero ? LockedAt[at] : Start;

    /// <summary>Whether the request has reads to validate.</summary>
    public bool HasReads => ReadKeys.Count > 0 || ReadRanges.Count > 0;

    /// <summary>The timestamps from which the first <see cref="ReadKeys"/> are validated, in place of the later start (R62).</summary>
    public Timestamp[] ReadSince { get; init; } = [];

    /// <summary>A serializable transaction's point reads: validated up to the commit timestamp (R16).</summary>
    public IReadOnlyList<ReadOnlyMemory<byte>> ReadKeys { get; init; } = [];

    /// <summary>A serializable transaction's scanned ranges.</summary>
    public IReadOnlyList<KeyRange> ReadRanges { get; init; } = [];
}

/// <summary>The result code of a shard request. The numbers are on the wire.</summary>
internal enum ShardStatus : byte
{
    None = 0,

    Ok = 1,

    /// <summary>
    /// This replica is not the leader, or not yet serving (R10). Nothing was done. <see cref="ShardResponse.LeaderNode"/> names the leader,
    /// if known.
    /// </summary>
    NotLeader = 2,

    /// <summary>
    /// A key does not belong to this shard, or the epoch differs. Nothing was done; the sender must refresh its shard map.
    /// </summary>
    WrongShard = 3,

    /// <summary>
    /// A compare-and-set found another value. Nothing was written, and the result is final unless another attempt is in doubt (R22).
    /// </summary>
    ConditionFailed = 4,

    /// <summary>Another transaction's version or lock conflicts with the request (R12, R16). Nothing was written.</summary>
    Conflict = 5,

    /// <summary>A bounded queue is full. Nothing was written.</summary>
    Overloaded = 6,

    /// <summary>The write was proposed, and this replica does not know whether it is or will be committed.</summary>
    OutcomeUnknown = 7,

    /// <summary>The read or the transaction is below the history limit (R28).</summary>
    HistoryGone = 8,

    /// <summary>The read's timestamp is above the oracle's last one (R07).</summary>
    AheadOfOracle = 9,

    /// <summary>The request is older than the horizon (R18). This attempt wrote nothing.</summary>
    TooOld = 10,

    /// <summary>
    /// The replica has a fault, such as a failed fsync or corruption; <see cref="ShardResponse.Message"/> says which. Nothing was done.
    /// </summary>
    Faulted = 11,

    /// <summary>The request timed out before anything was proposed. Nothing was written.</summary>
    TimedOut = 12,

    /// <summary>
    /// Another transaction's prewrite lock, given in <see cref="ShardResponse.Lock"/>, blocks the request. Nothing was done.
    /// </summary>
    Locked = 13,

    /// <summary>The transaction is decided: committed at <see cref="ShardResponse.Timestamp"/>, or aborted if that is zero.</summary>
    Decided = 14,

    /// <summary>The shard has no lock, version or decision of the transaction. After a rollback mark, it never will.</summary>
    Missing = 15,

    /// <summary>
    /// The transaction has no durable decision, and its owner is alive (R19). A nonzero <see cref="ShardResponse.Timestamp"/> means that it
    /// has irrevocably committed at that timestamp. Reads may then read through its locks, but resolving them must wait for the decision
    /// (R15).
    /// </summary>
    Live = 16,

    /// <summary>
    /// The transaction is undecided, and its owner's heartbeats have stopped. <see cref="ShardResponse.Lock"/> is the primary's lock.
    /// </summary>
    Expired = 17,

    /// <summary>
    /// Another transaction's pessimistic lock on <see cref="ShardResponse.LockedKey"/> blocks the request. <see cref="ShardResponse.Lock"/>
    /// gives the holder's id and age. Nothing was done.
    /// </summary>
    PessimisticallyLocked = 18,

    /// <summary>The waiter is the victim of a deadlock, which <see cref="ShardResponse.Message"/> describes.</summary>
    Deadlock = 19,

    /// <summary>The retry is not admitted yet, and keeps its queue position.</summary>
    Waiting = 20,
}

/// <summary>The answer to a <see cref="ShardRequest"/>.</summary>
internal sealed record ShardResponse
{
    // One field holds either kind of result that a local caller gets as an object, so that the response to a plain read stays small.
    private readonly object? _unencoded;

    public required ShardStatus Status { get; init; }

    /// <summary>The leader's node, as far as the answering replica knows.</summary>
    public string? LeaderNode { get; init; }

    /// <summary>The shard's epoch at the answering replica, or 0 if the response does not say.</summary>
    public Epoch Epoch { get; init; }

    /// <summary>For an error, the text for the exception's message.</summary>
    public string? Message { get; init; }

    /// <summary>
    /// For a get, the value, or null if the key is absent. For a multi-get, a <see cref="ValuePage"/>; for a feed, a
    /// <see cref="Feed.ChangePage"/>. The receiver owns the array.
    /// </summary>
    public byte[]? Value { get; init; }

    /// <summary>
    /// The reason for <see cref="ShardStatus.Overloaded"/>, which travels as the one byte of <see cref="Value"/>. Older nodes neither send
    /// nor read it.
    /// </summary>
    public OverloadReason OverloadReason =>
        Value is [byte code] && code <= (byte)OverloadReason.StorageEngine ? (OverloadReason)code : OverloadReason.Unspecified;

    /// <summary>
    /// For a write, its commit timestamp. For a feed, the timestamp up to which the page is complete. For a get or a failed
    /// compare-and-set, the timestamp of the version or tombstone found, or zero if there was none.
    /// </summary>
    public Timestamp Timestamp { get; init; }

    /// <summary>For a scan, the entries of the page.</summary>
    public IReadOnlyList<KeyValuePair<byte[], byte[]>> Entries { get; init; } = [];

    /// <summary>
    /// For a pushdown scan, the program's result instead of the entries. If there is more, <see cref="Value"/> is the next page's first
    /// key.
    /// </summary>
    public IScanResult? Computed { get => _unencoded as IScanResult; init => _unencoded = value; }

    /// <summary>The answer about row locks. It travels to another node encoded in <see cref="Value"/>.</summary>
    public RowLockAnswer? RowLocks { get => _unencoded as RowLockAnswer; init => _unencoded = value; }

    /// <summary>
    /// For a scan, whether more entries may follow the page. For a get at a timestamp, whether a returned value has an expiry.
    /// </summary>
    public bool HasMore { get; init; }

    /// <summary>For a prewrite: whether its transaction has no row lock left in the shard (R95).</summary>
    public bool HasReleasedRowLocks { get => HasMore; init => HasMore = value; }

    /// <summary>
    /// The lock, without its value, for <see cref="ShardStatus.Locked"/>, <see cref="ShardStatus.PessimisticallyLocked"/> and
    /// <see cref="ShardStatus.Expired"/>. For a feed, the lock that holds it back.
    /// </summary>
    public Mvcc.LockRecord? Lock { get; init; }

    /// <summary>The key that <see cref="Lock"/> is on, or that of a conflict, for its message.</summary>
    public byte[]? LockedKey { get; init; }
}

/// <summary>A shard's replica on this node, as the router sees it. Safe for concurrent use.</summary>
internal interface IShardReplica
{
    ShardId Shard { get; }

    /// <summary>The replica's Raft role, term and leader.</summary>
    RaftStatus Status { get; }

    /// <summary>Whether the replica is the leader and may serve (R10).</summary>
    bool IsServing { get; }

    /// <summary>The closed timestamp: no entry that is still unapplied here has a new write at or below it (R13).</summary>
    Timestamp ClosedTimestamp { get; }

    /// <summary>The history limit, below which reads fail (R28).</summary>
    Timestamp HistoryLimit { get; }

    /// <summary>Records a leader's response to <see cref="TransactionRequestKind.Close"/>.</summary>
    void NoteClosed(ShardResponse promise);

    /// <summary>
    /// Serves a follower read at a timestamp that is closed here. Returns null if it is not, or if the read meets an undecided lock; the
    /// caller then asks the leader.
    /// </summary>
    ShardResponse? ReadClosed(ShardCall read);

    /// <summary>Like <see cref="ReadClosed"/>, but a point read does not block while it waits for the disk.</summary>
    ValueTask<ShardResponse?> ReadClosedAsync(ShardCall read, CancellationToken cancellationToken) => new(ReadClosed(read));

    /// <summary>
    /// Executes a request on the leader. Failures that <see cref="ShardStatus"/> can express are returned, not thrown. A cancelled token
    /// ends the wait with <see cref="ShardStatus.TimedOut"/> (nothing was done) or, once a write was proposed, with
    /// <see cref="ShardStatus.OutcomeUnknown"/> (it may still happen). The token's owner knows whether that was a deadline or a
    /// cancellation.
    /// </summary>
    ValueTask<ShardResponse> ExecuteAsync(ShardCall call, CancellationToken cancellationToken);
}
