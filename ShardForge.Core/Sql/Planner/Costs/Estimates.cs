using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Planner.Statistics;
using ShardForge.Sql.Rows;
using ShardForge.Sql.Rows.Inverted;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Planner.Costs;

/// <summary>
/// The table statistics and the placement of shards that one plan is based on. Tells when the statement should be planned again.
/// </summary>
internal sealed class Estimates(StatisticsCache? cache, ShardLocality? locality = null)
{
    private readonly List<(Table Table, StatisticsCache.Entry Entry, TableStatistics Used)> _tables = [];

    /// <summary>Whether the planner made a cost-based choice. If it did not, the plan is good whatever the statistics say.</summary>
    public bool AffectPlan { get; set; }

    public ShardCounts Shards { get; } = locality?.Current ?? ShardCounts.Local;

    public ShardCounts ShardsOf(Table table) => Shards.Remote == 0 ? Shards : locality!.Of(table.Home);

    public bool AreOutdated => AffectPlan && (_tables.Exists(static each => !ReferenceEquals(each.Entry.Current, each.Used))
        || (locality is not null && locality.Current.Remote != Shards.Remote));

    public TableStatistics Of(Table table)
    {
        foreach ((Table known, _, TableStatistics used) in _tables)
        {
            if (ReferenceEquals(known, table))
                return used;
        }

        if (cache?.Get(table) is not { } entry)
            return TableStatistics.Unknown;
        _tables.Add((table, entry, entry.Current));
        return _tables[^1].Used;
    }

    /// <summary>Returns the samples of an inverted index. If there are none yet, the session takes them and plans again.</summary>
    public TokenSample[] TokensOf(Table table, TableIndex index)
    {
        AffectPlan = true;
        cache?.Get(table).WantTokens(table);
        return Of(table).Tokens.GetValueOrDefault(index.Id, []);
    }

    public bool AreDue(long now)
    {
        for (int i = 0; AffectPlan && i < _tables.Count; i++)
        {
            if (_tables[i].Entry.IsDue(now))
                return true;
        }

        return false;
    }

    /// <summary>A serializable transaction's reads are validated at commit. This reads outside it, and so causes no conflicts.</summary>
    public static TableSampler.Scanner ScanWithoutValidation(IRowStore store, ServerView server) =>
        server.SessionAs<IPlannerSession>() is { Transaction: { Level: SqlIsolationLevel.Serializable, Store: { } open } } session
            ? (range, options, token) =>
                session.Engine.Client.ScanAsync(range, options with { AtTimestamp = open.Transaction.Start }, token)
            : ((store as StoreView)?.WithoutFreedKeys() ?? store).ScanAsync;

    /// <summary>Samples the tables whose statistics are due for a refresh.</summary>
    /// <returns>Whether the statement should be planned again.</returns>
    public async ValueTask<bool> RefreshAsync(IRowStore store, EvaluationContext evaluation, CancellationToken cancellationToken)
    {
        if (!AreDue(evaluation.StatementStart))
            return AreOutdated;

        TableSampler.Scanner scan = ScanWithoutValidation(store, evaluation.Server!);
        foreach ((Table table, StatisticsCache.Entry entry, _) in _tables)
        {
            if (entry.IsDue(evaluation.StatementStart))
                await entry.RefreshAsync(table, scan, evaluation.StatementStart, cancellationToken).ConfigureAwait(false);
        }

        return AreOutdated;
    }
}
