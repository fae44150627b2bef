using System.Runtime.InteropServices;
using System.Text.Json.Serialization;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Rows.Monitoring;

/// <summary>Identifies an index, or with <see cref="WholeTable"/> the sequential scans and the writes of a table.</summary>
internal readonly record struct UsageKey(long Table, int Index)
{
    public const int WholeTable = 0;

    public DatabaseId Database { get; init; }

    public static UsageKey Of(Table table, int index = WholeTable) =>
        new(table.Id, index) { Database = table.Catalog?.Database ?? default };
}

/// <summary>How much a table or an index was used, for <c>pg_stat_user_tables</c> and <c>pg_stat_user_indexes</c>.</summary>
internal sealed class RelationUsage
{
    public UsageKey Key { get; set; }

    public long Scans { get; set; }

    public long RowsRead { get; set; }

    public long Inserted { get; set; }

    public long Updated { get; set; }

    public long Deleted { get; set; }

    /// <summary>When the last scan was counted, in microseconds since 2000-01-01 UTC, or 0 if there was none.</summary>
    public long LastScanAt { get; set; }

    /// <summary>In a node's totals, the written rows that <see cref="TableChanges"/> has not counted yet.</summary>
    [JsonIgnore]
    public long NewChanges { get; set; }

    public void Add(RelationUsage other)
    {
        Scans += other.Scans;
        RowsRead += other.RowsRead;
        Inserted += other.Inserted;
        Updated += other.Updated;
        Deleted += other.Deleted;
        LastScanAt = Math.Max(LastScanAt, other.LastScanAt);
    }
}

/// <summary>
/// What a session's running statement has done so far. Counting a row touches no memory that other sessions use. Not thread-safe.
/// </summary>
internal sealed class UsageTally(NodeUsage node)
{
    // A statement that uses more relations than this hands them over early, so that the search below stays short.
    private const int RelationsMax = 32;

    // The first _usedCount are in use. The others are kept for the next statement.
    private readonly List<RelationUsage> _used = [];
    private int _usedCount;

    // The rows that the open transaction has written. They have a lock, because another thread may end the transaction.
    private readonly Dictionary<UsageKey, long> _changes = [];
    private readonly Lock _gate = new();
    private RelationUsage? _last;
    private long _rowsRead;

    public int Retries { get; set; }

    private Span<RelationUsage> Used => CollectionsMarshal.AsSpan(_used)[.._usedCount];

    /// <summary>Returns the counters of a relation. They are valid until the next call.</summary>
    public RelationUsage Of(UsageKey key) => _last is { } last && last.Key == key ? last : _last = Find(key);

    /// <summary>Adds the counts to the node's totals, and starts again from zero.</summary>
    /// <returns>The rows that were read, and the retries.</returns>
    public (long RowsRead, int Retries) Flush()
    {
        HandOver();
        (long, int) counts = (_rowsRead, Retries);
        (_rowsRead, Retries) = (0, 0);
        return counts;
    }

    /// <summary>Counts the written rows towards an analysis. One that ran before their transaction ended would not see them.</summary>
    public void EndTransaction()
    {
        if (_changes.Count == 0)
            return;
        lock (_gate)
        {
            foreach ((UsageKey table, long changes) in _changes)
                node.AddChanges(table, changes);
            _changes.Clear();
        }
    }

    /// <summary>Forgets the written rows that the transaction's own ANALYZE has seen.</summary>
    public void NoteAnalyzed(Table table)
    {
        lock (_gate)
            _changes.Remove(UsageKey.Of(table));
    }

    private RelationUsage Find(UsageKey key)
    {
        foreach (RelationUsage usage in Used)
        {
            if (usage.Key == key)
                return usage;
        }

        if (_usedCount == RelationsMax)
            HandOver();
        if (_usedCount == _used.Count)
            _used.Add(new RelationUsage());
        RelationUsage next = _used[_usedCount++];
        (next.Key, next.Scans, next.RowsRead, next.Inserted, next.Updated, next.Deleted, next.LastScanAt) = (key, 0, 0, 0, 0, 0, 0);
        return next;
    }

    private void HandOver()
    {
        foreach (RelationUsage usage in Used)
        {
            _rowsRead += usage.RowsRead;
            node.Add(usage);
            if (usage.Inserted + usage.Updated + usage.Deleted is not (> 0 and long changes))
                continue;
            lock (_gate)
                _changes[usage.Key] = _changes.GetValueOrDefault(usage.Key) + changes;
        }

        (_usedCount, _last) = (0, null);
    }
}
