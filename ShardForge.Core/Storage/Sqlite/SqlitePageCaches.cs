using System.Numerics;

namespace ShardForge.Storage.Sqlite;

/// <summary>Divides one budget among the page caches of a node's SQLite connections, however many are open. Thread-safe.</summary>
/// <remarks>The share is a power of two, so that it rarely changes. A connection that is busy then takes it up at its next use.</remarks>
internal sealed class SqlitePageCaches(long bytesMax)
{
    private const int ShareBytesMin = 64 * 1024;

    private readonly Lock _gate = new();
    private readonly HashSet<SqliteSession> _sessions = [];
    private volatile int _shareBytes = int.MaxValue;

    /// <summary>The most bytes that one connection may cache now.</summary>
    public int ShareBytes => _shareBytes;

    public void Add(SqliteSession session)
    {
        SqliteSession[] shrinking;
        lock (_gate)
        {
            int before = _shareBytes;
            _sessions.Add(session);
            DivideLocked();
            shrinking = _shareBytes < before ? [.. _sessions] : [session];
        }

        foreach (SqliteSession each in shrinking)
            each.FitCache();
    }

    public void Remove(SqliteSession session)
    {
        lock (_gate)
        {
            _sessions.Remove(session);
            DivideLocked();
        }
    }

    /// <summary>Returns the memory that all the caches hold.</summary>
    public long MeasureBytes()
    {
        SqliteSession[] all;
        lock (_gate)
            all = [.. _sessions];
        return all.Sum(static session => (long)session.MeasureCache());
    }

    private void DivideLocked() => _shareBytes =
        1 << BitOperations.Log2((uint)Math.Clamp(bytesMax / Math.Max(1, _sessions.Count), ShareBytesMin, int.MaxValue));
}
