using ShardForge.Sql.Catalog;
using ShardForge.Sql.Planner.Statistics;
using ShardForge.Sql.Rows;
using ShardForge.Sql.Rows.Monitoring;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Times;
using ShardForge.Storage;
using ShardForge.Transactions;
using ShardForge.Transactions.History;

namespace ShardForge.Sql.Session.Upkeep;

/// <summary>Analyzes the tables of which enough has changed. Every node reports its changes, and the catalog's leader analyzes.</summary>
/// <remarks>
/// It takes no lock and uses no session, so no statement waits for it. If the table is dropped or rewritten meanwhile, or a user analyzes
/// it, the result is discarded. Two nodes that both take themselves for the leader only do the work twice.
/// </remarks>
internal sealed class AutoAnalyze(SqlEngine engine, PeerBroadcast peers)
{
    public const string TaskName = "automatic analyze";

    // A table is due when this many rows have changed, plus a share of those that it had.
    private const int ChangesMin = 500;
    private const double ChangedShare = 0.1;

    // A table is not analyzed again for this many rounds.
    private const int PauseRounds = 6;

    // Repeated analyses take at most this share of the time, after a burst. The debt is limited, so a huge table delays no other for long.
    private const double TimeShare = 0.02, BurstSeconds = 5, DebtSecondsMax = 12;

    private static readonly TimeSpan s_readingMax = TimeSpan.FromDays(1);
    private static readonly TransactionOptions s_writing = new() { MaxAttempts = 1 };

    private readonly TransactionContext _context = engine.Client.Context;
    private readonly TableChanges _changes = engine.Monitor.Changes;

    // For the tables with changes: how many they need, and the first round in which to look at them again.
    private Dictionary<UsageKey, (double Changes, long Round)> _waiting = [];
    private double _secondsLeft = BurstSeconds;

    /// <summary>The interval at which changes are reported, and tables are checked.</summary>
    public TimeSpan Round { get; set; } = TimeSpan.FromSeconds(5);

    private bool IsWanted => engine.SchemaChanges.LeadsCatalogShard && peers.State.ChangedSettings.Get(ClusterSetting.AutoAnalyze, true);

    public async Task RunAsync()
    {
        _changes.OnAnalyzed = engine.Statistics.Expire;
        Task analyzing = Task.CompletedTask;
        long round = -1;
        await _context.Tasks.RepeatAsync(new(TaskName, () => Round, RunRoundAsync) { NotesSuccess = true }, _context.Stopping)
            .ConfigureAwait(false);
        await analyzing.ConfigureAwait(false);

        async Task RunRoundAsync()
        {
            round++;
            await engine.Monitor.Cluster.ShareChangesAsync().ConfigureAwait(false);
            if (!analyzing.IsCompleted)
                return;
            _secondsLeft = Math.Min(_secondsLeft + (Round.TotalSeconds * TimeShare), BurstSeconds);
            analyzing = IsWanted ? AnalyzeDueAsync(round) : analyzing;
        }
    }

    /// <summary>Replaces all stored statistics of a table with those of its present rows, of which there may be none.</summary>
    /// <remarks>The caller holds the lock of ANALYZE. The new time makes a running background analysis discard its sample.</remarks>
    public async Task ReplaceAsync(Table table)
    {
        CancellationToken stopping = _context.Stopping;
        if (!IsAnalyzed(table) && await StoredStatistics.ReadAsync(table, engine.Client.ScanAsync, stopping).ConfigureAwait(false) is null)
            return;
        TableStatistics found;
        try
        {
            found = await SampleAsync(table).ConfigureAwait(false);
        }
        catch (SqlException) when (!stopping.IsCancellationRequested)
        {
            // An index expression fails for some row. The old samples have to go all the same.
            found = TableStatistics.Unknown;
        }

        long now = Timestamps.ToMicroseconds(_context.TimeProvider.GetUtcNow());
        await engine.Client.RunSystemTransactionAsync(
            async (transaction, cancellation) =>
            {
                TransactionStore store = new(transaction, engine.Client);
                TableStatistics? before = await StoredStatistics.ReadAsync(table, store.ScanAsync, cancellation).ConfigureAwait(false);
                foreach ((byte[] old, _) in await store.ScanAsync(StoredStatistics.RangeOf(table), new ScanOptions(), cancellation)
                    .ToListAsync(cancellation).ConfigureAwait(false))
                    store.Put(old, null);
                TableStatistics next = found with { AnalyzedAt = Math.Max(now, (before?.AnalyzedAt ?? 0) + 1) };
                foreach ((byte[] at, byte[] value) in StoredStatistics.Encode(table, next, table.Columns))
                    store.Put(at, value);
                return true;
            },
            SystemTransactions.ForDrops, stopping).ConfigureAwait(false);
        engine.Statistics.Expire(table.StorageId);
    }

