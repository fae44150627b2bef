using ShardForge.Mvcc;
using ShardForge.Replication;

namespace ShardForge.Routing;

/// <summary>Where a <see cref="RoutedCall"/> stands, and with it what the router does next.</summary>
internal enum CallState
{
    /// <summary>Ask a node, at once.</summary>
    Ready,

    /// <summary>A node was asked and has not answered.</summary>
    InFlight,

    /// <summary>The node asked did nothing: ask the next one, after a pause where all were asked.</summary>
    Refused,

    /// <summary>The shard map is out of date: wait shortly for a newer one, then ask.</summary>
    MapOutdated,

    /// <summary>The request's timestamp is from before the horizon (R18): begin anew with the one in the answer.</summary>
    TimestampOutdated,

    /// <summary>A lock is in the way: find out what became of its transaction, and tell by
    /// <see cref="RoutedCall.OnLockExamined"/>.</summary>
    LockMet,

    /// <summary>The lock's transaction is undecided: wait a little, then ask again.</summary>
    LockWait,

    /// <summary>The end: the answer is the call's result.</summary>
    Answered,

    /// <summary>The end: the answer is an error, and nothing was written.</summary>
    Failed,

    /// <summary>The end: a negative answer, and an earlier attempt may have been written all the same (R22).</summary>
    OutcomeUnknown,
}

/// <summary>Decides what follows each answer to one request that is brought to its shard's leader. No clock, network or
/// randomness.</summary>
/// <remarks>
/// <code>
/// Ready → InFlight ┬ done, or a result                       → Answered
///                  ├ not the leader, no link, busy, closed   → Refused → the next node, or a pause once all were asked
///                  ├ another shard's key                     → MapOutdated
///                  ├ a lock                                  → LockMet ┬ decided           → Ready
///                  │                                                   ├ of a younger one  → LockWait
///                  │                                                   └ of an older one   → the end: it is not waited for (R20)
///                  └ anything else                           → Failed; after a doubt OutcomeUnknown
/// </code>
/// <para>An attempt either did nothing, or is in doubt: the request left, and no answer came. Reads are repeated freely. A write is
/// repeated under the same id, which makes the repetition safe; once an attempt was in doubt, a negative answer to another proves nothing,
/// and the call ends as unknown (R21, R22).</para>
/// <para>Threads: one call, one at a time.</para></remarks>
internal sealed class RoutedCall
{
    /// <summary>Rounds over all replicas with a full queue before the caller of a write is told: earlier than its deadline, so that it can
    /// shed load.</summary>
    public const int OverloadRoundsMax = 8;

    private HashSet<string>? _askedThisRound;           // most calls ask one node only
    private bool _isBusy;

    public CallState State { get; private set; }

    /// <summary>How many attempts did nothing, or are in doubt.</summary>
    public int FailureCount { get; private set; }

    /// <summary>How many rounds over the shard's replicas are over.</summary>
    public int RoundCount { get; private set; }

    /// <summary>How often the call has waited for a lock.</summary>
    public int LockWaitCount { get; private set; }

    /// <summary>The leader, as the last answer named it, while it was not asked this round; null: nobody named one.</summary>
    public string? Hint { get; private set; }

    /// <summary>A node did not answer: others may reach the leader, so they are asked to pass the request on.</summary>
    public bool MetBrokenLink { get; private set; }

    /// <summary>Whether an earlier attempt of a write may have been written.</summary>
    public bool IsInDoubt { get; private set; }

    /// <summary>What the last attempt met, for errors; null: nobody was asked, and nothing was in the way.</summary>
    public string? LastWords { get; private set; }

    public bool WasAsked(string node) => _askedThisRound?.Contains(node) == true;

    /// <summary>The request leaves for a node.</summary>
    public void OnSending() => State = CallState.InFlight;

    /// <summary>A node has answered.</summary>
    public void OnAnswer(ShardRequest request, string node, ShardResponse response) => State = After(request, node, response);

    /// <summary>The link to a node broke, or was not there.</summary>
    /// <param name="request">The call's request.</param>
    /// <param name="node">The node.</param>
    /// <param name="reason">For errors.</param>
    /// <param name="mayHaveLeft">The request may have arrived.</param>
    public void OnBrokenLink(ShardRequest request, string node, string reason, bool mayHaveLeft)
    {
        IsInDoubt |= mayHaveLeft && request is WriteRequest;
        MetBrokenLink = true;
        OnNotSent(node, reason);
    }

