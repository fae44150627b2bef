namespace ShardForge.Replication;

#if RULE_SWITCHES
/// <summary>
/// Test switches for the protocol rules that a leader follows. All are on by default; a test turns one off to show the anomaly that it
/// prevents. Compiled only with the symbol <c>RULE_SWITCHES</c>, which the Debug build defines. M is a write's commit timestamp, and R a
/// read's timestamp.
/// </summary>
internal sealed record ReplicationRules
{
    public static ReplicationRules All { get; } = new();

    /// <summary>R06: a write registers its keys before it asks the oracle. If off, it asks first.</summary>
    public bool R06RegistersBeforeAsking { get; init; } = true;

    /// <summary>R06: a write asks the oracle after its call began. If off, it uses the last timestamp known here.</summary>
    public bool R06AsksTheOracle { get; init; } = true;

    /// <summary>R06: a commit timestamp is above <c>highestRead</c>.</summary>
    public bool R06AboveHighestRead { get; init; } = true;

    /// <summary>R06: a commit timestamp is above the newest version of each key.</summary>
    public bool R06AboveNewestVersion { get; init; } = true;

    /// <summary>R06: a write asks the oracle again rather than exceed the next timestamp that it can issue.</summary>
    public bool R06AsksAgain { get; init; } = true;

    /// <summary>R07: a read at R raises <c>highestRead</c> to R.</summary>
    public bool R07RaisesHighestRead { get; init; } = true;

    /// <summary>R07: a read at R waits for the registered writes at or below R.</summary>
    public bool R07WaitsForRegistered { get; init; } = true;

    /// <summary>R07: the engine is read after waiting for registered writes. If off, it is read before.</summary>
    public bool R07ReadsAfterTheWait { get; init; } = true;

    /// <summary>R07: a read above the oracle's last timestamp is refused.</summary>
    public bool R07RefusesAheadOfOracle { get; init; } = true;

    /// <summary>
    /// R07, R28: the history limit, range and epoch are checked again after the read. If off, they are checked only before.
    /// </summary>
    public bool R07ChecksAgain { get; init; } = true;

    /// <summary>R08: a plain get waits for the writes registered on its key, including those without a timestamp yet.</summary>
    public bool R08WaitsForRegistered { get; init; } = true;

    /// <summary>R08: a plain get, and a compare-and-set that does not write, needs the lease.</summary>
    public bool R08NeedsLease { get; init; } = true;

    /// <summary>R09: a proposed write stays registered when its caller gives up. If off, it is unregistered.</summary>
    public bool R09StaysRegistered { get; init; } = true;

    /// <summary>R09: reads that wait for a write go to the next leader when the leadership is lost. If off, they continue here.</summary>
    public bool R09WaitersMoveOn { get; init; } = true;

    /// <summary>R10: a leader serves nothing before an entry of its own term is applied.</summary>
    public bool R10WaitsForOwnEntry { get; init; } = true;

    /// <summary>R10: <c>highestRead</c> starts at a fresh timestamp.</summary>
    public bool R10StartsAtFreshTimestamp { get; init; } = true;

    /// <summary>R11: a command is appended in the term in which it was evaluated, or not at all.</summary>
    public bool R11SameTerm { get; init; } = true;

    /// <summary>R12: a version above a transaction's start is a conflict.</summary>
    public bool R12ConflictsAboveStart { get; init; } = true;

    /// <summary>R12, R28: a transaction that started below the history limit may not write.</summary>
    public bool R12StartsAboveLimit { get; init; } = true;

    /// <summary>R13: the closed timestamp stays below registered writes.</summary>
    public bool R13BelowRegistered { get; init; } = true;

    /// <summary>R13: closing a timestamp raises <c>highestRead</c>.</summary>
    public bool R13RaisesHighestRead { get; init; } = true;

    /// <summary>R13: a feed's resolved timestamp stays below the minimum commit timestamp of every undecided lock.</summary>
    public bool R13FeedBelowLocks { get; init; } = true;

    /// <summary>
    /// R14: a repeated prewrite finds its lock and returns the same minimum commit timestamp. If off, it takes a new one.
    /// </summary>
    public bool R14KeepsM { get; init; } = true;

    /// <summary>R14: a prewrite checks for a rollback mark, and for versions that its transaction has already written.</summary>
    public bool R14FindsOwnTraces { get; init; } = true;

    /// <summary>R14: a read does not ignore a lock whose minimum commit timestamp is at or below the read's.</summary>
    public bool R14ReadsMeetLocks { get; init; } = true;

    /// <summary>
    /// R15: before a decision is durable, only the owner's word lets reads treat its locks as committed. If off, the word of any resolver
    /// that has found all locks does.
    /// </summary>
    public bool R15OnlyTheOwnerHints { get; init; } = true;

    /// <summary>R16: a serializable transaction's reads are validated, as a read at its commit timestamp.</summary>
    public bool R16Validates { get; init; } = true;

    /// <summary>R16: the validation raises <c>highestRead</c>.</summary>
    public bool R16RaisesHighestRead { get; init; } = true;

    /// <summary>
    /// R17: a key without the lock gets a durable rollback mark before the result is reported. If off, the key is only checked.
    /// </summary>
    public bool R17MarksMissing { get; init; } = true;

    /// <summary>R18: a request older than the horizon is refused.</summary>
    public bool R18RefusesTooOld { get; init; } = true;

    /// <summary>R22: an attempt checks whether an earlier attempt with its id was written.</summary>
    public bool R22FindsOwnTraces { get; init; } = true;

    /// <summary>
    /// R22, R28: a request that began below the history limit is refused, because an earlier attempt's versions may have been collected.
    /// </summary>
    public bool R22BeginsAboveLimit { get; init; } = true;

    /// <summary>R28: a read below the history limit is refused.</summary>
    public bool R28RefusesBelowLimit { get; init; } = true;

    /// <summary>Whether no rule is switched off.</summary>
    public bool AreAllOn() => this == All;
}
#else
/// <summary>
/// The leader's protocol rules as constants, always on, so that the compiler removes the code for a disabled rule. In builds with the
/// symbol <c>RULE_SWITCHES</c>, an expression such as <c>Rules.R07ChecksAgain</c> reads a property of <see cref="ReplicaPart"/> instead.
/// </summary>
internal static class Rules
{
    public const bool
        R06RegistersBeforeAsking = true,
        R06AsksTheOracle = true,
        R06AboveHighestRead = true,
        R06AboveNewestVersion = true,
        R06AsksAgain = true,
        R07RaisesHighestRead = true,
        R07WaitsForRegistered = true,
        R07ReadsAfterTheWait = true,
        R07RefusesAheadOfOracle = true,
        R07ChecksAgain = true,
        R08WaitsForRegistered = true,
        R08NeedsLease = true,
        R09StaysRegistered = true,
        R09WaitersMoveOn = true,
        R10WaitsForOwnEntry = true,
        R10StartsAtFreshTimestamp = true,
        R11SameTerm = true,
        R12ConflictsAboveStart = true,
        R12StartsAboveLimit = true,
        R13BelowRegistered = true,
        R13RaisesHighestRead = true,
        R13FeedBelowLocks = true,
        R14KeepsM = true,
        R14FindsOwnTraces = true,
        R14ReadsMeetLocks = true,
        R15OnlyTheOwnerHints = true,
        R16Validates = true,
        R16RaisesHighestRead = true,
        R17MarksMissing = true,
        R18RefusesTooOld = true,
        R22FindsOwnTraces = true,
        R22BeginsAboveLimit = true,
        R28RefusesBelowLimit = true;

    public static bool AreAllOn() => true;
}
#endif
