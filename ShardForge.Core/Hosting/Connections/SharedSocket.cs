using System.ComponentModel;
using System.Diagnostics;
using System.Net.Sockets;
using System.Security.Cryptography;
using ShardForge.Common;
using ShardForge.Sql.PgWire;
using ShardForge.Sql.Syntax;

namespace ShardForge.Hosting.Connections;

/// <summary>What a <see cref="SharedSocket"/> needs of its process. No member may block.</summary>
internal interface ISharedSocketOwner
{
    /// <summary>The cluster of the process's node, or null until that is open and has one.</summary>
    Guid? ClusterId { get; }

    void Serve(Socket client);

    void ReportFault(Exception error);
}

/// <summary>
/// A Unix socket that all copies of an application on one machine listen on, and through which each reaches its own node.
/// </summary>
/// <remarks>
/// <code>
/// .s.PGSQL.5432       the listening socket, of which every copy has a descriptor
/// 5432-3f9c20d4       one copy's inbox: a message with a socket is a client to serve, and one without asks for the listening socket
/// 5432-3f9c20d4.id    that copy's cluster
/// 5432.lock           held while a copy joins or leaves
/// </code>
/// Any copy may accept a connection. It asks the kernel which process has connected, and passes the connection to that process's inbox. So
/// a session depends on no other copy, and the address stays in service when any of them is killed. A client that is no copy, such as psql,
/// is served by any of them, provided that they belong to one cluster.
/// <para>The socket has its own thread, because other processes' connections must not wait for this one's thread pool.</para>
/// </remarks>
internal sealed class SharedSocket : IDisposable
{
    private const int Backlog = 4_096, JoinAttemptsMax = 3, NameDigits = 8;

    // How long a paused copy can hold up another one, and how often the files are checked.
    private static readonly TimeSpan s_patience = TimeSpan.FromSeconds(1), s_lockPatience = TimeSpan.FromSeconds(5);

    private readonly string _directory, _path, _inboxPath, _lockPath, _inboxPattern;
    private readonly ISharedSocketOwner _owner;
    private readonly Thread _thread;
    private readonly Socket? _mark;
    private Socket _listener = null!, _inbox = null!;
    private DateTime _boundAt;
    private volatile bool _isStopped;

    /// <exception cref="IOException">The directory cannot be used, or belongs to another user.</exception>
    public SharedSocket(string directory, int port, ISharedSocketOwner owner)
    {
        (_directory, _owner, _path) = (directory, owner, PrivateSocketDirectory.PathOf(directory, port));
        _inboxPath = Path.Combine(directory, $"{port}-{RandomNumberGenerator.GetHexString(NameDigits, lowercase: true)}");
        (_lockPath, _inboxPattern) = (Path.Combine(directory, $"{port}.lock"), $"{port}-*");
        for (int attempt = 1; ; attempt++)
        {
            try
            {
                Join();
                break;
            }
            catch (Exception error) when (error is IOException or SocketException && attempt < JoinAttemptsMax)
            {
                // The last copy may just have removed the directory.
            }
        }

        _mark = ProcessMark.TrySet(_path);
        _thread = LastResort.NewThread("ShardForge socket", Run);
        _thread.UnsafeStart();
    }

    public string Inbox => _inboxPath;

    // A cleaner of the temporary directory may delete the files, and a copy that gets no answer binds a new socket.
    private bool IsCurrent => File.GetLastWriteTimeUtc(_path) == _boundAt && File.Exists(_inboxPath);

    private IEnumerable<string> OtherInboxes =>
        Directory.GetFiles(_directory, _inboxPattern).Where(path => path != _inboxPath && !Path.HasExtension(path));

    public void Dispose()
    {
        _isStopped = true;
        Connect(_inboxPath)?.Dispose();
        _thread.Join();
        try
        {
            using FileStream? locked = Lock();
            File.Delete(_inboxPath);
            File.Delete(IdPathOf(_inboxPath));
            if (!OtherInboxes.Any(IsAlive))
            {
                File.Delete(_path);
                locked?.Dispose();
                File.Delete(_lockPath);
                PrivateSocketDirectory.TryDelete(_directory, recursive: false);
            }
        }
        catch (Exception error) when (error is IOException or UnauthorizedAccessException)
        {
            // The directory is gone already.
        }
        finally
        {
            Close(_inbox);
            Close(_listener);
            _mark?.Dispose();
        }
    }

