using ShardForge.Mvcc;
using ShardForge.Replication.Protocol;

namespace ShardForge.Routing;

/// <summary>The state of a <see cref="RoutedCall"/>, which tells the router what to do next.</summary>
internal enum CallState
{
    /// <summary>Send the request to a node now.</summary>
    Ready,

    /// <summary>A node was asked and has not answered.</summary>
    InFlight,

    /// <summary>The attempt failed: try the next node, after a pause if all nodes have been tried.</summary>
    Refused,

    /// <summary>The shard map is out of date: wait briefly for a newer one, then retry.</summary>
    MapOutdated,

    /// <summary>The request's timestamp is older than the horizon (R18): retry with the timestamp from the response.</summary>
    TimestampOutdated,

    /// <summary>
    /// A lock blocks the request: look up its transaction's outcome, and report it to <see cref="RoutedCall.OnLockExamined"/>.
    /// </summary>
    LockMet,

    /// <summary>The lock's transaction is undecided: back off, then retry.</summary>
    LockWait,

    /// <summary>Final: the response is the call's result.</summary>
    Answered,

    /// <summary>Final: the response is an error, and nothing was written.</summary>
    Failed,

    /// <summary>Final: the response is negative, but an earlier attempt may have been written (R22).</summary>
    OutcomeUnknown,
}

/// <summary>The retry state machine of one request on its way to a shard's leader. Uses no clock, network or randomness.</summary>
/// <remarks>
/// <code>
/// Ready → InFlight ┬ done, or a result                       → Answered
///                  ├ not the leader, no link, busy, closed   → Refused → the next node, or a pause once all were asked
///                  ├ another shard's key                     → MapOutdated
///                  ├ a lock                                  → LockMet ┬ decided           → Ready
///                  │                                                   ├ younger owner     → LockWait
///                  │                                                   └ older owner       → final: never wait for it (R20)
///                  └ anything else                           → Failed, or OutcomeUnknown if an attempt is in doubt
/// </code>
/// <para>A failed attempt either did nothing or is in doubt, which means that the request was sent and no response came. Reads are retried
/// freely. A write is retried under the same id, which makes it idempotent. Once an attempt is in doubt, a negative response to a later one
/// proves nothing, and the outcome of the call is unknown (R21, R22).</para>
/// <para>Not thread-safe.</para>
/// </remarks>
internal sealed class RoutedCall
{
    /// <summary>
    /// The number of rounds over the replicas after which an overloaded write fails. Failing before the deadline lets the caller shed load.
    /// </summary>
    public const int OverloadRoundsMax = 8;

    private HashSet<string>? _askedThisRound;           // most calls ask one node only

    public CallState State { get; private set; }

    /// <summary>The number of attempts that were refused or whose outcome is unknown.</summary>
    public int FailureCount { get; private set; }

    /// <summary>How many rounds over the shard's replicas have been completed.</summary>
    public int RoundCount { get; private set; }

    /// <summary>How often the call has waited for a lock.</summary>
    public int LockWaitCount { get; private set; }

    /// <summary>Whether the last response was about a lock, and no attempt has failed since.</summary>
    public bool WaitsForLock { get; private set; }

    /// <summary>The leader that the last response named, or null if it named none.</summary>
    public string? Hint { get; private set; }

    /// <summary>
    /// Whether a node failed to answer. Other nodes may still reach the leader, so later attempts ask them to relay the request.
    /// </summary>
    public bool MetBrokenLink { get; private set; }

    /// <summary>Whether an earlier attempt of a write may have been written.</summary>
    public bool IsInDoubt { get; private set; }

    /// <summary>Why the last attempt failed, for error messages, or null if none has failed.</summary>
    public string? LastFailure { get; private set; }

    /// <summary>Whether a write waits for room in the queue of a shard or a link, whatever <see cref="OverloadRoundsMax"/> says.</summary>
    public bool WaitsAtFullQueue { get; set; }

