using ShardForge.Storage.Lsm.Compaction;

namespace ShardForge.Tests.Storage.Lsm;

public sealed class CompactionThrottleTests
{
    [TestCase(true, false, false, ExpectedResult = 4)]
    [TestCase(false, false, false, ExpectedResult = 0)]
    [TestCase(true, true, false, ExpectedResult = 0)]
    [TestCase(true, false, true, ExpectedResult = 0)]
    public int A_turn_is_followed_by_a_few_pauses_while_callers_wait_and_no_engine_is_behind(
        bool callersWait, bool isBehind, bool isStopped)
    {
        CompactionThrottle pace = new(() => callersWait);
        pace.NoteBehind(isBehind: true);
        if (!isBehind)
            pace.NoteBehind(isBehind: false);
        using CancellationTokenSource stop = new();
        int calls = 0;
        Action yield = pace.CreateYield(() => calls++, stop.Token);
        stop.Token.WaitHandle.WaitOne(TimeSpan.FromMilliseconds(20));
        if (isStopped)
            stop.Cancel();

        yield();

        return calls - 1;
    }
}
