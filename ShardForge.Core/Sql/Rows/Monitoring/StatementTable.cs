using System.Collections.Concurrent;
using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Rows.Monitoring;

/// <summary>This node's part of <c>pg_stat_statements</c>. Thread-safe.</summary>
/// <remarks>When the table is full, the tenth of the statements that have recently taken the least time is evicted.</remarks>
internal sealed class StatementTable(NodeUsage usage, TimeProvider time)
{
    public const int EntriesMax = 2_000, TextLengthMax = 2_048;

    private readonly ConcurrentDictionary<(uint User, DatabaseId Database, long QueryId), StatementEntry> _entries = new();
    private readonly Lock _gate = new();
    private int _count;
    private long _evictions;
    private DateTimeOffset _resetAt = time.GetUtcNow();

    /// <summary>How often statements were evicted since the last complete reset, and when that was.</summary>
    public (long Evictions, DateTimeOffset ResetAt) Info
    {
        get
        {
            lock (_gate)
                return (_evictions, _resetAt);
        }
    }

    public StatementEntry? Find(Role user, DatabaseId database, long queryId) => _entries.GetValueOrDefault((user.Oid, database, queryId));

    public StatementEntry Add(Role user, DatabaseId database, string databaseName, long queryId, string normalized)
    {
        lock (_gate)
        {
            if (Find(user, database, queryId) is { } entry)
                return entry;
            if (_count == EntriesMax)
            {
                _evictions++;
                Remove(_entries.OrderBy(static each => each.Value.Weigh()).Take(EntriesMax / 10));
            }

            _count++;
            return _entries[(user.Oid, database, queryId)] = new StatementEntry(
                new StatementTotals(user.Oid, user.Name, queryId, normalized) { Database = database, DatabaseName = databaseName }, usage);
        }
    }

    public List<StatementTotals> Read() => [.. _entries.Select(static each => each.Value.Read()).Where(static each => each.Calls > 0)];

    /// <summary>Removes the statements of a role, of a database and with a query id, where 0 stands for any.</summary>
    public void Reset(uint user, uint database, long queryId)
    {
        lock (_gate)
        {
            Remove(_entries.Where(each => (user == 0 || each.Key.User == user) && (database == 0 || each.Key.Database.Oid == database)
                && (queryId == 0 || each.Key.QueryId == queryId)));
            if (user == 0 && database == 0 && queryId == 0)
                (_evictions, _resetAt) = (0, time.GetUtcNow());
        }
    }

    private void Remove(IEnumerable<KeyValuePair<(uint User, DatabaseId Database, long QueryId), StatementEntry>> entries)
    {
        foreach (KeyValuePair<(uint User, DatabaseId Database, long QueryId), StatementEntry> each in entries)
        {
            each.Value.Remove();
            _entries.TryRemove(each);
            _count--;

            // Reading an entry adds its untimed calls to the usage of their index, which outlives the entry.
            each.Value.Read();
        }
    }
}
