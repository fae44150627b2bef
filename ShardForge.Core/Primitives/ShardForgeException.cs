namespace ShardForge;

/// <summary>The base type of the library's errors.</summary>
/// <remarks>Every message says what failed, where (node, shard, key prefix in hex), and what became of the data.</remarks>
public class ShardForgeException : Exception
{
    /// <summary>Creates the exception.</summary>
    /// <param name="message">What failed, where, and what became of the data.</param>
    /// <param name="isTransient">True if nothing was written and a retry may succeed.</param>
    /// <param name="innerException">The exception that caused this one, if any.</param>
    public ShardForgeException(string message, bool isTransient = false, Exception? innerException = null)
        : base(message, innerException) => IsTransient = isTransient;

    /// <summary>Whether the error is transient: nothing was written, and a retry may succeed.</summary>
    public bool IsTransient { get; }

    /// <summary>How long the failed request has waited for a leader. The retries of its call get only the time that is left (R118).
    /// </summary>
    internal TimeSpan? Waited { get => field ?? (InnerException as ShardForgeException)?.Waited; init; }
}

/// <summary>
/// Another transaction has written or locked a key that this one reads or writes. Nothing was written. Transient: retry the transaction.
/// </summary>
public sealed class TransactionConflictException : ShardForgeException
{
    /// <summary>Creates the exception.</summary>
    /// <param name="message">The key (hex prefix) and the transaction it conflicts with.</param>
    /// <param name="innerException">The exception that caused this one, if any.</param>
    public TransactionConflictException(string message, Exception? innerException = null)
        : base(message, isTransient: true, innerException) { }

    /// <summary>The key of the conflict, or the start of its range. Null if it is not known.</summary>
    internal byte[]? Key { get => field ?? (InnerException as TransactionConflictException)?.Key; init; }
}

/// <summary>
/// This transaction was the youngest in a deadlock over pessimistic locks, and was chosen as the victim. Nothing was written. Transient:
/// retry the transaction.
/// </summary>
public sealed class DeadlockException : ShardForgeException
{
    /// <summary>Creates the exception.</summary>
    /// <param name="message">The cycle: each transaction, the key (hex prefix) at which it waits, and for whom.</param>
    /// <param name="innerException">The exception that caused this one, if any.</param>
    public DeadlockException(string message, Exception? innerException = null) : base(message, isTransient: true, innerException) { }
}

/// <summary>The work of an elected leader tried to commit after it was deposed. Nothing was written; not transient.</summary>
public sealed class LeadershipLostException : ShardForgeException
{
    /// <summary>Creates the exception.</summary>
    /// <param name="message">The name under which the node has led.</param>
    /// <param name="innerException">The exception that caused this one, if any.</param>
    public LeadershipLostException(string message, Exception? innerException = null) : base(message, isTransient: false, innerException) { }
}

/// <summary>No leader of the shard could be reached in time. Nothing was written; transient.</summary>
public sealed class ShardUnavailableException : ShardForgeException
{
    /// <summary>Creates the exception.</summary>
    /// <param name="message">The shard, the node asked last and what it answered.</param>
    /// <param name="innerException">The exception that caused this one, if any.</param>
    public ShardUnavailableException(string message, Exception? innerException = null)
        : base(message, isTransient: true, innerException) { }
}

/// <summary>A bounded queue is full. Nothing was written; transient.</summary>
public sealed class OverloadedException : ShardForgeException
{
    /// <summary>Creates the exception.</summary>
    /// <param name="message">The queue, its limit and what is in it.</param>
    /// <param name="innerException">The exception that caused this one, if any.</param>
    public OverloadedException(string message, Exception? innerException = null) : base(message, isTransient: true, innerException) { }

    /// <summary>The queue or limit that refused the call.</summary>
    public OverloadReason Reason { get; init; }
}

/// <summary><see cref="P:ShardForge.TransactionOptions.Timeout"/> passed before the commit. Nothing was written; not transient.</summary>
public sealed class TransactionTimeoutException : ShardForgeException
{
    /// <summary>Creates the exception.</summary>
    /// <param name="message">The timeout and how far the transaction came.</param>
    /// <param name="innerException">The exception that caused this one, if any.</param>
    public TransactionTimeoutException(string message, Exception? innerException = null)
        : base(message, isTransient: false, innerException) { }
}

/// <summary>
/// The write may or may not have happened. This is not transient: find out with <c>ResolveAsync</c>, or read the key, before you retry.
/// </summary>
public sealed class OutcomeUnknownException : ShardForgeException
{
    /// <summary>Creates the exception.</summary>
    /// <param name="message">What was in flight, and to whom.</param>
    /// <param name="innerException">The exception that caused this one, if any.</param>
    public OutcomeUnknownException(string message, Exception? innerException = null) : base(message, isTransient: false, innerException) { }

    /// <summary>Determines whether the write committed, on the node that threw the error. Null if that cannot be determined.</summary>
    internal Func<CancellationToken, Task<bool>>? Resolver { get; init; }

