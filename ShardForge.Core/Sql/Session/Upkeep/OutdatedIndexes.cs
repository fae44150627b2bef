using Microsoft.Extensions.Logging;
using ShardForge.Metadata;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Ddl.SchemaChanges;
using ShardForge.Sql.Rows.CatalogStore;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;
using ShardForge.Transactions;

namespace ShardForge.Sql.Session.Upkeep;

/// <summary>Reports and rebuilds the indexes whose entries were computed with other data or by an earlier release
/// (<see cref="IndexLayout.IsOutdated"/>). It runs on the node that leads the catalog's shard.</summary>
/// <remarks>The state is the index's version in the catalog, so a crash only means that the next leader starts again.</remarks>
internal sealed partial class OutdatedIndexes(SqlEngine engine, ILogger logger)
{
    public const string TaskName = "outdated index rebuild";

    private readonly SchemaChangeService _service = engine.SchemaChanges;
    private readonly TransactionContext _context = engine.Client.Context;
    private readonly ShardChanges _changes = engine.SchemaChanges.WatchSystemTables();
    private readonly HashSet<(DatabaseId, long)> _reported = [];
    private readonly HashSet<(DatabaseId, long Table, int Index)> _unrecorded = [];

    // The backoff after a failed rebuild, by index: its length in rounds, and the rounds left. It doubles with each failure.
    private readonly Dictionary<(DatabaseId, long), (long Rounds, long Left)> _pauses = [];
    private CatalogImage? _upToDate;

    public Task RunAsync() =>
        _context.Tasks.RepeatAsync(new(TaskName, () => _service.Round, RunRoundAsync) { NotesSuccess = true }, _context.Stopping);

    private async Task RunRoundAsync()
    {
        (Table, TableIndex)[] outdated = _changes.IsSettled(out ShardPosition? position) || !_service.LeadsCatalogShard ? []
            : FindAll(await ReadCatalogAsync(engine).ConfigureAwait(false));
        if (outdated.Length == 0)
            _changes.Settle(position);
        foreach ((Table table, TableIndex index) in outdated)
            await HandleAsync(table, index).ConfigureAwait(false);
        if (!outdated.Any(each => _pauses.ContainsKey((each.Item1.Catalog!.Database, each.Item2.Oid))))
            _context.Tasks.NoteSuccess(TaskName);
    }

    // Finding out binds the index expressions, so only the tables that have changed since the last round without a finding are checked.
    private (Table, TableIndex)[] FindAll(CatalogImage catalog)
    {
        IEnumerable<long> tables = _upToDate?.Defined.IsKeptBy(catalog.Defined) == true
            ? CatalogDifference.OfObjects(_upToDate, catalog).Order()
            : catalog.Links.With(CatalogMark.ComputedIndex).Union(catalog.Links.With(CatalogMark.InvertedIndex));
        IEnumerable<DatabaseId> databases = _upToDate is null ? catalog.Databases.All.Select(static each => each.Id)
            : CatalogDifference.OfKeys(_upToDate.Contents.Rows, catalog.Contents.Rows).Select(DatabaseTables.HolderOf).Distinct();
        IEnumerable<Table> ofOthers = databases.Where(id => !id.IsDefault
                && DatabaseTables.RowsOf(catalog, id, SystemTables.Indexes).Any(static row => CatalogBuilder.ToIndex(row).IsComputed))
            .Select(id => engine.Catalogs.Visit(catalog, id))
            .SelectMany(static other => other.Links.With(CatalogMark.ComputedIndex).Union(other.Links.With(CatalogMark.InvertedIndex))
                .Select(other.GetTable));
        Table[] changed = [.. tables.Select(catalog.FindTable).OfType<Table>().Concat(ofOthers)];
        Array.ForEach(changed, ReportUnrecordedSettings);
        (Table, TableIndex)[] outdated =
        [
            .. from table in changed
               from index in table.Indexes
               where !SchemaNames.IsTemporary(table.Schema) && !table.IsPartitioned && index is { IsComputed: true, IsSuspended: false }
                   && table.Storage.LayoutOf(index) is { IsOutdated: true } or { AwaitsCorrection: true }
               select (table, index),
        ];
        _upToDate = outdated.Length == 0 ? catalog : null;
        return outdated;
    }

