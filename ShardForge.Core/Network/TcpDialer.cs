using System.Diagnostics.CodeAnalysis;
using System.Net;
using System.Net.Sockets;

namespace ShardForge.Network;

/// <summary>Opens a TCP connection to whichever address of a host name answers first (Happy Eyeballs, RFC 8305).</summary>
/// <remarks>
/// Trying the addresses in sequence would not do: <c>localhost</c> is <c>::1</c> first, and Windows takes two seconds to refuse a
/// connection, which is the whole time that a node has to connect.
/// </remarks>
internal static class TcpDialer
{
    /// <summary>How long an attempt runs alone before the next one starts.</summary>
    private static readonly TimeSpan s_attemptDelay = TimeSpan.FromMilliseconds(100);

    /// <param name="endPoint">The address or name.</param>
    /// <param name="isForLoop">Whether the <see cref="Common.EventLoop"/> will wait for the socket, so that the runtime must not.</param>
    /// <param name="cancellationToken">Ends the attempts.</param>
    /// <exception cref="SocketException">The name is unknown, or no address accepts the connection.</exception>
    public static async Task<Socket> ConnectAsync(EndPoint endPoint, bool isForLoop, CancellationToken cancellationToken)
    {
        if (endPoint is not DnsEndPoint name)
            return await ConnectOneAsync(endPoint, isForLoop, cancellationToken).ConfigureAwait(false);
        IPAddress[] found = await Dns.GetHostAddressesAsync(name.Host, name.AddressFamily, cancellationToken).ConfigureAwait(false);
        return await ConnectAsync(found, name.Port, isForLoop, cancellationToken).ConfigureAwait(false);
    }

    /// <summary>The same for the addresses of a name.</summary>
    public static async Task<Socket> ConnectAsync(
        IEnumerable<IPAddress> addresses, int port, bool isForLoop, CancellationToken cancellationToken)
    {
        // The address families take turns, because one of them is often unreachable as a whole.
        Queue<IPAddress> left = new(addresses.Distinct().GroupBy(static address => address.AddressFamily)
            .SelectMany(static family => family.Index()).OrderBy(static each => each.Index).Select(static each => each.Item));
        using CancellationTokenSource race = CancellationTokenSource.CreateLinkedTokenSource(cancellationToken);
        List<Task<Socket>> running = [];
        try
        {
            while (left.Count + running.Count > 0)
            {
                if (left.TryDequeue(out IPAddress? address))
                    running.Add(ConnectOneAsync(new IPEndPoint(address, port), isForLoop, race.Token));
                Task pause = Task.Delay(left.Count > 0 ? s_attemptDelay : Timeout.InfiniteTimeSpan, race.Token);
                Task first = await Task.WhenAny([.. running, pause]).ConfigureAwait(false);
                cancellationToken.ThrowIfCancellationRequested();
                if (first is not Task<Socket> attempt || !running.Remove(attempt))
                    continue;
                if (attempt.Exception is null || left.Count + running.Count == 0)
                    return await attempt.ConfigureAwait(false);
            }

            throw new SocketException((int)SocketError.HostNotFound);
        }
        finally
        {
            await race.CancelAsync().ConfigureAwait(false);
            foreach (Task<Socket> other in running)
            {
                await ((Task)other).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
                if (other.IsCompletedSuccessfully)
                    (await other.ConfigureAwait(false)).Close(0);
            }
        }
    }

    private static async Task<Socket> ConnectOneAsync(EndPoint address, bool isForLoop, CancellationToken cancellationToken)
    {
        Socket socket = new(address.AddressFamily, SocketType.Stream, ProtocolType.Tcp);
        try
        {
            if (isForLoop)
                await ConnectByPollingAsync(socket, address, cancellationToken).ConfigureAwait(false);
            else
                await socket.ConnectAsync(address, cancellationToken).ConfigureAwait(false);

            // A connection to a free local port can connect to itself (TCP self-connect) if the OS picks that port as the source. Keeping
            // it would block the peer's port.
            return Equals(socket.LocalEndPoint, socket.RemoteEndPoint)
                ? throw new SocketException((int)SocketError.ConnectionRefused) : socket;
        }
        catch
        {
            socket.Close(0);
            throw;
        }
    }

    // Once the runtime has waited for a socket, each message on it wakes the runtime's own thread and a pool thread.
    [SuppressMessage("Performance", "CA1849", Justification = "The socket does not block.")]
    private static async ValueTask ConnectByPollingAsync(Socket socket, EndPoint address, CancellationToken cancellationToken)
    {
        socket.Blocking = false;
        try
        {
            socket.Connect(address);
        }
        catch (SocketException error) when (error.SocketErrorCode is SocketError.WouldBlock or SocketError.InProgress)
        {
            for (int looks = 1; !socket.Poll(0, SelectMode.SelectWrite) && !socket.Poll(0, SelectMode.SelectError); looks++)
                await Task.Delay(Math.Min(looks, 20), cancellationToken).ConfigureAwait(false);
            if (socket.GetSocketOption(SocketOptionLevel.Socket, SocketOptionName.Error) is int code and not 0)
                throw new SocketException(code);
        }

        socket.Blocking = true;
    }
}