    /// <summary>Whether the last answer came from a leader that is only overloaded.</summary>
    public bool IsBusy { get; private set; }

    public bool WasAsked(string node) => _askedThisRound?.Contains(node) == true;

    /// <summary>Records that the request is being sent to a node.</summary>
    public void OnSending() => State = CallState.InFlight;

    /// <summary>Records a node's response and decides the next state.</summary>
    public void OnAnswer(ShardRequest request, string node, ShardResponse response) => State = After(request, node, response);

    /// <summary>Records that the link to a node broke or could not be opened.</summary>
    /// <param name="request">The call's request.</param>
    /// <param name="node">The node.</param>
    /// <param name="reason">The cause, for error messages.</param>
    /// <param name="mayHaveLeft">Whether the request may have arrived.</param>
    public void OnBrokenLink(ShardRequest request, string node, string reason, bool mayHaveLeft)
    {
        IsInDoubt |= mayHaveLeft && request is WriteRequest;
        MetBrokenLink = true;
        OnNotSent(node, reason);
    }

    /// <summary>Records that the request was not sent, for example because the local replica is closed.</summary>
    public void OnNotSent(string node, string reason)
    {
        NoteFailure(node, reason);
        State = CallState.Refused;
    }

    /// <summary>Records that the request was not sent because the queue to the node is full.</summary>
    public void OnQueueFull(ShardRequest request, string node, string reason)
    {
        NoteFailure(node, reason);
        State = AfterOverload(request, isQueueFull: true);
    }

    /// <summary>Decides whether to retry, wait or fail, after the router has looked up the transaction of a blocking lock.</summary>
    /// <param name="request">The call's request.</param>
    /// <param name="response">The response that named the lock.</param>
    /// <param name="isDecided">Whether the transaction has committed or aborted, so that its lock no longer blocks the request.</param>
    public void OnLockExamined(ShardRequest request, ShardResponse response, bool isDecided)
    {
        if (isDecided)
            State = CallState.Ready;
        else if (response.Status == ShardStatus.Locked && request is ValidateRequest validate
                && !LockRecord.IsOlder(validate.Age, validate.Transaction, response.Lock!))
            State = CallState.Answered;
        else if (response.Status == ShardStatus.Locked && request is WriteRequest { Step: WriteStep.Prewrite } prewrite
                && !LockRecord.IsOlder(prewrite.Age, prewrite.Id, response.Lock!) && !HasReadThrough(prewrite, response))
            State = IsInDoubt ? CallState.OutcomeUnknown : CallState.Failed;
        else
            (State, LockWaitCount) = (CallState.LockWait, LockWaitCount + 1);
    }

    // The key was read for update at or above the lock's minimum commit timestamp, so the lock's outcome is already settled. Its owner
    // waits for nobody, and waiting for it cannot deadlock (R52).
    private static bool HasReadThrough(WriteRequest prewrite, ShardResponse response) =>
        prewrite.LockedAt.Count > 0
        && prewrite.Writes.IndexOf(write => write.Key.SequenceEqual(response.LockedKey)) is >= 0 and int at
        && prewrite.LockedAt[at] >= response.Lock!.MinimumCommit;

    /// <summary>
    /// After a failed attempt, ends the round if all nodes have been tried or the shard is busy. Returns true if the router should pause
    /// before the next attempt.
    /// </summary>
    public bool TryEndRound(IReadOnlyList<string> nodes)
    {
        if (Hint is { } hint && !WasAsked(hint))
            return false;
        bool allAsked = true;
        for (int i = 0; i < nodes.Count; i++)
            allAsked &= WasAsked(nodes[i]);
        if (!allAsked && !IsBusy)
            return false;
        BeginRound();
        return true;
    }

    /// <summary>Starts a new round, in which all replicas may be tried again.</summary>
    public void BeginRound()
    {
        RoundCount++;
        _askedThisRound?.Clear();
        Hint = null;
    }

