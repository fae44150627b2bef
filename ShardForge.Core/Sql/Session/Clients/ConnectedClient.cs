using System.Net;
using System.Security.Cryptography;
using ShardForge.Common;
using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.PgCatalog;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types.Times;

namespace ShardForge.Sql.Session.Clients;

/// <summary>The state of a wire-protocol session that other sessions see in <c>pg_stat_activity</c>.</summary>
/// <remarks>The session writes it and any thread reads it without a lock, so a report may mix an old and a new state.</remarks>
internal sealed class ConnectedClient(SqlSession session, IPEndPoint? address, Action<ClientSignal> signal)
{
    public const int QueryLengthMax = 1_023;

    private readonly SessionTransaction _transaction = session.Transaction;
    private readonly InProcessActivity _activity = session.Activity;
    private readonly long _connectedAt = Now(session);
    private string _query = "";
    private bool _isActive;
    private long _queryAt;
    private long _stateAt = Now(session);

    public SqlSession Session => session;

    public int ProcessId => session.ProcessId;

    public IPEndPoint? ServerAddress { get; init; }

    public (IPEndPoint? Client, IPEndPoint? Server) Addresses => (address, ServerAddress);

    /// <summary>The secret with which the client cancels a statement, through another connection.</summary>
    public int CancelKey { get; } = BitConverter.ToInt32(RandomNumberGenerator.GetBytes(sizeof(int)));

    public Action<ClientSignal> Signal { get; } = signal;

    public required ICancelTraps Traps { get; init; }

    /// <summary>The whole text of the running query, which only the session itself may read. Null while it is idle.</summary>
    public string? RunningQuery { get; private set; }

    public void BeginQuery(string text)
    {
        RunningQuery = text;

        // The word "password" may be in the part that is cut off, so a long text is redacted first.
        _query = text.Length <= QueryLengthMax ? text
            : StatementText.MayHaveSecrets(text) ? StatementText.WithoutPasswords(text, QueryLengthMax)
            : ShortText.Cut(text, QueryLengthMax);
        _stateAt = _queryAt = Now(session);
        _isActive = true;
    }

    public void BecomeIdle() => (_isActive, _stateAt, RunningQuery) = (false, Now(session), null);

    public bool Matches(ClientRequest request) => (request.ProcessId ?? ProcessId) == ProcessId
        && (request.CancelKey ?? CancelKey) == CancelKey
        && (request.UserOid is { } oid ? oid == Login.Oid : request.User is null || request.User == Login.Name);

    private Role Login => session.Settings.Login;

    public ClientReport Report()
    {
        TransactionStatus status = _transaction.Status;
        return new ClientReport(ProcessId, Login.Name, session.DatabaseName, session.Settings.Get("application_name"))
        {
            UserOid = Login.Oid,
            DatabaseId = session.Engine.Database,
            Snapshots = _activity.Snapshots,
            Slot = _activity.Slot,
            Address = address?.Address.ToString(),
            Port = address?.Port ?? -1,
            ConnectedAt = _connectedAt,
            TransactionAt = status == TransactionStatus.Open ? Timestamps.ToMicroseconds(_transaction.BegunAt)
                : _isActive ? _queryAt : null,
            QueryAt = _queryAt == 0 ? null : _queryAt,
            StateAt = _stateAt,
            IsQueued = _activity.IsQueued,
            Query = StatementText.WithoutPasswords(_query, QueryLengthMax),
            State = Describe(_isActive, status),
        };
    }

    public static string Describe(bool isActive, TransactionStatus status) => isActive ? "active" : status switch
    {
        TransactionStatus.Open => "idle in transaction",
        TransactionStatus.Failed => "idle in transaction (aborted)",
        _ => "idle",
    };

    private static long Now(SqlSession session) => Timestamps.ToMicroseconds(session.Engine.Client.Context.TimeProvider.GetUtcNow());
}
