namespace ShardForge.Storage.Sqlite;

/// <summary>The pool of read connections. It also tracks the rented ones, so that disposal can close them.</summary>
/// <remarks>Lock order: a session's gate, then <c>_gate</c>. No connection is opened or closed under <c>_gate</c>.</remarks>
internal sealed class SqliteReaders(string path, SqliteOptions options, SqlitePageCaches? caches) : IDisposable
{
    private const int IdleMax = 16;

    private readonly object _gate = new();              // a monitor: dispose waits on it
    private readonly Stack<SqliteSession> _idle = new();
    private readonly HashSet<SqliteSession> _all = [];
    private int _opening;
    private bool _closed;

    /// <summary>Rents a connection. Give it back with <see cref="Return"/>.</summary>
    /// <exception cref="OverloadedException">The maximum number of connections is in use.</exception>
    public SqliteSession Rent()
    {
        lock (_gate)
        {
            ObjectDisposedException.ThrowIf(_closed, typeof(IStorageEngine));
            if (_idle.TryPop(out SqliteSession? idle))
                return idle;
            if (_all.Count + _opening >= options.ReadersMax)
            {
                throw new OverloadedException(
                    $"{path} has {_all.Count + _opening:N0} reads, snapshots and iterators at once; the limit is {options.ReadersMax:N0} "
                        + $"({nameof(SqliteOptions)}.{nameof(SqliteOptions.ReadersMax)}).")
                { Reason = OverloadReason.StorageEngine };
            }

            _opening++;
        }

        SqliteSession? session = null;
        try
        {
            session = SqliteSession.Open(path, options, SqliteAccess.Read);
            session.Join(caches);
            return session;
        }
        finally
        {
            Opened(session);
        }
    }

    public void Return(SqliteSession session)
    {
        session.FitCache();
        lock (_gate)
        {
            if (_closed)
                return;
            if (_idle.Count < IdleMax)
            {
                _idle.Push(session);
                return;
            }

            _all.Remove(session);
        }

        lock (session.Gate)
            session.Dispose();
    }

    /// <summary>Closes all connections. Waits for running reads and opens, because the files may be deleted next.</summary>
    public void Dispose()
    {
        SqliteSession[] all;
        lock (_gate)
        {
            _closed = true;
            while (_opening > 0)
                Monitor.Wait(_gate);
            all = [.. _all];
            _all.Clear();
            _idle.Clear();
        }

        foreach (SqliteSession session in all)
        {
            lock (session.Gate)
                session.Dispose();
        }
    }

    /// <param name="session">The new connection, or null if the open failed. A waiting disposal closes it, and the reader then finds it
    /// closed.</param>
    private void Opened(SqliteSession? session)
    {
        lock (_gate)
        {
            _opening--;
            if (session is not null)
                _all.Add(session);
            Monitor.PulseAll(_gate);
        }
    }
}
