using System.IO.Pipes;
using Microsoft.Extensions.Logging;
using ShardForge.Common;
using ShardForge.Consensus.NodeLog;

namespace ShardForge.Admin;

/// <summary>
/// The named pipe (a Unix socket outside Windows) through which programs of the same user reach the node. The operating system
/// authenticates them.
/// </summary>
/// <remarks>Failures are only logged: a node without the pipe still serves data.</remarks>
internal sealed partial class LocalPipe : IAsyncDisposable
{
    private const PipeOptions Options = PipeOptions.Asynchronous | PipeOptions.CurrentUserOnly;

    private static readonly TimeSpan s_retryDelay = TimeSpan.FromMilliseconds(100);

    private readonly Func<PipeStream, Task> _serve;
    private readonly string _address, _nodeId;
    private readonly ILogger _logger;
    private readonly CancellationTokenSource _stopping = new();
    private readonly Task _accepting;

    private LocalPipe(Func<PipeStream, Task> serve, string address, NamedPipeServerStream first, string nodeId, ILogger logger)
    {
        _serve = serve;
        _address = address;
        _nodeId = nodeId;
        _logger = logger;
        using AsyncFlowControl? flow = ExecutionContext.IsFlowSuppressed() ? null : ExecutionContext.SuppressFlow();
        _accepting = AcceptAsync(first);
    }

    /// <summary>Starts listening, or logs the reason and returns null if the pipe cannot be opened.</summary>
    public static LocalPipe? TryOpen(Func<PipeStream, Task> serve, Func<IReadOnlyList<string>> findAddresses, string nodeId, ILogger logger)
    {
        List<string> failures = [];
        try
        {
            foreach (string address in findAddresses())
            {
                try
                {
                    return new LocalPipe(serve, address, Listen(address), nodeId, logger);
                }
                catch (Exception error) when (error is not OutOfMemoryException)
                {
                    failures.Add($"{address}: {error.Message}");
                }
            }
        }
        catch (Exception error) when (error is not OutOfMemoryException)
        {
            failures.Add(error.Message);
        }

        LogNotOpened(logger, nodeId, failures.Count == 0 ? "every path for its socket is too long" : string.Join(' ', failures));
        return null;
    }

    /// <summary>
    /// Returns a handler that serves only while a directory is still the one that the node has opened. A pipe is named after the path, and
    /// whoever comes after the directory was deleted or exchanged means another deployment.
    /// </summary>
    public static Func<PipeStream, Task> WhileInPlace(IFileSystem files, string directory, Guid instance, Func<PipeStream, Task> serve) =>
        pipe =>
        {
            try
            {
                return NodeIdentity.Read(files, directory)?.InstanceId == instance ? serve(pipe) : Task.CompletedTask;
            }
            catch (Exception error) when (error is IOException or UnauthorizedAccessException or ShardForgeException)
            {
                // A node with a failing disk still has to be administered.
                return serve(pipe);
            }
        };

    /// <summary>Connects to a pipe, or returns null if no process of this user listens there.</summary>
    public static async Task<PipeStream?> TryConnectAsync(string address, TimeSpan limit, CancellationToken cancellationToken)
    {
        // Without this check, connecting to a missing socket would wait for the whole timeout.
        if (!OperatingSystem.IsWindows() && !File.Exists(address))
            return null;
        NamedPipeClientStream pipe = new(".", address, PipeDirection.InOut, Options);
        try
        {
            await pipe.ConnectAsync(limit, cancellationToken).ConfigureAwait(false);
            return pipe;
        }
        catch (Exception error)
        {
            await pipe.DisposeAsync().ConfigureAwait(false);
            // The socket may be left over from a killed node, or belong to another user.
            if (error is TimeoutException or IOException or UnauthorizedAccessException)
                return null;
            throw;
        }
    }

    public async ValueTask DisposeAsync()
    {
        await _stopping.CancelAsync().ConfigureAwait(false);
        await _accepting.ConfigureAwait(false);
    }

    private static NamedPipeServerStream Listen(string address)
    {
        NamedPipeServerStream pipe = new(
            address, PipeDirection.InOut, NamedPipeServerStream.MaxAllowedServerInstances, PipeTransmissionMode.Byte, Options);
        try
        {
            // The socket is created with the process's umask. The peer's user is checked too, but only after it has connected.
            if (!OperatingSystem.IsWindows())
                File.SetUnixFileMode(address, UnixFileMode.UserRead | UnixFileMode.UserWrite);
            return pipe;
        }
        catch
        {
            pipe.Dispose();
            throw;
        }
    }

    private async Task AcceptAsync(NamedPipeServerStream waiting)
    {
        while (true)
        {
            NamedPipeServerStream? accepted = null;
            try
            {
                await waiting.WaitForConnectionAsync(_stopping.Token).ConfigureAwait(false);
                accepted = waiting;
            }
            catch (OperationCanceledException)
            {
                await waiting.DisposeAsync().ConfigureAwait(false);
                return;
            }
            catch (Exception error)
            {
                // The client was another user, or disconnected immediately.
                LogRefused(_logger, _nodeId, error.Message);
            }

            // Open the next instance before closing this one, because closing the last instance removes the socket.
            NamedPipeServerStream? next = await ListenAgainAsync().ConfigureAwait(false);
            if (accepted is null)
                await waiting.DisposeAsync().ConfigureAwait(false);
            else
                _ = ServeAsync(accepted);       // never fails, and the server waits for its end
            if (next is null)
                return;
            waiting = next;
        }
    }

    private async Task<NamedPipeServerStream?> ListenAgainAsync()
    {
        while (!_stopping.IsCancellationRequested)
        {
            try
            {
                return Listen(_address);
            }
            catch (Exception error)
            {
                // The process is probably out of file descriptors; retry, since some may be released.
                LogRefused(_logger, _nodeId, error.Message);
                await Task.Delay(s_retryDelay, _stopping.Token).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            }
        }

        return null;
    }

    private async Task ServeAsync(NamedPipeServerStream pipe)
    {
        await using (pipe.ConfigureAwait(false))
            await _serve(pipe).ConfigureAwait(false);
    }

    [LoggerMessage(EventId = 1102, Level = LogLevel.Warning,
        Message = "Node {Node}: programs on this machine cannot administer it by its data directory: {Reason}")]
    private static partial void LogNotOpened(ILogger logger, string node, string reason);

    [LoggerMessage(EventId = 1103, Level = LogLevel.Debug, Message = "Node {Node}: a program on this machine was rejected: {Reason}")]
    private static partial void LogRefused(ILogger logger, string node, string reason);
}
