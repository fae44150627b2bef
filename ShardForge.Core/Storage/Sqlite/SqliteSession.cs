using Microsoft.Data.Sqlite;
using SQLitePCL;

namespace ShardForge.Storage.Sqlite;

/// <summary>The five kinds of row search. Stepping a search continues in its direction.</summary>
internal enum SqliteSearch
{
    AtOrAfter,
    After,
    AtOrBefore,
    Before,
    Last,
}

/// <summary>The access mode of a connection.</summary>
internal enum SqliteAccess
{
    Read,
    Write,
    Create,
}

/// <summary>One connection to the database file, with the statements that were prepared on it.</summary>
/// <remarks>
/// The caller must hold <see cref="Gate"/> and check <see cref="IsClosed"/> first, except for <see cref="Interrupt"/> and the
/// members that concern the page cache.
/// </remarks>
internal sealed class SqliteSession : IDisposable
{
    internal const int BusyMilliseconds = 10_000;
    private const int NoCheckpointOnClose = 1006;       // SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE
    private const int CacheUsed = 1;                    // SQLITE_DBSTATUS_CACHE_USED
    private static readonly string[] s_searches =
    [
        "SELECT k, c, v FROM kv WHERE k >= ?1 ORDER BY k",
        "SELECT k, c, v FROM kv WHERE k > ?1 ORDER BY k",
        "SELECT k, c, v FROM kv WHERE k <= ?1 ORDER BY k DESC",
        "SELECT k, c, v FROM kv WHERE k < ?1 ORDER BY k DESC",
        "SELECT k, c, v FROM kv ORDER BY k DESC",
    ];

    private readonly SqliteConnection _connection;
    private readonly Stack<SqliteStatement>[] _idle = [new(), new(), new(), new(), new()];
    private readonly List<SqliteStatement> _statements = [];
    private readonly int _cacheBytesMax;
    private SqlitePageCaches? _caches;
    private int _cacheBytes;

    private SqliteSession(SqliteConnection connection, string path, int cacheBytes)
    {
        _connection = connection;
        _cacheBytes = _cacheBytesMax = cacheBytes;
        Path = path;
    }

    public const int KeyColumn = 0, ChecksumColumn = 1, ValueColumn = 2;

    public Lock Gate { get; } = new();

    public bool IsClosed { get; private set; }

    public string Path { get; }

    public sqlite3 Handle => _connection.Handle!;

    /// <summary>SQLite hands a path to Windows as it is, so a long one needs the extended form.</summary>
    public static string ToNative(string path) => OperatingSystem.IsWindows() ? Common.WindowsFiles.ToNative(path) : path;

    public static SqliteSession Open(string path, SqliteOptions options, SqliteAccess access)
    {
        SqliteConnectionStringBuilder settings = new()
        {
            DataSource = ToNative(path),
            Mode = access == SqliteAccess.Create ? SqliteOpenMode.ReadWriteCreate : SqliteOpenMode.ReadWrite,
            Pooling = false,
        };
        SqliteSession session = new(new SqliteConnection(settings.ToString()), path, options.PageCacheBytes);
        try
        {
            session._connection.Open();
            _ = raw.sqlite3_busy_timeout(session.Handle, BusyMilliseconds);
            session.Execute(
                $"PRAGMA cell_size_check = ON; PRAGMA cache_size = -{options.PageCacheBytes / 1024}; PRAGMA temp_store = MEMORY; PRAGMA "
                + "trusted_schema = OFF;");
            if (access == SqliteAccess.Read)
                session.Execute("PRAGMA query_only = ON");
            return session;
        }
        catch (SqliteException error)
        {
            session.Dispose();
            throw SqliteErrors.Translate(error, path, "The open");
        }
        catch
        {
            session.Dispose();
            throw;
        }
    }

    /// <summary>Makes the page cache count against a budget until the session is disposed. Null means that there is none.</summary>
    public void Join(SqlitePageCaches? caches)
    {
        _caches = caches;
        caches?.Add(this);
    }

    /// <summary>Resizes the page cache to its present share of the budget, unless another thread is using the connection.</summary>
    public void FitCache()
    {
        int bytes = Math.Min(_cacheBytesMax, _caches?.ShareBytes ?? int.MaxValue);
        if (bytes == _cacheBytes || !Gate.TryEnter())
            return;
        try
        {
            if (!IsClosed && raw.sqlite3_exec(Handle, $"PRAGMA cache_size = -{bytes / 1024}") == raw.SQLITE_OK)
                _cacheBytes = bytes;
        }
        finally
        {
            Gate.Exit();
        }
    }

    /// <summary>Returns the memory of the page cache, or its limit if another thread is using the connection.</summary>
    public int MeasureCache()
    {
        if (!Gate.TryEnter())
            return _cacheBytes;
        try
        {
            return !IsClosed && raw.sqlite3_db_status(Handle, CacheUsed, out int bytes, out _, resetFlg: 0) == raw.SQLITE_OK ? bytes : 0;
        }
        finally
        {
            Gate.Exit();
        }
    }

    public void Execute(string sql)
    {
        int result = raw.sqlite3_exec(Handle, sql);
        if (result != raw.SQLITE_OK)
            SqliteErrors.Throw(Handle, result, Path, $"'{sql}'");
    }

    /// <summary>Runs a query and returns the first column of its first row as an integer, or 0 if there is no row.</summary>
    public long Ask(string sql)
    {
        using SqliteStatement statement = new(this, sql);
        return statement.Step() ? statement.Integer(0) : 0;
    }

    /// <summary>Prepares a statement that lives as long as the session.</summary>
    public SqliteStatement Prepare(string sql)
    {
        SqliteStatement statement = new(this, sql);
        _statements.Add(statement);
        return statement;
    }

    /// <summary>Rents a prepared search statement for exclusive use. Give it back with <see cref="Return"/>.</summary>
    public SqliteStatement Rent(SqliteSearch search) =>
        _idle[(int)search].TryPop(out SqliteStatement? statement) ? statement : Prepare(s_searches[(int)search]);

    public void Return(SqliteSearch search, SqliteStatement statement)
    {
        statement.Reset();
        _idle[(int)search].Push(statement);
    }

    /// <summary>
    /// Verifies the checksum of the key next to a position, because a corrupt key could have misled the search to that position.
    /// </summary>
    public void CheckNeighbour(SqliteSearch search, ReadOnlySpan<byte> place)
    {
        SqliteStatement statement = Rent(search).Bind(1, place);
        try
        {
            if (statement.Step())
                SqliteRow.CheckKey(Path, statement.Blob(KeyColumn), statement.Integer(ChecksumColumn));
        }
        finally
        {
            Return(search, statement);
        }
    }

    /// <summary>Tells SQLite not to checkpoint and remove the WAL when this connection closes.</summary>
    public void KeepLogAtClose() => raw.sqlite3_db_config(Handle, NoCheckpointOnClose, 1, out _);

    /// <summary>
    /// Interrupts the running statement, which throws <see cref="OperationCanceledException"/>. The session must not be disposed
    /// concurrently.
    /// </summary>
    public void Interrupt() => raw.sqlite3_interrupt(Handle);

    public void Dispose()
    {
        if (IsClosed)
            return;
        IsClosed = true;
        _caches?.Remove(this);
        foreach (SqliteStatement statement in _statements)
            statement.Dispose();
        _connection.Dispose();
    }
}