    /// <summary>Gives a client to the process of an inbox, and closes it here if that succeeds.</summary>
    public static bool TryPassTo(string inbox, Socket client)
    {
        using Socket? channel = Connect(inbox);
        if (channel is null || !TryPass(channel, client))
            return false;
        client.Dispose();
        return true;
    }

    private static string IdPathOf(string inbox) => inbox + ".id";

    private static Socket Create() => new(AddressFamily.Unix, SocketType.Stream, ProtocolType.Unspecified);

    // Socket.Dispose would delete the file, which other copies still use.
    [System.Diagnostics.CodeAnalysis.SuppressMessage("Usage", "CA1816", Justification = "The handle is all that the socket holds.")]
    private static void Close(Socket? socket)
    {
        if (socket is null)
            return;
        socket.SafeHandle.Dispose();
        GC.SuppressFinalize(socket);
    }

    private static Socket Listen(string path)
    {
        File.Delete(path);
        Socket socket = Create();
        try
        {
            socket.Bind(new UnixDomainSocketEndPoint(path));
            socket.Listen(Backlog);
            return socket;
        }
        catch
        {
            socket.Dispose();
            throw;
        }
    }

    private static Socket? Accept(Socket listener)
    {
        try
        {
            return listener.Accept();
        }
        catch (SocketException error) when (error.SocketErrorCode
            is SocketError.WouldBlock or SocketError.ConnectionAborted or SocketError.ConnectionReset)
        {
            // Another copy was faster, or the client has gone.
            return null;
        }
    }

    /// <summary>Connects to an inbox without waiting for its process, and deletes the files of one that was killed.</summary>
    private static Socket? Connect(string inbox)
    {
        Socket channel = Create();
        try
        {
            channel.Blocking = OperatingSystem.IsWindows();
            channel.Connect(new UnixDomainSocketEndPoint(inbox));
            return channel;
        }
        catch (SocketException error)
        {
            channel.Dispose();
            if (error.SocketErrorCode == SocketError.ConnectionRefused)
            {
                File.Delete(IdPathOf(inbox));
                File.Delete(inbox);
            }

            return null;
        }
    }

    private static bool IsAlive(string inbox)
    {
        using Socket? channel = Connect(inbox);
        return channel is not null;
    }

    private static string? ClusterOf(string inbox)
    {
        try
        {
            return File.ReadAllText(IdPathOf(inbox)) is { Length: > 0 } id ? id : null;
        }
        catch (IOException)
        {
            return null;
        }
    }

    /// <returns>Null if the holder of the lock is paused.</returns>
    private FileStream? Lock()
    {
        for (long begun = Stopwatch.GetTimestamp(); Stopwatch.GetElapsedTime(begun) < s_lockPatience; Thread.Sleep(5))
        {
            try
            {
                return new FileStream(_lockPath, FileMode.OpenOrCreate, FileAccess.ReadWrite, FileShare.None);
            }
            catch (IOException) when (File.Exists(_lockPath))
            {
                // Another copy is joining or leaving.
            }
        }

        return null;
    }

    private void Join()
    {
        PrivateSocketDirectory.Claim(_directory);
        using FileStream? locked = Lock();

        // The directory cannot be removed any more, so nobody can have put another one in its place since.
        PrivateSocketDirectory.Claim(_directory);
        Socket listener = OtherInboxes.Select(AskForListener).FirstOrDefault(static found => found is not null) ?? Listen(_path);

        // macOS does not tell .NET that a socket from another process listens, and Accept would refuse it.
        if (!OperatingSystem.IsLinux())
            listener.Listen(Backlog);
        Close(_listener);
        (_listener, _boundAt, listener.Blocking) = (listener, File.GetLastWriteTimeUtc(_path), false);
        if (File.Exists(_inboxPath))
            return;
        Socket inbox = Listen(_inboxPath);
        Close(_inbox);
        (_inbox, inbox.Blocking) = (inbox, false);
    }

