using System.Diagnostics.CodeAnalysis;
using Microsoft.Data.Sqlite;
using SQLitePCL;

namespace ShardForge.Storage.Sqlite;

/// <summary>Translates SQLite result codes into the library's exceptions.</summary>
internal static class SqliteErrors
{
    /// <summary>Throws the exception for a result code.</summary>
    /// <param name="connection">The connection of the failed call, which has the error message.</param>
    /// <param name="result">The error code that the call returned.</param>
    /// <param name="path">The database file.</param>
    /// <param name="operation">The attempted operation for the message, such as <c>a read</c>.</param>
    [DoesNotReturn]
    public static void Throw(sqlite3 connection, int result, string path, string operation)
    {
        string message = raw.sqlite3_errmsg(connection).utf8_to_string();
        throw Translate(new SqliteException(message, result, raw.sqlite3_extended_errcode(connection)), path, operation);
    }

    public static Exception Translate(SqliteException error, string path, string operation)
    {
        string what = $"{operation} of {path} failed: SQLite error {error.SqliteErrorCode} ({error.SqliteExtendedErrorCode}), {error.Message}.";
        return error.SqliteErrorCode switch
        {
            raw.SQLITE_CORRUPT or raw.SQLITE_NOTADB or raw.SQLITE_FORMAT => new CorruptionException(
                path, 0, $"SQLite error {error.SqliteErrorCode} ({error.SqliteExtendedErrorCode}) at {operation}: {error.Message}.", error),
            raw.SQLITE_FULL => new ShardForgeException(
                $"{what} The disk is full, or a limit of the file is reached. Nothing was written; reads go on.", isTransient: true, error),
            raw.SQLITE_BUSY or raw.SQLITE_LOCKED => new ShardForgeException(
                $"{what} Another connection held its lock for too long. Nothing was written.", isTransient: true, error),
            raw.SQLITE_INTERRUPT => new OperationCanceledException($"{what} It was stopped.", error),
            _ => new ShardForgeException(what, isTransient: false, error),
        };
    }
}
