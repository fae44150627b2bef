using ShardForge.Sql.Catalog;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Execution.Changes;

/// <summary>A step that changes rows of a table, and needs no batches where that is one row at most.</summary>
internal interface IRowChange
{
    Table Table { get; }

    bool IsOfOneRow { get; }

    /// <summary>Whether a change of one row reads nothing but the keys that it locks, so that it can do without a snapshot.</summary>
    bool ReadsOnlyItsKeys { get; }

    /// <summary>Runs a step that <see cref="IsOfOneRow"/>.</summary>
    /// <returns>The row that the step gives on, or null if none was changed.</returns>
    ValueTask<SqlValue[]?> ChangeOneAsync(StatementRun run, SqlValue[] seed, bool hasSnapshot);
}
