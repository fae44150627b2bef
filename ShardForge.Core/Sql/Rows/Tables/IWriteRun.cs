using ShardForge.Common;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Rows.Tables;

/// <summary>What writing rows needs from the running statement.</summary>
internal interface IWriteRun
{
    EvaluationContext Context { get; }

    CancellationToken Cancellation { get; }

    StoreView View { get; }

    TransactionStore Transaction { get; }

    /// <summary>The value of <c>xmin</c> in the rows that the statement writes.</summary>
    uint TransactionId { get; }

    /// <summary>The source row that is being inserted, so that an error can name its line in a <c>COPY</c>.</summary>
    SqlValue[]? InsertedRow { get; set; }

    IRowObserver? Observer { get; }

    /// <summary>Checks for cancellation, and gives the thread back to the pool once the statement's time slice is over.</summary>
    ThreadPoolYield YieldIfDue(int rows = 16);
}

/// <summary>Learns of each row that a statement changes, in order to check foreign keys and deferrable constraints at its end.</summary>
internal interface IRowObserver
{
    void NoteInsert(Table table, SqlValue[] row, TransactionStore store);

    void NoteDelete(Table table, SqlValue[] row, TransactionStore store);

    void NoteUpdate(Table table, SqlValue[] old, SqlValue[] row, TransactionStore store);
}
