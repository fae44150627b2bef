namespace ShardForge.Storage.Sqlite;

/// <summary>A read transaction on its own connection: a consistent view of the database, shared by a snapshot and its iterators.</summary>
/// <remarks>Reference-counted. The last release ends the transaction and returns the connection to the pool.</remarks>
internal sealed class SqliteReadView
{
    private readonly SqliteReaders _readers;
    private int _holders = 1;

    private SqliteReadView(SqliteReaders readers, SqliteSession session)
    {
        _readers = readers;
        Session = session;
    }

    public SqliteSession Session { get; }

    /// <summary>Opens a view of the current state.</summary>
    public static SqliteReadView Open(SqliteReaders readers)
    {
        SqliteSession session = readers.Rent();
        try
        {
            lock (session.Gate)
            {
                ObjectDisposedException.ThrowIf(session.IsClosed, typeof(IStorageEngine));
                session.Execute("BEGIN");

                // BEGIN is deferred: only the first read takes the snapshot.
                SqliteStatement first = session.Rent(SqliteSearch.Last);
                first.Step();
                session.Return(SqliteSearch.Last, first);
            }

            return new SqliteReadView(readers, session);
        }
        catch
        {
            EndTransaction(readers, session);
            throw;
        }
    }

    /// <returns>False if the view has already been released.</returns>
    public bool TryHold() => ReferenceCount.TryAdd(ref _holders);

    public void Release()
    {
        if (Interlocked.Decrement(ref _holders) == 0)
            EndTransaction(_readers, Session);
    }

    private static void EndTransaction(SqliteReaders readers, SqliteSession session)
    {
        lock (session.Gate)
        {
            if (session.IsClosed)
                return;
            try
            {
                if (SQLitePCL.raw.sqlite3_get_autocommit(session.Handle) == 0)
                    session.Execute("ROLLBACK");
            }
            catch (ShardForgeException)
            {
                // Do not return a connection that cannot end its transaction to the pool. Disposing the engine closes it.
                return;
            }
        }

        readers.Return(session);
    }
}

/// <summary>A snapshot of the SQLite engine, which holds a read view.</summary>
internal sealed class SqliteSnapshot(SqliteEngine engine, SqliteReadView view) : IStorageSnapshot
{
    private SqliteReadView? _view = view;

    private SqliteEngine Engine { get; } = engine;

    /// <summary>Returns a snapshot's view with an added reference, which the caller must release.</summary>
    /// <exception cref="ArgumentException">The snapshot belongs to another engine.</exception>
    /// <exception cref="ObjectDisposedException">The snapshot is disposed.</exception>
    public static SqliteReadView Hold(IStorageSnapshot snapshot, SqliteEngine engine)
    {
        if (snapshot is not SqliteSnapshot own || own.Engine != engine)
            throw new ArgumentException("The snapshot belongs to another engine.", nameof(snapshot));
        SqliteReadView? view = Volatile.Read(ref own._view);
        ObjectDisposedException.ThrowIf(view is null || !view.TryHold(), typeof(IStorageSnapshot));
        return view;
    }

    public void Dispose() => Interlocked.Exchange(ref _view, null)?.Release();
}
