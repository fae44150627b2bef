using System.Diagnostics;
using System.Net.Sockets;

namespace ShardForge.Sql.Wire;

/// <summary>Looks for a quick client's next request for a moment before its connection goes to sleep.</summary>
/// <remarks>Waking a sleeping connection takes two thread switches, which cost more than a query by key, and a thread of the pool that
/// has no work spins for as long anyway. Polling ends as soon as other work waits. After each miss twice as many turns are skipped, so a
/// client that is far away, or thinks between requests, causes next to none.</remarks>
internal sealed class ClientPoll(Socket socket)
{
    private const int SkipsMax = 256;

    private static readonly TimeSpan s_limit = TimeSpan.FromMicroseconds(150);

    private int _skipsAfterMiss;
    private int _skipsLeft;

    public void Wait()
    {
        if (_skipsLeft > 0)
        {
            _skipsLeft--;
            return;
        }

        // Real time: this bounds the use of a processor, and has no effect on any result.
        long begun = Stopwatch.GetTimestamp();
        while (ThreadPool.PendingWorkItemCount == 0)
        {
            if (socket.Poll(0, SelectMode.SelectRead))
            {
                _skipsAfterMiss = 0;
                return;
            }

            if (Stopwatch.GetElapsedTime(begun) > s_limit)
            {
                _skipsLeft = _skipsAfterMiss = Math.Clamp(2 * _skipsAfterMiss, 1, SkipsMax);
                return;
            }

            Thread.Yield();
        }
    }
}
