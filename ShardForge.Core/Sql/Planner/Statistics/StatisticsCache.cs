using System.Collections.Concurrent;
using ShardForge.Common;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows.Inverted;
using ShardForge.Sql.Rows.Monitoring;
using ShardForge.Sql.Rows.Tables;

namespace ShardForge.Sql.Planner.Statistics;

/// <summary>A node's cache of the table statistics that the planner uses. Safe for concurrent use.</summary>
/// <remarks><code>
/// AnalyzeRunner, AutoAnalyze ─► TableSampler ─► StoredStatistics ─┐
///                               TableSampler (quick sample) ──────┴► StatisticsCache ─► Estimates (of one plan)
/// </code>
/// Planning does no I/O. A plan records the entries that it used. The session then refreshes the entries that are due, and plans again if
/// one has changed. Statistics only choose between correct plans, so it does not matter which snapshot they come from.
/// </remarks>
internal sealed class StatisticsCache(BackgroundTasks tasks, TableChanges changes)
{
    public const string TaskName = "index sampling";

    private const int TablesMax = 16_384;

    // Each refresh in the current second raises the age from which an entry is due. So 16 tables in use are sampled once a second, and
    // the 1,000 tables of many tenants every eight seconds.
    private const long Second = 1_000_000, AgePerRefresh = Second / 16;

    private readonly ConcurrentDictionary<long, Entry> _entries = new();
    private readonly BackgroundTasks _tasks = tasks;
    private readonly TableChanges _changes = changes;
    private long _second, _refreshCount;        // Races are harmless, because an approximate count is enough.

    /// <summary>The most memory for the token samples of all tables. Without a sample, every token counts as rare.</summary>
    public long TokenBytesMax { get; set; } = 16 * 1024 * 1024;

    public Entry Get(Table table)
    {
        if (_entries.TryGetValue(table.StorageId, out Entry? entry))
            return entry;
        if (_entries.Count >= TablesMax)
        {
            foreach (KeyValuePair<long, Entry> old in _entries.ToArray().OrderBy(static each => each.Value.ReadAt).Take(TablesMax / 4))
                _entries.TryRemove(old);
        }

        return _entries.GetOrAdd(table.StorageId, new Entry(this));
    }

    /// <summary>Makes the next plan that uses a table read its stored statistics again.</summary>
    public void Expire(long storageId) => _entries.GetValueOrDefault(storageId)?.Expire();

    private long CountRefreshes(long now) => now / Second == _second ? _refreshCount : 0;

    internal sealed class Entry(StatisticsCache cache)
    {
        // A small table is cheap to sample and can double quickly, so it is refreshed more often.
        private const long AgeMicrosecondsMin = 1_000_000, AgeMicrosecondsPerRow = 10_000, AgeMicrosecondsMax = 60_000_000;
        private const double ToleratedGrowth = 1.3;

        private long _readAt;
        private int _lastAskedId;
        private volatile bool _wantsTokens, _retriesTokens, _hasFailed;

        public TableStatistics Current { get; private set; } = TableStatistics.Unknown;

        public long ReadAt => Volatile.Read(ref _readAt);

        public bool IsDue(long now) => Math.Abs(now - ReadAt) > Math.Clamp(
            Math.Max(Current.Rows * AgeMicrosecondsPerRow, cache.CountRefreshes(now) * AgePerRefresh), AgeMicrosecondsMin,
            AgeMicrosecondsMax);

        /// <summary>Makes refreshes sample the table's tokens too. If they are missing, the next refresh is due at once.</summary>
        public void WantTokens(Table table)
        {
            _wantsTokens = true;
            if (LacksTokens(table, Current))
                Volatile.Write(ref _readAt, 0);
        }

        public void Expire() => Volatile.Write(ref _readAt, 0);

        public void Set(TableStatistics statistics, long now)
        {
            Current = statistics;
            Volatile.Write(ref _readAt, now);
        }