    // Nobody knows which settings the application uses, so these are not rebuilt automatically.
    private void ReportUnrecordedSettings(Table table)
    {
        foreach (TableIndex index in table.Indexes.Where(static index => index is { Settings: null, IsComputed: true }))
        {
            string settings = string.Join(" and ", IndexSettings.Of(table.Storage.LayoutOf(index).Dependence, EvaluationContext.Default));
            if (settings.Length == 0 || !_unrecorded.Add((table.Catalog!.Database, table.Id, index.Id)))
                continue;
            if (index.IsPartitionKey)
                LogUnrecordedKey(logger, NameOf(table, table.Name), settings);
            else
                LogUnrecorded(logger, NameOf(table, index.Name), settings);
        }
    }

    private static string NameOf(Table table, string relation) => UpkeepStatements.NameOf(table, relation);

    public static async ValueTask<CatalogImage> ReadCatalogAsync(SqlEngine engine)
    {
        CancellationToken stopping = engine.Client.Context.Stopping;
        ClientTransaction transaction = await engine.Client.BeginTransactionAsync(options: null, stopping).ConfigureAwait(false);
        try
        {
            return await engine.Catalogs.ReadAsync(new TransactionStore(transaction, engine.Client), stopping).ConfigureAwait(false);
        }
        finally
        {
            transaction.Rollback();
        }
    }

    private async Task HandleAsync(Table table, TableIndex index)
    {
        string name = NameOf(table, index.Name);
        DatabaseEntry database = table.Catalog!.Databases.Find(table.Catalog.Database)!;
        (DatabaseId, long) key = (database.Id, index.Oid);
        IndexLayout layout = table.Storage.LayoutOf(index);
        if (layout.IsOutdated && _reported.Add(key))
            LogOutdated(logger, name);
        (long rounds, long left) = _pauses.GetValueOrDefault(key);
        if (left > 0)
            _pauses[key] = (rounds, left - 1);
        if (left > 0)
            return;
        try
        {
            await UpkeepStatements.ReindexAsync(engine, table, index).ConfigureAwait(false);
            LogRebuilt(logger, name);
        }
        catch (SqlException error) when (!_context.Stopping.IsCancellationRequested)
        {
            _pauses[key] = ((2 * rounds) + 1, (2 * rounds) + 1);
            LogNotRebuilt(logger, name, error.SqlState);
            _context.Tasks.NoteFailure(TaskName, $"REINDEX INDEX {name} failed with SQLSTATE {error.SqlState}.");
        }
    }

    [LoggerMessage(EventId = 10111, Level = LogLevel.Warning,
        Message = "Index {Index} was built with other Unicode or time zone data, or with results that this version has corrected. "
            + "Queries do not use it until it is rebuilt")]
    private static partial void LogOutdated(ILogger logger, string index);

    [LoggerMessage(EventId = 10112, Level = LogLevel.Information, Message = "Index {Index} was rebuilt")]
    private static partial void LogRebuilt(ILogger logger, string index);

    [LoggerMessage(EventId = 10113, Level = LogLevel.Error,
        Message = "Index {Index} could not be rebuilt (SQLSTATE {State}). Run REINDEX INDEX to see the cause")]
    private static partial void LogNotRebuilt(ILogger logger, string index, string state);

    [LoggerMessage(EventId = 10114, Level = LogLevel.Warning,
        Message = "Index {Index} may depend on the session's settings, and is computed with {Settings}. Sessions with other values do not "
            + "use it, and if it is unique, their writes scan the table. Run REINDEX INDEX with the application's settings")]
    private static partial void LogUnrecorded(ILogger logger, string index, string settings);

    [LoggerMessage(EventId = 10115, Level = LogLevel.Warning,
        Message = "The partition key of {Table} may depend on the session's settings, and is computed with {Settings}. Sessions with other "
            + "values read all partitions. If the application has other values, copy the rows to a table that is created with those")]
    private static partial void LogUnrecordedKey(ILogger logger, string table, string settings);
}
