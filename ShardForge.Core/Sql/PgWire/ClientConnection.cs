using System.Diagnostics.CodeAnalysis;
using System.Net;
using System.Net.Sockets;
using System.Security.Authentication;
using ShardForge.Common;
using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.PgWire.Login;
using ShardForge.Sql.PgWire.Messages;
using ShardForge.Sql.PgWire.Streaming;
using ShardForge.Sql.Rows;
using ShardForge.Sql.Session;
using ShardForge.Sql.Session.Clients;
using ShardForge.Sql.Session.Databases;
using ShardForge.Sql.Session.Slots;
using ShardForge.Sql.Syntax;

namespace ShardForge.Sql.PgWire;

/// <summary>The lifetime of one wire-protocol connection: TLS negotiation, authentication, and then the session.</summary>
[SuppressMessage("Design", "CA1001", Justification = "The sources have no timers; a signal may arrive after the connection has ended.")]
internal sealed class ClientConnection(ListenerContext context, Socket? socket)
{
    // The time limit for sending a final error to a client that may not be reading.
    private static readonly TimeSpan s_farewellLimit = TimeSpan.FromSeconds(2);

    private readonly CancellationTokenSource _closing = new();
    private readonly CancellationTokenSource _aborted = new();
    private StartupRequest? _request;
    private bool _hasSession;
    private volatile SqlException? _abortedFor;

    /// <summary>The stream of a connection without a socket, as in the simulation.</summary>
    public Stream? Stream { get; init; }

    public BusyPoll Poll { get; } = new(() => socket?.Poll(0, SelectMode.SelectRead) ?? true);

    public RunningStatement Running { get; } = new(context.TimeProvider);

    /// <summary>A token that cancels the wait for the client's next request.</summary>
    public CancellationToken Closing => _closing.Token;

    /// <summary>A token that cancels every wait of the connection.</summary>
    public CancellationToken Aborted => _aborted.Token;

    /// <summary>Where the client is, for the audit log. It is first read at the start, because a closed socket has no address.</summary>
    private string Origin => field ??= (socket?.RemoteEndPoint as IPEndPoint)?.ToString() ?? "local socket";

    public static SqlException Terminated() => new(SqlState.AdminShutdown, "terminating connection due to administrator command");

    /// <summary>Closes the connection with 57P01 after the current request has been answered.</summary>
    public void Close() => _ = _closing.CancelAsync();

    /// <summary>Cancels the running statement and closes the connection with 57P01.</summary>
    public void Abort()
    {
        Close();
        _ = _aborted.CancelAsync();
        Running.Abort();
    }

    /// <summary>Like <see cref="Abort()"/>, with a message that names the cause.</summary>
    public void Abort(string message)
    {
        _abortedFor = new SqlException(SqlState.AdminShutdown, message);
        Abort();
    }

    /// <summary>Closes the socket without sending an error.</summary>
    public void Drop()
    {
        socket?.Dispose();
        Abort();
    }

    /// <summary>Serves the connection until it ends. Never throws, whatever the client does.</summary>
    public async Task RunAsync(Action loggedIn)
    {
        // Yield, so that the accept loop can continue.
        await Task.CompletedTask.ConfigureAwait(ConfigureAwaitOptions.ForceYielding);
        try
        {
            _ = Origin;
            using ClientChannel channel = socket is null ? new(Stream!) : new(socket);
            try
            {
                if (await LogInAsync(channel).ConfigureAwait(false) is not (StartupRequest request, DatabaseLogin login))
                    return;
                loggedIn();
                await ServeAsync(channel, request, login).ConfigureAwait(false);
            }
            catch (Exception error) when (error is SqlException or ShardForgeException)
            {
                SqlException fatal = ErrorTranslation.Translate(error)!;
                if (!_hasSession && error is SqlException { SqlState: not SqlState.CannotConnectNow })
                    AuditRefusal(fatal);
                await SendFatalErrorAsync(channel, fatal).ConfigureAwait(false);
            }
            catch (OperationCanceledException) when (Closing.IsCancellationRequested)
            {
                await SendFatalErrorAsync(channel, _abortedFor ?? Terminated()).ConfigureAwait(false);
            }
        }
        catch (Exception error) when (error is IOException or SocketException or ObjectDisposedException or AuthenticationException
            or OperationCanceledException)
        {
            // The client disconnected, failed the TLS handshake, or did not log in within the time limit.
        }
        catch (Exception error)
        {
            context.ReportFault(error);
        }
        finally
        {
            socket?.Dispose();
        }
    }

