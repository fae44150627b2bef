using System.Data.Common;
using ShardForge.Sql.Execution;
using ShardForge.Sql.Language;

namespace ShardForge.Sql;

/// <summary>A statement was refused or failed, with the code that PostgreSQL has for it.</summary>
/// <remarks>Unless <see cref="SqlState"/> is 40003, nothing of the statement was written. A transaction that it was in takes no more
/// statements until it is rolled back, or goes back to a
/// savepoint.</remarks>
public sealed class ShardForgeSqlException : DbException
{
    private readonly SqlException _error;

    internal ShardForgeSqlException(SqlException error, ShardForgeBatchCommand? command = null)
        : base($"{error.SqlState}: {error.Message}{(error.Where is null ? "" : $" ({error.Where})")}", error) =>
        (_error, DbBatchCommand) = (error, command);

    /// <summary>The command of a batch that failed, or null outside a batch.</summary>
    protected override DbBatchCommand? DbBatchCommand { get; }

    /// <summary>Five characters: <c>23505</c> for a duplicate key.</summary>
    public override string SqlState => _error.SqlState;

    /// <summary>The same work may succeed if it is tried again: conflicts (40001, 40P01), overload (53xxx), a leader that is missing
    /// (57P03), time-outs (57014).</summary>
    public override bool IsTransient =>
        _error.SqlState is RuntimeState.SerializationFailure or RuntimeState.Deadlock or RuntimeState.Cancelled
        or RuntimeState.CannotConnectNow || _error.SqlState.StartsWith("53", StringComparison.Ordinal);

    /// <summary>Where in the text the fault is, in characters from 1; 0: nowhere in particular.</summary>
    public int Position => _error.Position;

    /// <summary>More about it, such as the key that was there already.</summary>
    public string? Detail => _error.Detail;

    /// <summary>What may help.</summary>
    public string? Hint => _error.Hint;

    /// <summary>What was being done, such as <c>COPY users, line 3, column age: "x"</c>.</summary>
    public string? Where => _error.Where;

    /// <summary>The table, if the error is about one.</summary>
    public string? TableName => _error.TableName;

    /// <summary>The column, if the error is about one.</summary>
    public string? ColumnName => _error.ColumnName;

    /// <summary>The constraint that the data violates.</summary>
    public string? ConstraintName => _error.ConstraintName;
}
