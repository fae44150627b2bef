namespace ShardForge.Transactions.Commits;

/// <summary>The phase of a cross-shard commit.</summary>
internal enum CommitPhase
{
    /// <summary>The new values are being sent to the shards as locks.</summary>
    Prewriting,

    /// <summary>The prewrite results do not determine the outcome. The decision at the primary does.</summary>
    Undecided,

    /// <summary>All writes take effect, whatever happens from now on.</summary>
    Committed,

    /// <summary>No write takes effect, now or later.</summary>
    Aborted,

    /// <summary>The primary was not reached, so this node does not know how the transaction ended.</summary>
    Unknown,
}

/// <summary>
/// The state machine of a cross-shard commit, which derives the outcome that the caller may be told from the responses so far.
/// <see cref="ShardCommit"/> does the I/O.
/// </summary>
/// <remarks><code>
///                  all locked, and no reads to check
///   Prewriting ──────────────────────────────────────────────────────► Committed      all locks are durable (R15)
///     │  │  all locked, reads to check                                     ▲
///     │  ├─────────────────────────────────► Undecided ── primary says ────┤
///     │  │  failed, a request is in doubt      │  │                        ▼
///     │  └─────────────────────────────────────┘  │                      Aborted
///     │     failed, every refusal is certain      │  no answer             ▲
///     └───────────────────────────────────────────┼────────────────────────┘
///                                                 └► Unknown ── asked again, the primary says ──► Committed or Aborted
/// </code>
/// <para>A refusal is certain if the shard says that it wrote nothing. That key will then never be locked, so the transaction can never
/// commit and is aborted without asking the primary. Once any request is in doubt, only the primary's durable decision proves that nothing
/// was written (R21).</para>
/// <para>Committed and Aborted are final. Not thread-safe; the owner synchronizes access.</para>
/// </remarks>
/// <param name="hasReads">Whether the commit is explicit: its reads, if any, are validated before its decision (R16, R270).</param>
/// <param name="isInDoubt">Whether an earlier request of the same transaction may have been written.</param>
internal sealed class CommitMachine(bool hasReads, bool isInDoubt)
{
    public CommitPhase Phase { get; private set; }

    /// <summary>Whether a request may have been written although no response confirmed it.</summary>
    public bool IsInDoubt { get; private set; } = isInDoubt;

    /// <summary>Records that a request's outcome is unknown. Requests run in parallel, so this may happen in any phase.</summary>
    public void OnDoubt() => IsInDoubt = true;

    /// <summary>Records that every key is durably locked.</summary>
    public CommitPhase OnLocked()
    {
        Invariant.Require(Phase == CommitPhase.Prewriting);
        return Phase = hasReads ? CommitPhase.Undecided : CommitPhase.Committed;
    }

    /// <summary>Records that the attempt has failed: a key could not be locked, or read validation failed.</summary>
    public CommitPhase OnFailed()
    {
        Invariant.Require(Phase is CommitPhase.Prewriting or CommitPhase.Undecided);
        return Phase = IsInDoubt ? CommitPhase.Undecided : CommitPhase.Aborted;
    }

    /// <summary>Records the primary's decision.</summary>
    public CommitPhase OnDecided(bool isCommitted)
    {
        CommitPhase decided = isCommitted ? CommitPhase.Committed : CommitPhase.Aborted;
        Invariant.Require(Phase is CommitPhase.Undecided or CommitPhase.Unknown || Phase == decided);
        return Phase = decided;
    }

    /// <summary>Records that the primary did not answer before the caller's deadline.</summary>
    public CommitPhase OnUnanswered()
    {
        Invariant.Require(Phase == CommitPhase.Undecided);
        return Phase = CommitPhase.Unknown;
    }
}
