using System.Collections.Concurrent;
using System.Net;
using System.Net.Sockets;
using ShardForge.Common;

namespace ShardForge.Sql.PgWire;

/// <summary>Accepts PostgreSQL wire-protocol connections over TCP and a Unix socket.</summary>
/// <remarks><code>
/// PostgresListener ─► ClientConnection ─► ClientHandshake ─► ClientLogin ─► ClientSession ─► SimpleQuery, ExtendedQuery ─► SqlSession
/// </code>
/// The sockets are bound immediately. Clients that connect before the cluster is ready get 57P03.
/// </remarks>
internal sealed class PostgresListener : IAsyncDisposable
{
    private const int Backlog = 4_096;

    // The limit on unauthenticated connections. Above it the oldest is closed, so that they cannot lock out other clients.
    private const int WaitingMax = 1_000;

    private readonly ListenerContext _context;
    private readonly List<Socket> _sockets = [];
    private readonly List<Task> _accepting = [];
    private readonly ConcurrentDictionary<ClientConnection, Task> _clients = new();
    private readonly LinkedList<ClientConnection> _waiting = new();
    private readonly Lock _gate = new();
    private string? _unixPath;
    private Task? _stop;

    /// <summary>Creates a listener without sockets, which gets its connections through <see cref="Serve"/>.</summary>
    public PostgresListener(ListenerContext context) => _context = context;

    /// <summary>The bound address, with the actual port if port 0 was configured.</summary>
    public EndPoint EndPoint { get; private set; } = null!;

    /// <summary>Listens on the configured addresses, or only on the Unix socket at <paramref name="privatePath"/>.</summary>
    /// <exception cref="ConfigurationException">An address cannot be bound.</exception>
    public static PostgresListener Start(ListenerContext context, string? privatePath = null)
    {
        PostgresListener listener = new(context);
        try
        {
            if (privatePath is null)
                listener.Bind();
            else
                listener.BindUnix(privatePath);
        }
        catch
        {
            listener.CloseSockets();
            throw;
        }

        foreach (Socket socket in listener._sockets)
            listener._accepting.Add(Acceptor.Start(socket, listener.ServeSocket));
        return listener;
    }

    private void Bind()
    {
        IPEndPoint address = _context.Options.EndPoint;
        Socket socket = new(address.AddressFamily, SocketType.Stream, ProtocolType.Tcp);
        _sockets.Add(socket);
        if (address.Address.Equals(IPAddress.IPv6Any) && Socket.OSSupportsIPv4)
            socket.DualMode = true;
        Bind(socket, address, nameof(PostgresListenerOptions.EndPoint));
        EndPoint = socket.LocalEndPoint!;

        string? path = _context.Options.FindUnixPath(((IPEndPoint)EndPoint).Port);
        if (path is not null)
            BindUnix(path);
    }

    /// <summary>Whether a socket file was left by a server that was killed. One on another IP address may have the same port.</summary>
    private static bool IsAbandoned(string path)
    {
        if (new FileInfo(path) is not { Exists: true, Length: 0 })
            return false;
        using Socket client = new(AddressFamily.Unix, SocketType.Stream, ProtocolType.Unspecified) { Blocking = false };
        try
        {
            client.Connect(new UnixDomainSocketEndPoint(path));
            return false;
        }
        catch (SocketException error)
        {
            // Windows reports the outcome later, and a refusal then shows as an error of the socket.
            return error.SocketErrorCode == SocketError.ConnectionRefused || (OperatingSystem.IsWindows()
                && (error.SocketErrorCode != SocketError.WouldBlock || client.Poll(TimeSpan.FromSeconds(3), SelectMode.SelectError)));
        }
    }

    private void BindUnix(string path)
    {
        if (IsAbandoned(path))
            File.Delete(path);
        Socket local = new(AddressFamily.Unix, SocketType.Stream, ProtocolType.Unspecified);
        _sockets.Add(local);
        Bind(local, new UnixDomainSocketEndPoint(path), nameof(PostgresListenerOptions.UnixSocketDirectory));
        _unixPath = path;
    }

    private static void Bind(Socket socket, EndPoint address, string setting)
    {
        try
        {
            socket.Bind(address);
            socket.Listen(Backlog);
        }
        catch (SocketException error)
        {
            string name = $"{PostgresListenerOptions.Section}.{setting}";
            string reason = error.SocketErrorCode == SocketError.AddressAlreadyInUse ? "is in use" : "cannot be bound";
            throw new ConfigurationException(
                name, $"{name} {address} {reason} ({error.SocketErrorCode}: {error.Message}). Nothing was started.", error);
        }
    }

    public void ServeSocket(Socket client) => Serve(new ClientConnection(_context.Current, client));

    public void Serve(ClientConnection client)
    {
        LinkedListNode<ClientConnection> waiting = new(client);
        ClientConnection? oldest = null;
        lock (_gate)
        {
            _waiting.AddLast(waiting);
            if (_waiting.Count > Math.Max(WaitingMax, _context.Options.ConnectionsMax))
            {
                oldest = _waiting.First!.Value;
                _waiting.RemoveFirst();
            }
        }

        oldest?.Abort();
        Task running = _clients[client] = client.RunAsync(loggedIn: () => EndWaiting(waiting));
        _ = running.ContinueWith(
            done =>
            {
                EndWaiting(waiting);
                _clients.TryRemove(client, out _);
            },
            CancellationToken.None, TaskContinuationOptions.ExecuteSynchronously, TaskScheduler.Default);
    }

    private void EndWaiting(LinkedListNode<ClientConnection> waiting)
    {
        lock (_gate)
            waiting.List?.Remove(waiting);
    }

    /// <summary>Stops the listener. With <paramref name="isKill"/>, connections are dropped without a message, as in a crash.</summary>
    public Task StopAsync(bool isKill)
    {
        foreach (ClientConnection client in isKill ? _clients.Keys : [])
            client.Drop();
        return DisposeAsync().AsTask();
    }

    private void CloseSockets()
    {
        foreach (Socket socket in _sockets)
            socket.Dispose();
        if (File.Exists(_unixPath))
            File.Delete(_unixPath);
    }

    /// <summary>
    /// Stops the listener. Running statements get a grace period, and then clients get 57P01 and open transactions are rolled back.
    /// </summary>
    public ValueTask DisposeAsync()
    {
        lock (_gate)
            return new ValueTask(_stop ??= StopAsync());
    }

    private async Task StopAsync()
    {
        CloseSockets();
        await Task.WhenAll(_accepting).ConfigureAwait(false);
        Task ended = Task.WhenAll(_clients.Values);
        foreach (ClientConnection client in _clients.Keys)
            client.Close();

        // This uses the real clock, so that the stop ends even if a test's clock is frozen.
        await ended.WaitAsync(_context.Options.StopTimeout, TimeProvider.System, CancellationToken.None)
            .ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        foreach (ClientConnection client in _clients.Keys)
            client.Abort();
        await ended.ConfigureAwait(false);
    }
}
