using System.Globalization;
using ShardForge.Common;
using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Syntax;
using ShardForge.Transactions;

namespace ShardForge.Sql.Session.Monitoring;

/// <summary>Writes the events of one session to the audit log.</summary>
/// <remarks>
/// As in PostgreSQL, a statement is logged before it runs, so one that hangs, or commits just before a crash, has left its trace. Its
/// failure and the commit of its transaction are events of their own:
/// <code>
/// statement started: update t set n = 1 / n        statement started: update t set n = 2
/// statement 22012: UPDATE t                        commit ok, with the timestamp
/// </code></remarks>
internal sealed class SessionAudit(SqlSession session)
{
    private string _client = AuditActor.InProcess;
    private long? _connectedAt;
    private bool _isOfAdministrator, _isStatementLogged, _isTransactionLogged, _hasReportedError;

    /// <summary>Whether the session has started, so that <c>log_connections</c> and <c>log_disconnections</c> are fixed.</summary>
    public bool IsConnected { get; private set; }

    /// <summary>The session for which this one runs a step of a statement, or null.</summary>
    public SessionAudit? Outer { get; set; }

    public AuditActor Actor => Outer?.Actor ?? ActorAs(session.Settings.Identity.CurrentUser);

    private AuditLog Log => session.Engine.Client.Context.Audit;

    private TimeProvider Time => session.Engine.Client.Context.TimeProvider;

    private StatementLogLevel Level => (StatementLogLevel)Math.Max((int)session.Settings.View.LogStatement,
        (int)session.Engine.Monitor.LogStatement);

    /// <summary>Notes the start of a session that has its settings.</summary>
    /// <param name="client">The client's address, or where else it comes from.</param>
    /// <param name="isOfAdministrator">Whether its statements are an administrator's commands, which are always logged.</param>
    public void Connect(string client, bool isOfAdministrator = false)
    {
        (_client, _isOfAdministrator, IsConnected) = (client, isOfAdministrator, true);
        if (session.Settings.View.LogsConnections || session.Engine.Monitor.LogsConnections)
            Log.Write(AuditLog.Connect, AuditLog.Ok, Actor, $"application_name={session.Settings.Get("application_name")}");
        if (session.Settings.View.LogsDisconnections || session.Engine.Monitor.LogsDisconnections)
            _connectedAt = Time.GetTimestamp();
    }

    public void Disconnect()
    {
        if (_connectedAt is not { } connectedAt)
            return;
        _connectedAt = null;
        Log.Write(AuditLog.Disconnect, AuditLog.Ok, Actor,
            string.Create(CultureInfo.InvariantCulture, $"session time: {Time.GetElapsedTime(connectedAt).TotalSeconds:0.000} s"));
    }

    /// <summary>Notes a statement of the client that is about to run.</summary>
    public void Begin(StatementShape shape, StatementParameter[] parameters)
    {
        (_isStatementLogged, _hasReportedError) = (false, false);
        _isTransactionLogged &= session.Transaction.Status != TransactionStatus.Idle;
        if ((Level != StatementLogLevel.None || _isOfAdministrator) && Log.IsEnabled)
            LogStatement(shape, parameters);
    }

    /// <summary>Notes the failure of a statement. <paramref name="user"/> was the current role before the rollback.</summary>
    public void Fail(string state, Exception error, StatementShape shape, Role user)
    {
        if (state == SqlState.InsufficientPrivilege && !_hasReportedError)
        {
            Log.Refuse(AuditLog.Privilege, state, ActorAs(user),
                () => $"{error.Message}; statement: {StatementText.WithoutPasswords(shape.Text, AuditLog.RefusalLengthMax)}");
        }
        else if (_isStatementLogged)
        {
            // The message is left out, because it may quote a parameter or a row.
            Log.Write(AuditLog.Statement, state, ActorAs(user), shape.Summary);
        }

        _hasReportedError = true;
    }

    /// <summary>Notes that a deferred trigger has lacked a privilege, before the rollback restores an earlier role.</summary>
    public void RefuseCommit(SqlException error)
    {
        Log.Refuse(AuditLog.Privilege, error.SqlState, Actor, () => error.Message);
        _hasReportedError = true;
    }

    /// <summary>Notes an error on its way to the client. It may have come from outside a statement, as from a Parse message.</summary>
    public void NoteError(string state, string message)
    {
        if (state == SqlState.InsufficientPrivilege && !_hasReportedError)
            Log.Refuse(AuditLog.Privilege, state, Actor, () => message);
        _hasReportedError = false;
    }

    /// <summary>Notes a DDL statement whose event the transaction stores.</summary>
    public void NoteDdl(TransactionStore store, string text)
    {
        if (Log.IsEnabled)
            store.AuditedDdl = store.AuditedDdl.Push((Actor, text));
    }

    /// <summary>Notes a transaction after its last attempt to commit.</summary>
    public void NoteEnd(TransactionStore? store)
    {
        if (store is null || (!_isTransactionLogged && store.AuditedDdl.IsEmpty) || !store.Transaction.HasSentCommit)
            return;
        (string outcome, Timestamp commit) = store.Transaction.Committed is { } at ? (AuditLog.Ok, at) : (AuditLog.Unconfirmed, default);
        try
        {
            foreach ((AuditActor actor, string text) in store.AuditedDdl.Reverse())
                Log.Write(EventHistory.Ddl, outcome, actor, StatementText.WithoutPasswords(text, int.MaxValue), commit);
            if (_isTransactionLogged)
                Log.Write(AuditLog.Commit, outcome, Actor, "", commit);
        }
        catch (OutOfMemoryException)
        {
            // The client must get the outcome of its commit, so the line is lost instead.
        }
    }

    public void NoteSlot(string what, string name) => Log.Write(AuditLog.Slot, AuditLog.Ok, Actor, $"{what} {name}");

    private AuditActor ActorAs(Role user) => new(_client)
    {
        Login = session.Settings.Login.Name,
        Role = user.Name,
        Database = session.DatabaseName,
        ProcessId = session.ProcessId,
    };

    private void LogStatement(StatementShape shape, StatementParameter[] parameters)
    {
        StatementShape? prepared = PreparedStatements.FindExecute(shape.Statement) is { } execute
            && session.Prepared.Find(execute.Name) is { IsEmpty: false } found ? found.Text.ShapeOf(0) : null;
        string text;
        if (Level >= StatementClasses.LevelOf(shape.Statement, prepared?.Statement))
        {
            // The two texts are masked together, because the arguments of EXECUTE may be the password that the other one mentions.
            text = StatementText.WithoutPasswords(prepared is null ? shape.Text : $"{shape.Text}\nprepared: {prepared.Text}", int.MaxValue);
            if (StatementMeasure.ShowParameters(session, shape, parameters) is { } values
                && !StatementText.MayHaveSecrets(prepared?.Text ?? ""))
            {
                text = $"{text}; parameters: {values}";
            }
        }
        else if (_isOfAdministrator)
        {
            // The constants are left out, or loading a dump would copy the database into the log.
            text = StatementText.WithoutPasswords(shape.WholeNormalizedText, int.MaxValue);
        }
        else
        {
            return;
        }

        _isStatementLogged = _isTransactionLogged = true;
        Log.Write(AuditLog.Statement, AuditLog.Started, Actor, text);
    }
}
