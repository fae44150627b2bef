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

    /// <summary>Of one that <see cref="IsOfOneRow"/>: what finds the row; null: it is a new one.</summary>
    TableScanNode? Lookup { get; }

    /// <summary>Of one that <see cref="IsOfOneRow"/>: it computes nothing but <see cref="Plan.Expressions.PureExpressions"/>, leaves the
    /// row at its key, and concerns no other row.</summary>
    bool IsPure(References.TableReferences references);

    /// <summary>Of one that <see cref="IsPure"/>: makes the new row and checks it.</summary>
    /// <param name="old">What <see cref="Lookup"/> has found.</param>
    /// <param name="shown">What expressions read.</param>
    /// <param name="run">The statement.</param>
    /// <returns>Null: the row goes.</returns>
    SqlValue[]? ComputePure(SqlValue[]? old, SqlValue[] shown, StatementRun run);

    /// <summary>Of one that <see cref="IsOfOneRow"/>.</summary>
    /// <returns>The row that the step gives on; null: none was changed.</returns>
    ValueTask<SqlValue[]?> ChangeOneAsync(StatementRun run, SqlValue[] seed);
}
