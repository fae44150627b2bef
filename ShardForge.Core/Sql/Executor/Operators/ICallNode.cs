using ShardForge.Sql.Types;

namespace ShardForge.Sql.Executor.Operators;

/// <summary>An operator that yields one row with the result of a call, and can also return that result without the row.</summary>
internal interface ICallNode
{
    ValueTask<SqlValue> CallAsync(SqlValue[] row, StatementRun run);
}
