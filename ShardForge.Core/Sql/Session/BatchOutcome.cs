using ShardForge.Common;
using ShardForge.Sql.Rows;
using ShardForge.Sql.Syntax;
using ShardForge.Transactions;

namespace ShardForge.Sql.Session;

/// <summary>Knows what the running batch has committed, so that no error tells the client to repeat that.</summary>
/// <remarks><code>
/// committed so far                    an error of the statement (22012, 57014)    an error of the node (57P01, 57P03, 53000, 40001)
/// nothing                             as it is                                    as it is
/// an earlier transaction              as it is, like PostgreSQL                   40003
/// the statement whose rows are read   40003                                       40003
/// </code>
/// A batch is a simple query, the messages up to a Sync, or one execution of a command.
/// </remarks>
internal sealed class BatchOutcome(CancellationToken stopping)
{
    private Progress _progress;
    private bool _hasSentCommit;

    private enum Progress
    {
        Nothing,
        EarlierTransaction,
        Statement,
    }

    public bool HasCommitted => _progress != Progress.Nothing;

    /// <summary>Tells whether a cancellation is that of <c>transaction_timeout</c>.</summary>
    public TransactionClock? Clock { get; set; }

    public void BeginBatch()
    {
        (_progress, _hasSentCommit) = (Progress.Nothing, false);
        Clock?.BeginBatch();
    }

    /// <summary>Notes a transaction that has ended in any way. An <see cref="OutOfMemoryException"/> can replace any outcome.</summary>
    public void NoteEnd(ClientTransaction? transaction) => _hasSentCommit |= transaction is { HasSentCommit: true };

    public void NoteCommit(ClientTransaction transaction, bool isResultPending)
    {
        if (transaction.Committed > transaction.Start)
            _progress = isResultPending ? Progress.Statement : Progress.EarlierTransaction;
    }

    /// <returns>The error that the client gets, or null if the exception has no SQLSTATE and must be rethrown unchanged.</returns>
    public SqlException? Explain(Exception thrown)
    {
        // In a full heap, an await may have failed while the statement goes on to its commit.
        if (thrown is OutOfMemoryException or SqlException { InnerException: OutOfMemoryException }
            && (_hasSentCommit || HeapWatch.WasNearlyFull))
            return new(SqlState.OutcomeUnknown, "out of memory: the transaction may or may not have committed", innerException: thrown);
        SqlException? error = ErrorTranslation.Translate(thrown);

        // A stop cancels the node's own work, for which the statement may have been waiting.
        if ((error?.SqlState == SqlState.Cancelled && stopping.IsCancellationRequested)
            || (HasCommitted && thrown is ObjectDisposedException))
        {
            error = new(SqlState.AdminShutdown, "the node is stopping", innerException: thrown);
        }

        if (error?.SqlState == SqlState.Cancelled && Clock is { HasExpired: true })
            error = TransactionClock.TimedOut(thrown);
        string? committed = error is null or { SqlState: SqlState.OutcomeUnknown } ? null : _progress switch
        {
            Progress.Statement => "the statement has committed, but its result was not sent",
            Progress.EarlierTransaction when IsOfNode(error) => "a transaction has committed, but what follows it was not finished",
            _ => null,
        };
        return committed is null ? error : new(SqlState.OutcomeUnknown, $"{committed}: {error!.Message}", innerException: error);
    }

    // After these, drivers and pools send the whole batch again, perhaps to another node. 40001 is among them, because it also stands for
    // a refusal under overload and for locks that a failover has lost, where PostgreSQL would not fail at all.
    private static bool IsOfNode(SqlException error) => error.SqlState.StartsWith("57P", StringComparison.Ordinal)
        || error.SqlState is SqlState.Overloaded or SqlState.SerializationFailure || error.InnerException is OverloadedException;
}
