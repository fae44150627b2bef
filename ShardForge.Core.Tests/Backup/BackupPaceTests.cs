using System.Diagnostics;
using ShardForge.Backup.Produce;

namespace ShardForge.Tests.Backup;

/// <summary>Tests how much CPU time a backup may use.</summary>
[Parallelizable(ParallelScope.All)]
public sealed class BackupPaceTests
{
    // Each piece of 64 KiB takes a millisecond of work on 2.4 threads.
    [TestCase(0.0, 55, 68, TestName = "On an idle machine a backup runs at its rate limit")]
    [TestCase(1.5, 4, 6, TestName = "On a busy machine a backup uses a twenty-fifth of the CPUs")]
    [TestCase(0.5, 4, 12, 1.5, TestName = "A backup yields to work that starts later and gets little CPU")]
    public void Throughput_depends_on_other_CPU_use(double othersUse, int megabytesMin, int megabytesMax, double othersFrom = 0)
    {
        const int Bytes = 64 * 1024;
        BackupPace pace = new(64 * 1024 * 1024, processors: 2);
        TimeSpan now = TimeSpan.FromSeconds(1), used = TimeSpan.Zero, end = TimeSpan.FromSeconds(11);
        pace.Resume(Ticks(now), used);
        long bytes = 0;
        while (now < end)
        {
            Pass(TimeSpan.FromMilliseconds(1 / 2.4), own: 2.4);
            bytes += Bytes;
            TimeSpan pause = pace.Take(Bytes, Ticks(now), used);
            if (pause == TimeSpan.Zero)
                continue;
            Pass(pause, own: 0);
            pace.Resume(Ticks(now), used);
        }

        Assert.That(bytes / 10 / 1e6, Is.InRange(megabytesMin, megabytesMax));

        void Pass(TimeSpan time, double own)
        {
            now += time;
            used += time * (own + (now.TotalSeconds >= othersFrom ? othersUse : 0));
        }

        static long Ticks(TimeSpan time) => (long)(time.TotalSeconds * Stopwatch.Frequency);
    }
}