    /// <returns>The startup message and the authenticated role, or null if the client disconnected or sent a CancelRequest.</returns>
    private async Task<(StartupRequest, DatabaseLogin)?> LogInAsync(ClientChannel channel)
    {
        using CancellationTokenSource clock = new(context.Options.LoginTimeout, context.TimeProvider);
        using CancellationTokenSource either = CancellationTokenSource.CreateLinkedTokenSource(clock.Token, Closing);
        if (await ClientHandshake.RunAsync(channel, context.Certificates, context.Cancels, either.Token).ConfigureAwait(false)
            is not { } request)
            return null;
        _request = request;
        if ((context.Options.RequireTls ?? !channel.IsLocal) && channel is { Certificate: null, IsUnixSocket: false })
        {
            throw new SqlException(SqlState.InvalidAuthorization, "this server accepts only connections with TLS")
            {
                Hint = "Connect with sslmode=require or stronger. A server with Postgres:RequireTls set to false also accepts plain text.",
            };
        }

        // Logins take turns with long statements, so that a flood of them leaves the open sessions their threads.
        await ThreadPoolYield.AsLongWork(LongWork.Logins);
        if (LongWork.OfProcess.HasBacklog && !channel.Reader.HasMore && channel.HasEnded())
            return null;
        if (!await context.IsReadyAsync(either.Token).ConfigureAwait(false))
            throw new SqlException(SqlState.CannotConnectNow, "the database system is starting up");
        if (context.Admit is { } admit)
            await admit(request, context.Engine, either.Token).ConfigureAwait(false);
        return (request, await context.Login.AuthenticateAsync(request, channel, either.Token).ConfigureAwait(false));
    }

    private async Task ServeAsync(ClientChannel channel, StartupRequest request, DatabaseLogin login)
    {
        if (LongWork.CurrentOwner is null)
            await ThreadPoolYield.AsLongWork(LongWork.Logins);
        Role role = login.Role;
        if (request.IsForReplication)
            SessionSlots.RequireAttribute(role, "start WAL sender");
        ClusterClients clients = context.Engine.Clients;
        using SqlSession session = new(login.Engine) { ProcessId = clients.TakeProcessId() };
        session.Client = new ConnectedClient(session, socket?.RemoteEndPoint as IPEndPoint, Signal)
        {
            ServerAddress = socket?.LocalEndPoint as IPEndPoint,
            Traps = Running,
        };
        session.Settings.LogIn(role, context.Options.ConnectionsMax);
        StoredSettings.Apply(session, login.Catalog);
        foreach ((string name, string value) in request.Settings)
            await SettingAccess.SetAsync(session, name, [value], isLocal: false, Closing).ConfigureAwait(false);
        session.Settings.UseAsDefaults();
        if (!context.TryEnter(role.IsSuperuser))
            throw new SqlException(SqlState.TooManyConnections, "sorry, too many clients already");
        clients.Add(session.Client);
        try
        {
            // A client registers before it counts the others, so two concurrent logins cannot both take the role's last connection.
            if (role is { IsSuperuser: false, ConnectionLimit: >= 0 }
                && (await clients.RunAsync(new ClientRequest(User: role.Name, UserOid: role.Oid), Closing).ConfigureAwait(false)).Count
                    > role.ConnectionLimit)
                throw new SqlException(SqlState.TooManyConnections, $"too many connections for role \"{role.Name}\"");
            if (!role.IsSuperuser && login.Database.ConnectionLimit is >= 0 and int limit
                && (await clients.RunAsync(new ClientRequest(), Closing).ConfigureAwait(false))
                    .Count(client => client.DatabaseId == login.Database.Id) > limit)
            {
                throw new SqlException(SqlState.TooManyConnections, $"too many connections for database \"{session.DatabaseName}\"");
            }

            _hasSession = true;
            session.Audit.Connect(Origin);
            ReplicationCommands? replication = request.IsForReplication ? new(this, channel, session) : null;
            await new ClientSession(this, channel, session, context, request) { Replication = replication }.RunAsync()
                .ConfigureAwait(false);
        }
        finally
        {
            clients.Remove(session.Client);
            context.Leave(role.IsSuperuser);
        }
    }

    // What is no startup message, such as the request of a port scanner, names nobody and is no login.
    private void AuditRefusal(SqlException error)
    {
        if (_request is null)
            return;
        AuditActor actor = new(Origin) { Login = _request.User, Database = _request.Database };
        context.Engine.Client.Context.Audit.Refuse(AuditLog.Login, error.SqlState, actor, () => error.SqlState switch
        {
            SqlState.InvalidPassword => $"{error.Message}: {error.InnerException?.Message}",

            // These messages may quote the value of a setting, or a part of the exchange of passwords.
            ['2', '2', ..] or SqlState.FeatureNotSupported or SqlState.ProtocolViolation => "invalid startup parameter or message",
            _ => error.Message,
        });
    }

    private void Signal(ClientSignal signal)
    {
        if (signal == ClientSignal.Terminate)
            Abort();
        else
            Running.Cancel();
    }

    private async Task SendFatalErrorAsync(ClientChannel channel, SqlException error)
    {
        using CancellationTokenSource limit = new(s_farewellLimit, context.TimeProvider);
        context.Engine.Client.Context.Instruments.SqlFailed(error.SqlState);
        channel.Writer.WriteError(error, isFatal: true);
        await channel.Writer.FlushAsync(limit.Token).ConfigureAwait(false);
    }
}
