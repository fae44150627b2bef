using ShardForge.Sql.Binder;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Rows;
using ShardForge.Sql.Rows.Locks;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Executor;

/// <summary>What the operators of a plan need from their session.</summary>
internal interface IExecutorSession : IRowsSession
{
    StatementMemory Memory { get; }

    IEnumerable<IOpenCursor> OpenCursors { get; }

    /// <exception cref="SqlException">34000: the session has no such cursor.</exception>
    IOpenCursor GetCursor(string name);

    /// <summary>Plans the statement that checks a foreign key or carries out its action.</summary>
    IRunnablePlan Plan(Statement statement, CatalogImage catalog, EvaluationContext evaluation, ParameterTable parameters);

    /// <summary>Calls a trigger function, and returns the fields of the row that it returns, or null for NULL.</summary>
    /// <remarks>The rows have the fields of <see cref="TriggerCall.RowType"/>, are null where absent, and are not changed.</remarks>
    ValueTask<SqlValue[]?> CallTriggerAsync(TriggerCall call, SqlValue[]? oldRow, SqlValue[]? newRow, StatementRun run);

    /// <summary>Cancels the statement of a session on any node, or ends the session. Returns whether the session was found.</summary>
    Task<bool> SignalAsync(ServerView server, int processId, bool terminates, CancellationToken cancellationToken);

    /// <summary>Returns the process ids of the sessions that the given one waits for.</summary>
    ValueTask<int[]> FindBlockersAsync(int processId, StatementRun run);

    /// <summary>Calls a size function or <c>pg_stat_statements_reset</c>. The first argument is either a name or a number.</summary>
    ValueTask<SqlValue> CallMonitoringAsync(string function, SqlValue[] arguments, bool isByName, StatementRun run);

    /// <summary>Calls <c>pg_current_wal_lsn</c>, one of its synonyms, or a function that changes a replication slot.</summary>
    ValueTask<SqlValue> CallSlotFunctionAsync(string function, SqlValue[] arguments, StatementRun run);
}

/// <summary>A cursor of a session, as <c>WHERE CURRENT OF</c>, DDL and <c>pg_cursors</c> see it.</summary>
internal interface IOpenCursor
{
    string Name { get; }

    /// <summary>The text of the <c>DECLARE</c> statement.</summary>
    string Source { get; }

    long DeclaredAt { get; }

    bool IsHeld { get; }

    bool IsBinary { get; }

    bool CanScroll { get; }

    bool LocksRows { get; }

    Timestamp ReadAt { get; }

    /// <summary>Null once a <c>WITH HOLD</c> cursor has outlived its transaction.</summary>
    TransactionStore? Transaction { get; }

    /// <summary>The ids of the relations that the cursor reads.</summary>
    long[] Relations { get; }

    /// <summary>Returns the primary key of the row that the cursor stands on, and then its <c>xmin</c>.</summary>
    ReadOnlySpan<SqlValue> KeyIn(Table table);

    /// <summary>What the transaction has done to the keys of the cursor's rows. Null if they cannot change.</summary>
    MovedRows? Moves { get; }

    /// <summary>What <see cref="KeyIn"/> returns, but with the key that the running statement has followed the row to.</summary>
    SqlValue[]? Followed { get; set; }
}
