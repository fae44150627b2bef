using System.Data.Common;
using ShardForge.Sql.Syntax;

namespace ShardForge.Sql;

/// <summary>A SQL statement failed. <see cref="SqlState"/> holds PostgreSQL's error code (SQLSTATE).</summary>
/// <remarks>
/// The statement wrote nothing, unless the code is 40003 (outcome unknown). An enclosing transaction is aborted: it accepts no more
/// statements until it is rolled back, entirely or to a savepoint.
/// </remarks>
public sealed class ShardForgeSqlException : DbException
{
    private readonly SqlException _error;

    internal ShardForgeSqlException(SqlException error, ShardForgeBatchCommand? command = null)
        : base($"{error.SqlState}: {error.Message}{(error.Where is null ? "" : $" ({error.Where})")}", error) =>
        (_error, DbBatchCommand) = (error, command);

    /// <summary>The command of a batch that failed, or null outside a batch.</summary>
    protected override DbBatchCommand? DbBatchCommand { get; }

    /// <summary>The five-character SQLSTATE code, for example <c>23505</c> for a unique violation.</summary>
    public override string SqlState => _error.SqlState;

    /// <summary>
    /// Whether a retry may succeed. This is true for conflicts (40001, 40P01), overload (53xxx), a missing leader (57P03) and timeouts
    /// (57014), unless the command had already committed a transaction, which a retry would repeat.
    /// </summary>
    public override bool IsTransient => !FollowsCommit && Syntax.SqlState.IsTransient(_error.SqlState);

    internal bool FollowsCommit { get; init; }

    /// <summary>The 1-based character position of the error in the SQL text, or 0 if the error has no position.</summary>
    public int Position => _error.Position;

    /// <summary>More detail about the error, such as the duplicate key, or null.</summary>
    public string? Detail => _error.Detail;

    /// <summary>A suggestion for fixing the error, or null.</summary>
    public string? Hint => _error.Hint;

    /// <summary>The context in which the error occurred, such as <c>COPY users, line 3, column age: "x"</c>, or null.</summary>
    public string? Where => _error.Where;

    /// <summary>The table that the error concerns, or null.</summary>
    public string? TableName => _error.TableName;

    /// <summary>The column that the error concerns, or null.</summary>
    public string? ColumnName => _error.ColumnName;

    /// <summary>The name of the violated constraint, or null.</summary>
    public string? ConstraintName => _error.ConstraintName;
}
