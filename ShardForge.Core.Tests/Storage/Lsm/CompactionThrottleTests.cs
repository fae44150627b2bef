using ShardForge.Common;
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
        CompactionThrottle pace = new(new LongWork(cpus: 2), () => callersWait);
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

    [TestCase(2, 2, true, ExpectedResult = 4)]
    [TestCase(2, 1, true, ExpectedResult = 0)]
    [TestCase(2, 2, false, ExpectedResult = 0)]
    [TestCase(4, 3, true, ExpectedResult = 0)]
    [TestCase(4, 4, true, ExpectedResult = 4)]
    public int Even_a_backlog_leaves_a_CPU_to_short_requests(int cpuCount, int threads, bool areRequestsArriving)
    {
        LongWork cpus = new(cpuCount) { Clock = static () => 1 };
        CompactionThrottle pace = new(cpus, static () => false);
        pace.NoteBehind(isBehind: true);
        cpus.CountThreads(threads);
        if (areRequestsArriving)
            cpus.NoteShort();
        using CancellationTokenSource stop = new();
        int calls = 0;
        Action yield = pace.CreateYield(() => calls++, stop.Token);
        stop.Token.WaitHandle.WaitOne(TimeSpan.FromMilliseconds(20));

        yield();

        return calls - 1;
    }

    [Test]
    public async Task Compactions_get_all_CPUs_only_while_no_short_requests_arrive()
    {
        long now = 1;
        LongWork cpus = new(cpus: 4) { Clock = () => Volatile.Read(ref now) };
        using BackgroundWorkers workers = new(threadsMax: 2, cpus, idleCompactionsMax: 4);
        using Barrier all = new(participantCount: 4, _ => cpus.NoteShort());
        TaskCompletionSource<bool> met = new(TaskCreationOptions.RunContinuationsAsynchronously);
        for (int i = 0; i < 4; i++)
            workers.Enqueue(() => met.TrySetResult(all.SignalAndWait(TimeSpan.FromMinutes(1))), urgent: false);

        Assert.That(await met.Task, "four jobs run at once");
        workers.Dispose();
        Assert.That(workers.CompactionsMax, Is.EqualTo(1));
        Volatile.Write(ref now, 1_000);
        Assert.That(workers.CompactionsMax, Is.EqualTo(4));
    }
}