    /// <summary>Whether the write's outcome record may already be gone (R18), so that asking again is useless.</summary>
    internal bool IsForgotten { get; init; }

    /// <summary>The conflict that the last attempt met, if any. It is the error to report once nothing can be written any more.</summary>
    internal TransactionConflictException? Refusal { get; init; }

    /// <summary>
    /// Determines whether the write committed, once its shard is reachable again. If it has not, this call ensures that it never will.
    /// </summary>
    /// <param name="cancellationToken">Cancels the wait; you can ask again later.</param>
    /// <returns>True if the write committed; false if nothing was written and nothing will be.</returns>
    /// <exception cref="ShardUnavailableException">The shard was not reached in time; ask again.</exception>
    /// <exception cref="OutcomeUnknownException">The outcome can no longer be determined: outcomes are kept for ten minutes, or for the
    /// history window if that is longer. Also thrown if application code created this exception.</exception>
    public Task<bool> ResolveAsync(CancellationToken cancellationToken = default) =>
        Resolver is { } resolver ? resolver(cancellationToken)
            : Task.FromException<bool>(new OutcomeUnknownException("This exception has no write to resolve.", this));
}

/// <summary>A read asks for a time older than the retained history (snapshot too old). Nothing was written; not transient.</summary>
public sealed class HistoryGoneException : ShardForgeException
{
    /// <summary>Creates the exception.</summary>
    /// <param name="message">The requested time, and the oldest time that is retained.</param>
    /// <param name="innerException">The exception that caused this one, if any.</param>
    public HistoryGoneException(string message, Exception? innerException = null) : base(message, isTransient: false, innerException) { }
}

/// <summary>Some node of the cluster runs a build that does not know the feature. Nothing was written. Not transient: the call works once
/// all nodes are upgraded.</summary>
public sealed class FeatureNotReadyException : ShardForgeException
{
    /// <summary>Creates the exception.</summary>
    /// <param name="message">What needs which feature level, and which one the cluster has.</param>
    /// <param name="innerException">The exception that caused this one, if any.</param>
    public FeatureNotReadyException(string message, Exception? innerException = null)
        : base(message, isTransient: false, innerException) { }
}

/// <summary>A key, value, batch or transaction is larger than a limit allows. Nothing was written; not transient.</summary>
public sealed class LimitExceededException : ShardForgeException
{
    /// <summary>Creates the exception.</summary>
    /// <param name="limit">Name of the limit, a setting of <see cref="Limits"/>.</param>
    /// <param name="maximum">The limit, in its unit.</param>
    /// <param name="actual">The actual size or count, in the unit of the limit.</param>
    /// <param name="message">What is over the limit, or null to build the message from the other arguments.</param>
    public LimitExceededException(string limit, long maximum, long actual, string? message = null)
        : base(message ?? $"{actual:N0} is over the limit of {maximum:N0} ({limit}). Nothing was written.")
    {
        Limit = limit;
        Maximum = maximum;
        Actual = actual;
    }

    /// <summary>Name of the limit: a setting of <see cref="Limits"/>, or <c>MemoryBytes</c>.</summary>
    public string Limit { get; }

    /// <summary>The limit, in its unit.</summary>
    public long Maximum { get; }

    /// <summary>The actual size or count, in the unit of the limit.</summary>
    public long Actual { get; }
}

/// <summary>A file or network message is corrupt: its bytes differ from what was written. Not transient.</summary>
public sealed class CorruptionException : ShardForgeException
{
    /// <summary>Creates the exception.</summary>
    /// <param name="path">The file or connection.</param>
    /// <param name="offset">The byte offset of the corrupt record, block or frame.</param>
    /// <param name="reason">The check that failed, such as the stored and computed checksums.</param>
    /// <param name="innerException">The exception that caused this one, if any.</param>
    public CorruptionException(string path, long offset, string reason, Exception? innerException = null)
        : base($"Corruption at offset {offset:N0} of {path}: {reason}", isTransient: false, innerException)
    {
        Path = path;
        Offset = offset;
        Reason = reason;
    }

    /// <summary>The file or connection.</summary>
    public string Path { get; }

    /// <summary>The byte offset of the corrupt record, block or frame.</summary>
    public long Offset { get; }

    internal string Reason { get; }
}

/// <summary>A setting cannot be used. Nothing on disk was changed; not transient.</summary>
public sealed class ConfigurationException : ShardForgeException
{
    /// <summary>Creates the exception.</summary>
    /// <param name="setting">The setting's name, e.g. <c>DataDirectory</c>.</param>
    /// <param name="message">What is wrong with it and which values are allowed.</param>
    /// <param name="innerException">The exception that caused this one, if any.</param>
    public ConfigurationException(string setting, string message, Exception? innerException = null)
        : base(message, isTransient: false, innerException) => Setting = setting;

    /// <summary>The setting's name, e.g. <c>DataDirectory</c>.</summary>
    public string Setting { get; }
}
