using ShardForge.Sql.Catalog;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Execution.Changes;

/// <summary>A step that changes rows of a table, and needs no batches where that is one row at most.</summary>
internal interface IRowChange
{
    Table Table { get; }

    bool IsOfOneRow { get; }

    /// <summary>Of one that <see cref="IsOfOneRow"/>: it reads nothing but its row and the entries that it needs.</summary>
    bool ReadsOnlyItsKeys => true;

    /// <summary>Of one that <see cref="IsOfOneRow"/>.</summary>
    /// <returns>The row that the step gives on; null: none was changed.</returns>
    ValueTask<SqlValue[]?> ChangeOneAsync(StatementRun run, SqlValue[] seed);
}
