using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows.Encodings;
using ShardForge.Sql.Rows.Locks;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Session.Notifications;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Session.Upkeep;

/// <summary>Removes the copies of deleted values that a purge would take for live data (R264). One caller at a time.</summary>
/// <remarks><code>
/// where                has                                                   step
/// a row                the values of dropped columns                         VACUUM FULL, only if a row has one
/// a vector index       the primary keys and approximate vectors of old rows  REINDEX CONCURRENTLY
/// the statistics       samples of old rows, dropped columns and indexes      all are replaced
/// a notification       its payload, for ten minutes                          all are deleted
/// </code>
/// The progress is only in memory, so another node that takes the purge over begins again.
/// </remarks>
/// <param name="engine">The node's SQL engine.</param>
/// <param name="startedAt">Identifies the purge.</param>
internal sealed class RowCopyErasure(SqlEngine engine, Timestamp startedAt)
{
    // Every statement on a table queues behind a VACUUM FULL that waits for its lock, so that gives up soon, and pauses.
    private const string LockTimeout = "lock_timeout=500ms";

    private static readonly TimeSpan s_pause = TimeSpan.FromSeconds(3);

    private readonly CancellationToken _stopping = engine.Client.Context.Stopping;
    private readonly HashSet<(DatabaseId Database, long Oid)> _done = [];
    private volatile string? _obstacle;

    public Timestamp StartedAt => startedAt;

    /// <summary>The long step that is under way, or why the last one has failed. Any thread may read it.</summary>
    public string? Obstacle => _obstacle;

    /// <summary>Lists the materialized views that have rows. Only their owners know whether a refresh is right for them.</summary>
    public static async Task<IReadOnlyList<string>> ListViewsAsync(SqlEngine engine, CancellationToken cancellationToken)
    {
        CatalogImage catalog = await OutdatedIndexes.ReadCatalogAsync(engine).AsTask().WaitAsync(cancellationToken).ConfigureAwait(false);
        return [.. TablesOf(engine, catalog).Where(static table => table.Catalog!.FindMaterialized(table.Id) is { IsPopulated: true })
            .Select(table => NameOf(engine, table, table.Name)).Order(StringComparer.Ordinal)];
    }

    /// <summary>Goes through the tables that are not done yet, for as long as the purge wants it. Returns whether all are done.</summary>
    public async Task<bool> TryRunAsync(Func<bool> isWanted)
    {
        string? failure = null;
        foreach (Table table in TablesOf(engine, await OutdatedIndexes.ReadCatalogAsync(engine).ConfigureAwait(false)).ToArray())
        {
            if (_done.Contains((table.Catalog!.Database, table.Oid)))
                continue;
            if (!isWanted())
                return false;
            try
            {
                await EraseAsync(table).ConfigureAwait(false);
                _done.Add((table.Catalog.Database, table.Oid));
            }
            catch (SqlException error) when (!_stopping.IsCancellationRequested)
            {
                // The message could show a row's values to those who may see the status.
                failure ??= $"The table {NameOf(engine, table, table.Name)} " + (error.SqlState == SqlState.LockNotAvailable
                    ? "is locked by a transaction. Let it finish, or end it."
                    : $"cannot be rewritten (SQLSTATE {error.SqlState}). Run VACUUM FULL and REINDEX on it to see the cause.");
            }

            _obstacle = failure;
        }

        await (failure is null ? NotificationRows.DeleteAllAsync(engine.Client, _stopping) : Task.Delay(s_pause, _stopping))
            .ConfigureAwait(false);
        return failure is null;
    }

    private static IEnumerable<Table> TablesOf(SqlEngine engine, CatalogImage catalog) => engine.Catalogs.AllOf(catalog)
        .SelectMany(static each => each.Tables).Where(static table => !table.IsSystemTable && !SchemaNames.IsTemporary(table.Schema));

    private static string NameOf(SqlEngine engine, Table table, string relation) =>
        $"{Identifiers.Quote(engine.For(table.Catalog!.Databases.Find(table.Catalog.Database)!).DatabaseName)}."
        + UpkeepStatements.NameOf(table, relation);

    private async Task EraseAsync(Table table)
    {
        DatabaseId database = table.Catalog!.Database;
        TableIndex[] vectors =
            [.. table.Indexes.Where(index => !table.IsPartitioned && table.Storage.LayoutOf(index).Vectors is not null)];
        if (await HasDroppedValuesAsync(table).ConfigureAwait(false))
        {
            _obstacle = $"The table {NameOf(engine, table, table.Name)} is being rewritten without its dropped columns.";
            await UpkeepStatements.RunAsync(engine, table, $"VACUUM FULL {UpkeepStatements.NameOf(table, table.Name)}", [LockTimeout])
                .ConfigureAwait(false);
            _done.UnionWith(vectors.Select(index => (database, index.Oid)));
        }

        foreach (TableIndex index in vectors.Where(index => !_done.Contains((database, index.Oid))))
        {
            _obstacle = $"The vector index {NameOf(engine, table, index.Name)} is being rebuilt.";
            await UpkeepStatements.ReindexAsync(engine, table, index).ConfigureAwait(false);
            _done.Add((database, index.Oid));
        }

        // The lock waits out an ANALYZE that has sampled the rows earlier, and keeps the table's storage in place.
        using SqlSession session = UpkeepStatements.OpenSession(engine, table);
        if (!await session.TableLocks.TakeAsync(new TableLock(table.Id, TableLockMode.ShareUpdateExclusive), waits: false, _stopping)
            .ConfigureAwait(false))
            throw new SqlException(SqlState.LockNotAvailable, $"could not obtain lock on relation \"{table.Name}\"");
        CatalogImage catalog = await OutdatedIndexes.ReadCatalogAsync(engine).ConfigureAwait(false);
        if (catalog.Databases.Find(database) is not null && engine.Catalogs.Of(catalog, database).FindTable(table.Id) is { } current)
            await engine.AutoAnalyze.ReplaceAsync(current).ConfigureAwait(false);
    }

    private async Task<bool> HasDroppedValuesAsync(Table table)
    {
        // Columns, indexes and constraints draw their ids from one counter. Without a gap, nothing has been dropped.
        HashSet<int> columns = [.. table.Columns.Select(static column => column.Id)];
        IEnumerable<int> used = columns.Concat(table.Indexes.Select(static index => index.Id))
            .Concat(table.Checks.Select(static check => check.Id)).Concat(table.ForeignKeys.Select(static key => key.Id));
        return (table.DroppedNumbers.Count > 0 || Enumerable.Range(1, Math.Max(table.NextPartId - 1, 0)).Except(used).Any())
            && await engine.Client.ScanAsync(RowSnapshot.RowsOf(table), new ScanOptions { BypassesCache = true }, _stopping)
                .AnyAsync(row => new RowReader(row.Value).HasValueBesides(columns), _stopping).ConfigureAwait(false);
    }
}