    /// <summary>The request did not leave: the node's replica here is closed.</summary>
    public void OnNotSent(string node, string reason)
    {
        NoteFailure(node, reason);
        State = CallState.Refused;
    }

    /// <summary>The request did not leave: the queue to the node is full.</summary>
    public void OnQueueFull(ShardRequest request, string node, string reason)
    {
        NoteFailure(node, reason);
        State = AfterOverload(request);
    }

    /// <summary>It is known what became of the transaction whose lock was met.</summary>
    /// <param name="request">The call's request.</param>
    /// <param name="response">The answer that named the lock.</param>
    /// <param name="isDecided">The transaction is decided, so the lock is in the way no longer.</param>
    public void OnLockExamined(ShardRequest request, ShardResponse response, bool isDecided)
    {
        if (isDecided)
            State = CallState.Ready;
        else if (request is ValidateRequest validate && !LockRecord.IsOlder(validate.Age, validate.Transaction, response.Lock!))
            State = CallState.Answered;
        else if (request is WriteRequest { Step: WriteStep.Prewrite } prewrite
                && !LockRecord.IsOlder(prewrite.Age, prewrite.Id, response.Lock!) && !HasReadThrough(prewrite, response))
            State = IsInDoubt ? CallState.OutcomeUnknown : CallState.Failed;
        else
            (State, LockWaitCount) = (CallState.LockWait, LockWaitCount + 1);
    }

    // R52: the key was read for the update at or above the lock's M, so the lock's outcome is settled. Its owner waits for nobody.
    private static bool HasReadThrough(WriteRequest prewrite, ShardResponse response) =>
        prewrite.LockedAt.Count > 0
        && Array.FindIndex(prewrite.Writes, write => write.Key.Span.SequenceEqual(response.LockedKey)) is >= 0 and int at
        && prewrite.LockedAt[at] >= response.Lock!.MinimumCommit;

    /// <summary>After a refusal: whether there is nobody new to ask, or the shard is busy, so that a pause comes before the next round,
    /// which begins.</summary>
    public bool TryEndRound(IReadOnlyList<string> nodes)
    {
        if (Hint is { } hint && !WasAsked(hint))
            return false;
        bool allAsked = true;
        for (int i = 0; i < nodes.Count; i++)
            allAsked &= WasAsked(nodes[i]);
        if (!allAsked && !_isBusy)
            return false;
        BeginRound();
        return true;
    }

    /// <summary>All replicas may be asked again.</summary>
    public void BeginRound()
    {
        RoundCount++;
        _askedThisRound?.Clear();
        Hint = null;
    }

    private CallState After(ShardRequest request, string node, ShardResponse response)
    {
        bool isWrite = request is WriteRequest;
        switch (response.Status)
        {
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
                // The write keeps its place in the key's queue, and has waited there already.
                LastWords = response.Message ?? response.Status.ToString();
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
                return AfterOverload(request);
            case ShardStatus.TooOld when request is WriteRequest { Step: WriteStep.Commit } commit && !IsInDoubt
                && response.Timestamp > commit.KnownTimestamp:
                // No earlier attempt is open. A node that has asked for no timestamp since it was opened, or for longer than the horizon,
                // knows no late enough one. Not for a step of a transaction or a question for an outcome: others may have ended that one,
                // and their marks may be forgotten by now.
                return CallState.TimestampOutdated;
            default:
                return IsInDoubt ? CallState.OutcomeUnknown : CallState.Failed;
        }
    }

    private CallState AfterOverload(ShardRequest request) =>
        request is WriteRequest && !IsInDoubt && RoundCount >= OverloadRoundsMax ? CallState.Failed : CallState.Refused;

    private void NoteRefusal(string node, ShardResponse response)
    {
        NoteFailure(node, response.Message is null ? response.Status.ToString() : $"{response.Status} ({response.Message})");
        _isBusy = response.Status is ShardStatus.Overloaded or ShardStatus.AheadOfOracle;
        if (response is { Status: ShardStatus.NotLeader, LeaderNode: { } leader } && !string.Equals(leader, node, StringComparison.Ordinal))
            Hint = leader;
    }

    private void NoteFailure(string node, string reason)
    {
        FailureCount++;
        Hint = null;
        _isBusy = false;
        (_askedThisRound ??= new(StringComparer.Ordinal)).Add(node);
        LastWords = $"{node}: {reason}";
    }
}