    private static Socket? AskForListener(string inbox)
    {
        using Socket? channel = Connect(inbox);
        return channel?.Send([0], SocketFlags.None, out _) == 1 && SocketPassing.TryReceive(channel, s_patience, out Socket? listener)
            ? listener : null;
    }

    private void Run()
    {
        while (!_isStopped)
        {
            try
            {
                List<Socket> ready = [_listener, _inbox];
                Socket.Select(ready, checkWrite: null, checkError: null, s_patience);
                if (ready.Contains(_inbox))
                    Answer();
                if (!_isStopped && ready.Contains(_listener) && Accept(_listener) is { } client)
                    Route(client);
                if (!_isStopped && !IsCurrent)
                    Join();
                if (_owner.ClusterId is { } cluster && !File.Exists(IdPathOf(_inboxPath)))
                    File.WriteAllText(IdPathOf(_inboxPath), $"{cluster}");
            }
            catch (Exception error)
            {
                _owner.ReportFault(error);
                Thread.Sleep(s_patience);
            }
        }
    }

    private void Answer()
    {
        using Socket? channel = Accept(_inbox);
        if (channel is null || !SocketPassing.TryReceive(channel, s_patience, out Socket? client))
            return;
        if (client is not null)
            Serve(client);
        else if (IsCurrent)
            TryPass(channel, _listener);
    }

    private void Route(Socket client)
    {
        int process = SocketPassing.PeerOf(client);
        if (process == Environment.ProcessId)
        {
            Serve(client);
            return;
        }

        List<(string Inbox, string? Cluster)> others = [];
        foreach (string inbox in OtherInboxes)
        {
            using Socket? channel = Connect(inbox);
            if (channel is null)
                continue;
            if (process != 0 && SocketPassing.PeerOf(channel) == process)
            {
                // If that fails, the client's process has ended.
                TryPass(channel, client);
                client.Dispose();
                return;
            }

            others.Add((inbox, ClusterOf(inbox)));
        }

        // A copy whose inbox was deleted may be of another deployment, so it has to come again when it has a new one.
        if (process != 0 && ProcessMark.IsSet(_path, process))
            _ = LoginRefusal.SendAsync(client, new SqlException(SqlState.CannotConnectNow, "the database system is starting up"));
        else
            RouteOutsider(client, others, mayBeCopy: process == 0);
    }

    private void RouteOutsider(Socket client, List<(string Inbox, string? Cluster)> others, bool mayBeCopy)
    {
        string? own = _owner.ClusterId?.ToString();
        string?[] clusters = [.. others.Select(static other => other.Cluster).Append(own).Distinct(StringComparer.Ordinal)];
        if (clusters.Count(static each => each is not null) > 1)
        {
            _ = LoginRefusal.SendAsync(client, new SqlException(SqlState.CannotConnectNow,
                $"processes of several ShardForge clusters listen in {_directory}, and this client is none of them")
            {
                Hint = "Give each deployment its own ShardForge:SocketDirectory.",
            });
        }
        else if (mayBeCopy && others.Count > 0 && clusters.Contains(value: null, StringComparer.Ordinal))
        {
            _ = LoginRefusal.SendAsync(client, new SqlException(SqlState.CannotConnectNow, "the database system is starting up"));
        }
        else
        {
            // This process may be a tool that has built the host beside the service, and could not open a node.
            if (own is not null || others.Find(static other => other.Cluster is not null).Inbox is not { } inbox
                || !TryPassTo(inbox, client))
            {
                Serve(client);
            }
        }
    }

    private static bool TryPass(Socket channel, Socket passed)
    {
        try
        {
            SocketPassing.Send(channel, passed, s_patience);
            return true;
        }
        catch (Win32Exception)
        {
            return false;
        }
    }

    private void Serve(Socket client)
    {
        client.Blocking = true;
        _owner.Serve(client);
    }
}
