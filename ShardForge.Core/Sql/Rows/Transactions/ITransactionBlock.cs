using ShardForge.Sql.Catalog;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;

namespace ShardForge.Sql.Rows.Transactions;

internal enum TransactionStatus
{
    /// <summary>No transaction is open, so each statement commits automatically (autocommit).</summary>
    Idle,
    Open,

    /// <summary>A statement has failed, and only COMMIT, ROLLBACK and ROLLBACK TO SAVEPOINT are accepted.</summary>
    Failed,
}

/// <summary>The state of a session's transaction, from <c>BEGIN</c> or the first statement to its end.</summary>
internal interface ITransactionBlock
{
    TransactionStatus Status { get; }

    /// <summary>Null until a statement reads or writes.</summary>
    TransactionStore? Store { get; }

    /// <summary>Whether the block was opened by a text with several statements and not by <c>BEGIN</c>.</summary>
    bool IsImplicit { get; }

    bool IsReadOnly { get; }

    SqlIsolationLevel Level { get; }

    static SqlException ReadOnly(string what) =>
        new(SqlState.ReadOnlyTransaction, $"cannot execute {what} in a read-only transaction");

    /// <summary>Throws 25006 in a read-only transaction, unless all the relations are temporary.</summary>
    void RequireWritable(string what, CatalogImage catalog, IReadOnlyList<long> relations);
}
