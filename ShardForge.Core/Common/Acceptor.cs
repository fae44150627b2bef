using System.Net.Sockets;

namespace ShardForge.Common;

/// <summary>Accepts the connections of a listening socket on a thread of its own.</summary>
/// <remarks>
/// The runtime completes an asynchronous accept in a callback that creates the socket, and ends the process if the heap is full then.
/// </remarks>
internal static class Acceptor
{
    private const int RetryMilliseconds = 100;

    // On Linux, closing the socket ends the wait. Elsewhere the close may have to wait for its end.
    private static readonly TimeSpan s_wait = OperatingSystem.IsLinux() ? Timeout.InfiniteTimeSpan : TimeSpan.FromMilliseconds(100);

    /// <summary>Starts the thread. The task completes after the socket has been closed.</summary>
    /// <param name="listening">The socket.</param>
    /// <param name="serve">Takes a connection, and does not block.</param>
    /// <param name="failed">Hears of an error after which the thread goes on, such as a lack of file descriptors.</param>
    public static Task Start(Socket listening, Action<Socket> serve, Action<SocketException>? failed = null)
    {
        listening.Blocking = false;
        TaskCompletionSource ended = new(TaskCreationOptions.RunContinuationsAsynchronously);
        LastResort.NewThread("shardforge-accept", () =>
        {
            try
            {
                FullHeap.KeepRunning(() => Run(listening, serve, failed));
            }
            finally
            {
                ended.SetResult();
            }
        }).Start();
        return ended.Task;
    }

    private static void Run(Socket listening, Action<Socket> serve, Action<SocketException>? failed)
    {
        while (true)
        {
            Socket? accepted = null;
            try
            {
                if (!listening.Poll(s_wait, SelectMode.SelectRead))
                    continue;
                HeapWatch.Look();
                accepted = listening.Accept();
                accepted.Blocking = true;
                serve(accepted);
                accepted = null;
            }
            catch (ObjectDisposedException)
            {
                return;
            }
            catch (SocketException error)
            {
                // The client has gone already, or the socket is being closed, which the next call finds out.
                if (error.SocketErrorCode is SocketError.ConnectionReset or SocketError.ConnectionAborted or SocketError.OperationAborted
                    or SocketError.Interrupted or SocketError.WouldBlock)
                {
                    continue;
                }

                SpareDescriptors.Note(error);
                failed?.Invoke(error);
                Thread.Sleep(RetryMilliseconds);
            }
            finally
            {
                accepted?.Dispose();
            }
        }
    }
}
