using System.Collections.Immutable;
using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.PgCatalog;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Times;

namespace ShardForge.Sql.Session.Clients;

/// <summary>The state of a session in the node's process that other sessions see, and the means to cancel its statement.</summary>
/// <remarks>
/// The session writes it and any thread reads it without a lock, so a report may mix an old and a new state. It holds no reference to the
/// session, so that a connection which is never disposed can still be collected.
/// </remarks>
internal sealed class InProcessActivity(int processId, DatabaseId databaseId, string database)
{
    private ImmutableSortedDictionary<string, string>? _settings;
    private Role _login = Role.Administrator;
    private string _query = "";
    private long _begun;
    private bool _isActive;
    private volatile bool _isTerminated;
    private CancellationTokenSource? _cancelled;

    public int ProcessId => processId;

    /// <summary>Whether the node's <see cref="ClusterClients"/> knows the session.</summary>
    public bool IsListed { get; set; }

    public TransactionStatus Status { get; set; }

    public DateTimeOffset TransactionAt { get; set; }

    /// <summary>The source of the token with which the current command runs.</summary>
    public CancellationTokenSource? Command { get; set; }

    /// <summary>Whether DROP DATABASE … FORCE has ended the session, which can then commit nothing.</summary>
    public bool IsTerminated => _isTerminated;

    /// <summary>The ids of the snapshots that the open transaction has exported, or null. A wire client has them here too.</summary>
    public string[]? Snapshots { get; set; }

    /// <summary>The replication slot that the session uses, or null. A wire client has it here too.</summary>
    public SlotActivity? Slot { get; set; }

    /// <summary>Whether the statement waits for admission. A wire client has it here too.</summary>
    public bool IsQueued { get; set; }

    public long LastBegun => _begun;

    public string LastQuery => _query;

    public void Begin(ClusterClients clients, string query, long begun, SessionSettings settings)
    {
        (_query, _begun, _settings, _login, _isActive) = (query, begun, settings.Values, settings.Login, true);

        // A termination between two statements of a command has found nothing to cancel.
        if (_isTerminated)
            Cancel();
        else if (!IsListed)
            clients.Add(this);
    }

    public void End() => _isActive = false;

    /// <summary>Cancels the running statement, if there is one.</summary>
    public void Cancel()
    {
        if (!_isActive || Command is not { } command)
            return;
        _cancelled = command;
        try
        {
            _ = command.CancelAsync();
        }
        catch (ObjectDisposedException)
        {
            // The command has just ended.
        }
    }

    public void Terminate()
    {
        _isTerminated = true;
        Cancel();
    }

    public bool HasCancelled(CancellationTokenSource command) => _cancelled == command;

    public ClientReport Report(TimeProvider time)
    {
        long begun = Timestamps.ToMicroseconds(time.GetUtcNow() - time.GetElapsedTime(_begun));
        return new ClientReport(processId, _login.Name, database, _settings!["application_name"])
        {
            UserOid = _login.Oid,
            DatabaseId = databaseId,
            Snapshots = Snapshots,
            Slot = Slot,
            TransactionAt = Status == TransactionStatus.Open ? Timestamps.ToMicroseconds(TransactionAt) : _isActive ? begun : null,
            QueryAt = begun,
            IsQueued = IsQueued,
            Query = StatementText.WithoutPasswords(_query, ConnectedClient.QueryLengthMax),
            State = ConnectedClient.Describe(_isActive, Status),
        };
    }
}
