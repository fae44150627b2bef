using ShardForge.Sql.Catalog;

namespace ShardForge.Sql.Rows.Monitoring;

/// <summary>
/// What one node tells the others about a table: how many more rows have changed, or with a <paramref name="StorageId"/> that it has been
/// analyzed, and how many of the changes that has covered.
/// </summary>
internal sealed record TableNews(UsageKey Table, long Changes, long StorageId = 0);

/// <summary>How many rows of each table have changed in the whole cluster since it was last analyzed. Thread-safe.</summary>
/// <remarks>
/// Each node tells all others what its own statements have done, so any of them can take over the analysis, and an idle cluster sends
/// nothing. The counts are kept in memory, and a message may be lost. That only delays an analysis.
/// </remarks>
internal sealed class TableChanges(NodeUsage usage)
{
    /// <summary>A count that exceeds every threshold.</summary>
    public const long Many = 1L << 50;

    // Dropped tables are not reported to this class. Beyond this number, the half with the fewest changes is forgotten.
    private const int TablesMax = 16_384;

    private readonly Lock _gate = new();
    private readonly Dictionary<UsageKey, long> _counts = [];
    private readonly Dictionary<(UsageKey, bool IsAnalyzed), TableNews> _unsent = [];

    /// <summary>Is told the storage id of each table that some node has analyzed.</summary>
    public Action<long>? OnAnalyzed { get; set; }

    public void AskForAnalysis(Table table) => Note(new TableNews(UsageKey.Of(table), Many));

    /// <summary>Notes an ANALYZE, which covers all changes so far.</summary>
    public void NoteAnalyzed(Table table)
    {
        UsageKey key = UsageKey.Of(table);
        usage.TakeChanges(key);
        NoteAnalyzed(table, Many);
    }

    public void NoteAnalyzed(Table table, long changes)
    {
        UsageKey key = UsageKey.Of(table);
        lock (_gate)
        {
            _unsent.Remove((key, false));
            Add(key, -changes);
        }

        Note(new TableNews(key, changes, table.StorageId));
    }

    /// <summary>Returns what has happened on this node since the last call, for the other nodes, and takes it into account here.</summary>
    public List<TableNews> Collect()
    {
        List<TableNews> news;
        lock (_gate)
        {
            news = [.. _unsent.Values.OrderBy(static each => each.StorageId == 0)];
            _unsent.Clear();
        }

        news.AddRange(usage.TakeChanges());
        Apply(news.Select(static each => each.StorageId == 0 ? each : each with { Changes = 0 }));
        return news;
    }

    public void Apply(IEnumerable<TableNews> news)
    {
        foreach ((UsageKey table, long changes, long storageId) in news)
        {
            lock (_gate)
                Add(table, storageId == 0 ? changes : -changes);
            if (storageId != 0)
                OnAnalyzed?.Invoke(storageId);
        }
    }

    /// <summary>Lists the tables with at least so many changes, those with the most first.</summary>
    public List<KeyValuePair<UsageKey, long>> Find(long changesMin)
    {
        lock (_gate)
            return [.. _counts.Where(each => each.Value >= changesMin).OrderByDescending(static each => each.Value)];
    }

    public void Forget(UsageKey table)
    {
        lock (_gate)
            _counts.Remove(table);
    }

    private void Note(TableNews news)
    {
        lock (_gate)
        {
            if (_unsent.Count < TablesMax)
                _unsent[(news.Table, news.StorageId != 0)] = news;
        }
    }

    private void Add(UsageKey table, long changes)
    {
        long count = Math.Min(_counts.GetValueOrDefault(table) + changes, Many);
        if (count > 0)
            _counts[table] = count;
        else
            _counts.Remove(table);
        if (_counts.Count <= TablesMax)
            return;
        foreach (UsageKey least in _counts.OrderBy(static each => each.Value).Take(TablesMax / 2).Select(static each => each.Key).ToList())
            _counts.Remove(least);
    }
}
