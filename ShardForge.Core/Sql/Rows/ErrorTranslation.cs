using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;
using ShardForge.Transactions;

namespace ShardForge.Sql.Rows;

/// <summary>Translates exceptions of the key-value layer and of .NET into SQL errors with a SQLSTATE.</summary>
internal static class ErrorTranslation
{
    /// <returns>The SQL error, or null if the exception has no SQLSTATE and must be rethrown unchanged.</returns>
    public static SqlException? Translate(Exception error) => error switch
    {
        SqlException sql => sql,
        OperationCanceledException =>
            new SqlException(SqlState.Cancelled, "canceling statement due to user request", innerException: error),
        InsufficientExecutionStackException => StackGuard.TooDeep(),
        OutOfMemoryException => new SqlException(SqlState.OutOfMemory, "out of memory", innerException: error),
        DeadlockException => new SqlException(SqlState.Deadlock, "deadlock detected", innerException: error) { Detail = error.Message },
        TransactionConflictException or StatementOutdatedException => new SqlException(
            SqlState.SerializationFailure, "could not serialize access due to concurrent update", innerException: error)
        { Detail = error.Message },

        // 08007 would fit too, but clients treat it as transient and would retry, which could write twice.
        OutcomeUnknownException => new SqlException(SqlState.OutcomeUnknown, error.Message, innerException: error),
        TransactionTimeoutException => new SqlException(
            SqlState.TransactionTimeout, "terminating transaction due to transaction timeout", innerException: error)
        { Detail = error.Message },
        HistoryGoneException =>
            new SqlException(SqlState.SnapshotTooOld, "snapshot too old", innerException: error) { Detail = error.Message },
        ShardUnavailableException => new SqlException(SqlState.CannotConnectNow, error.Message, innerException: error),
        OverloadedException { Reason: OverloadReason.DiskFull } =>
            new SqlException(SqlState.DiskFull, error.Message, innerException: error) { Hint = "Check free disk space." },
        OverloadedException { Reason: OverloadReason.Memory } or LimitExceededException { Limit: TransactionMemory.MemoryLimitName } =>
            new SqlException(SqlState.OutOfMemory, "out of memory", innerException: error) { Detail = error.Message },
        OverloadedException => new SqlException(SqlState.Overloaded, error.Message, innerException: error),
        LimitExceededException { Limit: nameof(Limits.TransactionBytesMax) } large => new SqlException(SqlState.LimitExceeded,
            $"the transaction would write more than {large.Maximum:N0} bytes (Limits.TransactionBytesMax)", innerException: error)
        {
            Hint = "Write in several transactions. INSERT and COPY take any amount "
                + "where the same transaction has created or truncated the table.",
        },
        LimitExceededException => new SqlException(SqlState.LimitExceeded, error.Message, innerException: error),
        LeadershipLostException => new SqlException(SqlState.ReadOnlyTransaction, error.Message, innerException: error),
        CorruptionException => new SqlException(SqlState.DataCorrupted, error.Message, innerException: error),
        FeatureNotReadyException => new SqlException(SqlState.FeatureNotSupported, error.Message, innerException: error),
        ConfigurationException => new SqlException(SqlState.NotInRequiredState, error.Message, innerException: error),
        ShardForgeException => new SqlException(SqlState.InternalError, error.Message, innerException: error),
        _ => null,
    };
}
