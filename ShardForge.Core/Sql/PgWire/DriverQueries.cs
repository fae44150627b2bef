using System.Text;
using ShardForge.Sql.Session;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;

namespace ShardForge.Sql.PgWire;

/// <summary>A simple query that a driver sends for itself.</summary>
internal enum DriverQuery
{
    /// <summary>The message is not one of these, and so belongs to a command of the application.</summary>
    None,

    /// <summary>What Npgsql sends instead of <c>DISCARD ALL</c> if the connection has prepared statements, or is in a scope.</summary>
    Reset,
    DiscardAll,
    DeallocateAll,
    Begin,

    /// <summary><c>SAVEPOINT</c> or <c>RELEASE SAVEPOINT</c>.</summary>
    Savepoint,
    RollbackToSavepoint,
    Commit,
    Rollback,

    /// <summary><c>PREPARE TRANSACTION</c>, <c>COMMIT PREPARED</c> or <c>ROLLBACK PREPARED</c>.</summary>
    TwoPhase,
}

/// <summary>Recognizes what drivers send for themselves, and tells when the command after it must not run.</summary>
/// <remarks>
/// A driver sends these ahead of the application's command without waiting for the answer, and reports their error as the command's:
/// <code>
/// Npgsql    DISCARD ALL or the reset; BEGIN TRANSACTION ISOLATION LEVEL ...; SAVEPOINT name
/// pgJDBC    BEGIN or BEGIN READ ONLY; SAVEPOINT PGJDBC_AUTOSAVE, and RELEASE SAVEPOINT for the command before
/// </code>
/// Each is a batch of its own, so the protocol would go on with the command, in autocommit or as the connection's previous user. After a
/// failed SAVEPOINT, pgJDBC would roll back to the one before, and so undo a statement that has succeeded. psycopg waits for its BEGIN or
/// sends it in the command's batch, and node-postgres sends nothing for itself.
/// </remarks>
internal static class DriverQueries
{
    public const string ResetText =
        "SET SESSION AUTHORIZATION DEFAULT;RESET ALL;CLOSE ALL;UNLISTEN *;SELECT pg_advisory_unlock_all();DISCARD SEQUENCES;DISCARD TEMP";

    private const int BytesMax = 512;

    private static readonly byte[] s_reset = Encoding.ASCII.GetBytes(ResetText + "\0");

    /// <summary>Classifies the body of a Query message.</summary>
    public static DriverQuery Find(ReadOnlySpan<byte> body) =>
        body.Length > BytesMax ? DriverQuery.None
        : body.Contains((byte)';') ? (body.SequenceEqual(s_reset) ? DriverQuery.Reset : DriverQuery.None)
        : body.StartsWith("BEGIN"u8) ? DriverQuery.Begin
        : body.SequenceEqual("DISCARD ALL\0"u8) ? DriverQuery.DiscardAll
        : body.SequenceEqual("COMMIT\0"u8) ? DriverQuery.Commit
        : body.SequenceEqual("ROLLBACK\0"u8) ? DriverQuery.Rollback
        : body.SequenceEqual("DEALLOCATE ALL\0"u8) ? DriverQuery.DeallocateAll
        : body.StartsWith("SAVEPOINT "u8) || body.StartsWith("RELEASE SAVEPOINT "u8) ? DriverQuery.Savepoint
        : body.StartsWith("ROLLBACK TO SAVEPOINT "u8) ? DriverQuery.RollbackToSavepoint
        : body.StartsWith("PREPARE TRANSACTION "u8) || body.StartsWith("COMMIT PREPARED "u8) || body.StartsWith("ROLLBACK PREPARED "u8)
            ? DriverQuery.TwoPhase : DriverQuery.None;

    /// <summary>Whether a command may follow the query that the driver has sent without waiting.</summary>
    public static bool PrecedesCommand(DriverQuery query) =>
        query is DriverQuery.Reset or DriverQuery.DiscardAll or DriverQuery.Begin or DriverQuery.Savepoint;

    /// <summary>Whether an error comes from the node's state, a time limit or a cancellation, and not from what was sent.</summary>
    public static bool IsOfNode(SqlException error) => error.SqlState
        is ['4', '0', ..] or ['5', '3' or '5' or '7' or '8', ..] or ['X', 'X', ..] or SqlState.TransactionTimeout;

    /// <summary>Whether a text decides as whom, with which settings or in which transaction the next batch runs.</summary>
    public static bool PreparesSession(SqlSession session, string text)
    {
        if (text.Contains("set_config", StringComparison.OrdinalIgnoreCase))
            return true;
        try
        {
            IReadOnlyList<ParsedStatement> statements = session.Parse(text, parameterNames: null, CancellationToken.None).Statements;
            return statements.LastOrDefault(static each => each.Statement is BeginTransaction or Commit or Rollback)
                    is { Statement: BeginTransaction }
                || statements.Any(static each =>
                    each.Statement is SetVariable { IsLocal: false } or SetTransaction { OfSession: true } or ResetVariable or Discard);
        }
        catch (SqlException)
        {
            return false;
        }
    }
}