    private async Task AnalyzeDueAsync(long round)
    {
        List<KeyValuePair<UsageKey, long>> changed = _changes.Find(ChangesMin);
        HashSet<UsageKey> keys = [.. changed.Select(static each => each.Key)];
        _waiting = _waiting.Where(each => each.Value.Round > round || keys.Contains(each.Key)).ToDictionary();
        foreach ((UsageKey key, long changes) in changed.OrderBy(each => _waiting.GetValueOrDefault(each.Key).Round).ToList())
        {
            (double needed, long first) = _waiting.GetValueOrDefault(key);
            if (changes < needed || round < first || (_secondsLeft <= 0 && needed > ChangesMin) || !IsWanted)
                continue;
            long begun = _context.TimeProvider.GetTimestamp();
            try
            {
                _waiting[key] = (0, round + PauseRounds);
                if (await TryAnalyzeAsync(key, changes).ConfigureAwait(false) is { } threshold)
                    _waiting[key] = (threshold, round);
                _context.Tasks.NoteSuccess(TaskName);
            }
            catch (Exception error)
            {
                // The message of a SQL error could show a row's values to those who may see the tasks.
                if (error is not TransactionConflictException && !_context.Stopping.IsCancellationRequested)
                    _context.Tasks.NoteFailure(TaskName, error is SqlException sql ? $"SQLSTATE {sql.SqlState}" : error.Message);
            }

            _secondsLeft = Math.Max(_secondsLeft - _context.TimeProvider.GetElapsedTime(begun).TotalSeconds, -DebtSecondsMax);
        }
    }

    /// <returns>The number of changes that the table needs if it is not due yet, and otherwise null.</returns>
    private async Task<double?> TryAnalyzeAsync(UsageKey key, long changes)
    {
        CancellationToken stopping = _context.Stopping;
        if (await FindTableAsync(key).ConfigureAwait(false) is not { } table || !IsAnalyzed(table))
        {
            _changes.Forget(key);
            return null;
        }

        TableStatistics? before = await StoredStatistics.ReadAsync(table, engine.Client.ScanAsync, stopping).ConfigureAwait(false);
        double threshold = ChangesMin + (ChangedShare * (before?.Rows ?? 0));

        // Only a first analysis may exceed the share of time. A transaction with an old snapshot asks for others again and again.
        if (changes < threshold || (_secondsLeft <= 0 && before is { Columns.Count: > 0 }))
            return threshold;
        long now = Timestamps.ToMicroseconds(_context.TimeProvider.GetUtcNow());
        TableStatistics found = await SampleAsync(table).ConfigureAwait(false);
        if (await FindTableAsync(key).ConfigureAwait(false) is not { } current || current.StorageId != table.StorageId)
            return null;

        // Nodes take newer statistics over by their time, which must therefore rise whatever this node's clock says.
        found = found with { AnalyzedAt = Math.Max(now, (before?.AnalyzedAt ?? 0) + 1) };
        await engine.Client.RunInTransactionAsync(
            async (transaction, cancellation) =>
            {
                TableStatistics? latest =
                    await StoredStatistics.ReadAsync(table, engine.Client.ScanAsync, cancellation).ConfigureAwait(false);
                TransactionStore store = new(transaction, engine.Client);
                foreach ((byte[] at, byte[] value) in latest?.AnalyzedAt != before?.AnalyzedAt ? []
                    : StoredStatistics.Encode(table, found, table.Columns))
                {
                    store.Put(at, value);
                }

                return true;
            },
            s_writing, stopping).ConfigureAwait(false);
        _changes.NoteAnalyzed(table, changes);
        await engine.Monitor.Cluster.ShareChangesAsync().ConfigureAwait(false);
        return null;
    }

    // One snapshot serves all blocks of the sample.
    private async Task<TableStatistics> SampleAsync(Table table)
    {
        using OpenSnapshots.Registration snapshot = _context.Snapshots.Open(_context.Timestamps.LastKnown);
        snapshot.Extension = s_readingMax;
        Timestamp at = await engine.Client.TakeTimestampAsync(_context.Stopping).ConfigureAwait(false);
        TableSampler sampler = new(
            table, (range, options, cancellation) => _context.Reads.ScanAsync(range, at, SortedMap.Empty, options, cancellation),
            _context.Stopping);
        return await sampler.AnalyzeAsync(new SessionRandom((ulong)table.Id), engine.Monitor.Cluster).ConfigureAwait(false);
    }

    private async Task<Table?> FindTableAsync(UsageKey key)
    {
        CatalogImage catalog = await OutdatedIndexes.ReadCatalogAsync(engine).ConfigureAwait(false);
        return catalog.Databases.Find(key.Database) is null ? null
            : (key.Database.IsDefault ? catalog : engine.Catalogs.Of(catalog, key.Database)).FindTable(key.Table);
    }

    private static bool IsAnalyzed(Table table) => !table.IsPartitioned && !SchemaNames.IsTemporary(table.Schema) && !table.Options.Any(
        static option => option.ToLowerInvariant().Split('=') is ["autovacuum_enabled", "false" or "off" or "no" or "0"]);
}
