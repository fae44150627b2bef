using System.Collections.Concurrent;
using ShardForge.Sql.Types.Times;

namespace ShardForge.Sql.Rows.Monitoring;

/// <summary>How much the statements of this node have used each table and index since the node started. Thread-safe.</summary>
internal sealed class NodeUsage(TimeProvider time)
{
    // Dropped tables are not reported to this class. Beyond this number, the half that was scanned least recently is forgotten.
    private const int RelationsMax = 65_536;

    private readonly ConcurrentDictionary<UsageKey, RelationUsage> _totals = new();
    private readonly ConcurrentDictionary<UsageKey, RelationUsage> _changed = new();
    private readonly Lock _gate = new();
    private int _count;

    public void Add(RelationUsage usage)
    {
        if (usage.Scans > 0)
            usage.LastScanAt = Timestamps.ToMicroseconds(time.GetUtcNow());
        if (!_totals.TryGetValue(usage.Key, out RelationUsage? total))
            total = Create(usage.Key);
        lock (total)
            total.Add(usage);
    }

    /// <summary>Counts the rows of a table that an ended transaction has written.</summary>
    public void AddChanges(UsageKey table, long changes)
    {
        if (!_totals.TryGetValue(table, out RelationUsage? total))
            total = Create(table);
        bool isFirstChange;
        lock (total)
        {
            isFirstChange = total.NewChanges == 0;
            total.NewChanges += changes;
        }

        if (isFirstChange)
            _changed[table] = total;
    }

    /// <summary>Returns how many rows of each table have been written since the last call.</summary>
    public List<TableNews> TakeChanges() => _changed.IsEmpty ? [] : [.. _changed.Keys.Select(key => new TableNews(key, TakeChanges(key)))];

    public long TakeChanges(UsageKey table)
    {
        if (!_changed.TryRemove(table, out RelationUsage? total))
            return 0;
        lock (total)
        {
            long changes = total.NewChanges;
            total.NewChanges = 0;
            return changes;
        }
    }

    public List<RelationUsage> Read()
    {
        List<RelationUsage> all = [];
        foreach ((UsageKey key, RelationUsage total) in _totals)
        {
            all.Add(new RelationUsage { Key = key });
            lock (total)
                all[^1].Add(total);
        }

        return all;
    }

    private RelationUsage Create(UsageKey key)
    {
        lock (_gate)
        {
            if (_totals.TryGetValue(key, out RelationUsage? total))
                return total;
            if (_count == RelationsMax)
            {
                foreach (RelationUsage old in Read().OrderBy(static each => each.LastScanAt).Take(RelationsMax / 2))
                    _totals.TryRemove(old.Key, out _);
                _count = RelationsMax / 2;
            }

            _count++;
            return _totals[key] = new RelationUsage { Key = key };
        }
    }
}
