using ShardForge.Sql.PgWire.Messages;
using ShardForge.Sql.PgWire.Queries;
using ShardForge.Sql.Planner;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Session;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.PgWire;

/// <summary>Answers Npgsql's reset of a connection, and applies it as soon as the session is outside a transaction block.</summary>
/// <remarks>
/// The reset does not run as statements, so neither the admission gate nor the previous user's <c>statement_timeout</c> can fail it.
/// <para>Npgsql 11 also sends it whenever a connection is closed in a <c>TransactionScope</c>. Applied there, it would drop
/// <c>set local role</c>, and the scope's next query would see the rows of all tenants.</para>
/// </remarks>
internal sealed class NpgsqlReset(SqlSession session, MessageWriter writer)
{
    private static readonly StatementResult s_unlocked = new()
    {
        Tag = "SELECT",
        Columns = [new ResultColumn("pg_advisory_unlock_all", SqlTypes.Void, TypeModifier.None)],
    };

    private static readonly StatementResult[] s_answers =
    [
        new() { Tag = "SET" }, new() { Tag = "RESET" }, new() { Tag = "CLOSE CURSOR ALL" }, new() { Tag = "UNLISTEN" }, s_unlocked,
        new() { Tag = "DISCARD SEQUENCES" }, new() { Tag = "DISCARD TEMP" },
    ];

    // What the session had when the last reset arrived, until that is applied.
    private (int Settings, object Locks, object Channels, string? Schema)? _arrivedAt;
    private bool _wasReopened;

    /// <summary>Whether a reset has been answered and not applied yet.</summary>
    public bool IsPending => _arrivedAt is not null;

    public bool IsDue => IsPending && session.Transaction.Status == TransactionStatus.Idle;

    private (int Settings, object Locks, object Channels, string? Schema) State =>
        (session.Settings.LastingChangeCount, session.Locks.Counts, session.Channels.Listening, session.Settings.TemporarySchema);

    /// <summary>Notes a statement of the application, which shows that the connection is open.</summary>
    public void NoteStatement() => _wasReopened = true;

    public void Answer()
    {
        session.Client!.BeginQuery(DriverQueries.ResetText);
        (_arrivedAt, _wasReopened) = (State, false);
        PreparedText text = session.Parse(DriverQueries.ResetText, parameterNames: null, CancellationToken.None);
        for (int i = 0; i < s_answers.Length; i++)
        {
            session.Audit.Begin(text.ShapeOf(i), []);
            if (s_answers[i] == s_unlocked)
            {
                ResultCursor.WriteColumns(writer, s_unlocked.Columns, default);
                writer.Begin('D');
                writer.WriteInt16(1);
                writer.WriteInt32(0);
                writer.End();
            }

            writer.WriteCompletion(s_answers[i], rowCount: 1);
        }
    }

    public async ValueTask ApplyAsync(CancellationToken cancellationToken)
    {
        // Whoever has set a role or taken a lock since then still has the connection open, and relies on that. Its close resets again.
        bool isInUse = _wasReopened && _arrivedAt != State;
        _arrivedAt = null;
        if (isInUse)
            return;
        session.Settings.Discard();
        session.Channels.Reset();
        session.Sequences.Forget();
        await session.Cursors.CloseAsync(name: null).ConfigureAwait(false);
        await session.Locks.ReleaseAllAsync().ConfigureAwait(false);
        try
        {
            await session.Temporary.DiscardAsync(cancellationToken).ConfigureAwait(false);
        }
        catch (Exception error) when (error is SqlException or ShardForgeException or OperationCanceledException)
        {
            session.Temporary.Close();
        }
    }
}