        public async Task RefreshAsync(Table table, TableSampler.Scanner scan, long now, CancellationToken cancellationToken)
        {
            if (ReadAt != 0)
                (cache._refreshCount, cache._second) = (cache.CountRefreshes(now) + 1, now / Second);

            // Mark the entry as fresh first, so that other sessions keep using the old statistics in the meantime.
            Volatile.Write(ref _readAt, now);
            TableSampler sampler = new(table, scan, cancellationToken);
            (double rows, Func<TableStatistics> describe) = await sampler.SampleAsync().ConfigureAwait(false);
            TableStatistics? found = rows < TableSampler.QuickRowsMax ? null
                : Combine(table, rows, await StoredStatistics.ReadAsync(table, scan, cancellationToken).ConfigureAwait(false));

            // Replacing the statistics invalidates every plan that used them, so small changes are ignored.
            double growth = ((found?.Rows ?? rows) + 1) / (Current.Rows + 1);
            bool replaces = growth is > ToleratedGrowth or < 1 / ToleratedGrowth || found?.AnalyzedAt > Current.AnalyzedAt
                || ReferenceEquals(Current, TableStatistics.Unknown) || LacksTokens(table, Current);
            if (!replaces && !_retriesTokens)
                return;
            found ??= describe();
            if (LacksTokens(table, found))
                found = found with { Tokens = await SampleTokensAsync(table, sampler).ConfigureAwait(false) };
            if (replaces || CountSamples(found) > CountSamples(Current))
                Current = found;

            static int CountSamples(TableStatistics statistics) => statistics.Tokens.Values.Sum(static samples => samples.Length);
        }

        /// <summary>Scales the stored statistics to a quick sample, and asks for new ones if they are missing or far off.</summary>
        /// <remarks>The counts of changed rows would miss a table that was filled before a restart, restored or rewritten.</remarks>
        private TableStatistics? Combine(Table table, double sampledRows, TableStatistics? stored)
        {
            double growth = sampledRows / stored?.SampledRows ?? double.PositiveInfinity;
            int lacking = TableStatistics.ExpressionsOf(table).Where(each => stored?.Columns.ContainsKey(each.Id) != true)
                .Select(static each => each.Id).DefaultIfEmpty().Min();
            if (growth is > ToleratedGrowth or < 1 / ToleratedGrowth || stored!.Columns.Count == 0 || lacking < _lastAskedId)
                cache._changes.AskForAnalysis(table);
            _lastAskedId = Math.Min(lacking, _lastAskedId);
            return stored is not { SampledRows: >= TableSampler.QuickRowsMax } ? null
                : stored with { Rows = stored.Rows * growth, Growth = Math.Max(1 - (1 / growth), 0) };
        }

        /// <summary>Gives an index no samples if they cannot be computed or kept. The next refresh then tries again.</summary>
        private async Task<Dictionary<int, TokenSample[]>> SampleTokensAsync(Table table, TableSampler sampler)
        {
            bool hasFailed = false;
            Dictionary<int, TokenSample[]> tokens = await sampler.SampleTokensAsync((index, error) =>
            {
                // The message could show a row's values to those who may see the tasks.
                hasFailed = true;
                cache._tasks.NoteFailure(TaskName, $"Sampling index {table.Schema}.{index.Name} failed with SQLSTATE {error.SqlState}.");
            }).ConfigureAwait(false);
            if (_hasFailed && !hasFailed)
                cache._tasks.NoteSuccess(TaskName);
            bool fits = cache._entries.Values.Where(other => other != this).Select(static other => other.Current.Tokens).Append(tokens)
                .SelectMany(static each => each.Values).Sum(static samples => samples.Sum(static sample => (long)sample.Bytes))
                <= cache.TokenBytesMax;
            (_hasFailed, _retriesTokens) = (hasFailed, hasFailed || !fits);
            return fits ? tokens : tokens.ToDictionary(static each => each.Key, static _ => Array.Empty<TokenSample>());
        }

        // In a small table, every way of searching is fast.
        private bool LacksTokens(Table table, TableStatistics statistics) => _wantsTokens && statistics.Rows >= TableSampler.QuickRowsMax
            && table.Indexes.Any(index => table.Storage.LayoutOf(index).Inverted is not null && !statistics.Tokens.ContainsKey(index.Id));
    }
}
