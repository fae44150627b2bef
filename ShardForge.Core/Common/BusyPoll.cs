using System.Diagnostics;

namespace ShardForge.Common;

/// <summary>Busy-polls briefly for a fast client's next request, before the caller falls back to a real wait.</summary>
/// <remarks>
/// Waking a waiting connection takes two thread switches, which cost more than a primary-key lookup, and an idle pool thread would spin as
/// long anyway. Polling stops as soon as other work is queued. Each miss doubles the number of requests for which polling is skipped, so a
/// distant or slow client causes almost none.
/// </remarks>
internal sealed class BusyPoll(Func<bool> hasRequest)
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

        // This uses the real clock, because it only bounds CPU use and affects no result.
        long begun = Stopwatch.GetTimestamp();
        while (ThreadPool.PendingWorkItemCount == 0)
        {
            if (hasRequest())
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