    private CallState After(ShardRequest request, string node, ShardResponse response)
    {
        bool isWrite = request is WriteRequest;
        WaitsForLock = response.Status == ShardStatus.Locked;
        switch (response.Status)
        {
            case ShardStatus.Conflict when response.Lock is not null && LockWaitCount < request.RollbackWaitsMax:
                return CallState.LockMet;
            case ShardStatus.Ok or ShardStatus.Decided or ShardStatus.Missing:
            case ShardStatus.Live or ShardStatus.Expired or ShardStatus.Deadlock or ShardStatus.Waiting when !isWrite:
            case ShardStatus.Conflict or ShardStatus.HistoryGone when request is ValidateRequest:
            case ShardStatus.Conflict or ShardStatus.PessimisticallyLocked or ShardStatus.Overloaded when request is PessimisticLockRequest:
            case ShardStatus.Overloaded when request is AdmissionRequest:
            case ShardStatus.ConditionFailed when isWrite && !IsInDoubt:
                return CallState.Answered;
            case ShardStatus.Locked:
                return CallState.LockMet;
            case ShardStatus.PessimisticallyLocked when isWrite:
                // Retry at once: the write has already waited in the key's lock queue, and keeps its position there.
                LastFailure = response.Message ?? response.Status.ToString();
                return CallState.Ready;
            case ShardStatus.WrongShard:
                NoteRefusal(node, response);
                return CallState.MapOutdated;
            case ShardStatus.NotLeader or ShardStatus.TimedOut or ShardStatus.Faulted:
            case ShardStatus.AheadOfOracle when !isWrite:
                NoteRefusal(node, response);
                return CallState.Refused;
            case ShardStatus.OutcomeUnknown:
                IsInDoubt |= isWrite;
                NoteRefusal(node, response);
                return CallState.Refused;
            case ShardStatus.Overloaded:
                NoteRefusal(node, response);
                return AfterOverload(request, response.OverloadReason == OverloadReason.ShardWrites);
            case ShardStatus.TooOld when request is WriteRequest { Step: WriteStep.Commit } commit && !IsInDoubt
                && response.Timestamp > commit.KnownTimestamp:
                // The node's last timestamp is too old because it has taken none since it was opened, or for longer than the horizon.
                // Retrying with a newer one is safe, since no earlier attempt is in doubt. The same is not true of a transaction's step or
                // an outcome query: others may have rolled that transaction back, and their marks may have been removed since.
                return CallState.TimestampOutdated;
            case ShardStatus.TooOld when request is WriteRequest { Step: WriteStep.Mark }:
                // Whether an earlier attempt has left the marker makes no difference to a write that is too old itself.
                return CallState.Failed;
            default:
                return IsInDoubt ? CallState.OutcomeUnknown : CallState.Failed;
        }
    }

    private CallState AfterOverload(ShardRequest request, bool isQueueFull) =>
        request is WriteRequest && !IsInDoubt && RoundCount >= OverloadRoundsMax && !(isQueueFull && WaitsAtFullQueue)
            ? CallState.Failed : CallState.Refused;

    private void NoteRefusal(string node, ShardResponse response)
    {
        NoteFailure(node, response.Message is null ? response.Status.ToString() : $"{response.Status} ({response.Message})");
        IsBusy = response.Status is ShardStatus.Overloaded or ShardStatus.AheadOfOracle;
        if (response is { Status: ShardStatus.NotLeader, LeaderNode: { } leader } && !string.Equals(leader, node, StringComparison.Ordinal))
            Hint = leader;
    }

    private void NoteFailure(string node, string reason)
    {
        FailureCount++;
        Hint = null;
        IsBusy = WaitsForLock = false;
        (_askedThisRound ??= new(StringComparer.Ordinal)).Add(node);
        LastFailure = $"{node}: {reason}";
    }
}
