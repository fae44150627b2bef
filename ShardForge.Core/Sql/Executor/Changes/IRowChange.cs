using ShardForge.Sql.Catalog;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Executor.Changes;

/// <summary>An INSERT, UPDATE or DELETE operator, which can skip batching when it changes at most one row.</summary>
internal interface IRowChange
{
    Table Table { get; }

    bool IsSingleRow { get; }

    /// <summary>Whether a single-row change reads only the keys that it locks, and so needs no snapshot.</summary>
    bool ReadsOnlyItsKeys { get; }

    /// <summary>Runs the change. Requires <see cref="IsSingleRow"/>.</summary>
    /// <returns>The row for RETURNING, or null if no row was changed.</returns>
    ValueTask<SqlValue[]?> ChangeOneAsync(StatementRun run, SqlValue[] seed, bool hasSnapshot);
}
