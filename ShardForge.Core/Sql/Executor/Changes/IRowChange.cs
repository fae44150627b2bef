using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows.Locks;
using ShardForge.Sql.Rows.Sequences;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Executor.Changes;

/// <summary>An operator that inserts, updates, deletes or locks rows, and can skip batching for a single row.</summary>
internal interface IRowChange
{
    Table Table { get; }

    bool IsSingleRow { get; }

    /// <summary>Whether a single-row change reads only the keys that it locks, and so needs no snapshot.</summary>
    bool ReadsOnlyItsKeys { get; }

    /// <summary>Whether the change needs no snapshot once its catalog is known to be current, so that it never has to be undone.</summary>
    bool NeedsNoSnapshot => ReadsOnlyItsKeys;

    /// <summary>The sequences whose next numbers <see cref="TryListLocks"/> needs, or null if it can never list the locks.</summary>
    IReadOnlyList<Sequence>? NumbersToList => [];

    /// <summary>The column for the only one of <see cref="NumbersToList"/>, if the lock request can draw it.</summary>
    NumberedKey? NumberedKey => null;

    /// <summary>Lists the locks that the change will take, without running it. Requires <see cref="NeedsNoSnapshot"/>.</summary>
    /// <returns>False if the change may go on to wait for something that is not listed.</returns>
    bool TryListLocks(LocksAhead locks, StatementRun run, SqlValue[] seed);

    /// <summary>Runs the change. Requires <see cref="IsSingleRow"/>.</summary>
    /// <returns>The row for RETURNING, or null if no row was changed.</returns>
    ValueTask<SqlValue[]?> ChangeOneAsync(StatementRun run, SqlValue[] seed, bool hasSnapshot);
}
