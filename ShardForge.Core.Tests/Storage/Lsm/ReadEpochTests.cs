using NUnit.Framework;
using ShardForge.Storage.Lsm;

namespace ShardForge.Tests.Storage.Lsm;

internal sealed class ReadEpochTests
{
    private static readonly TimeSpan s_deadline = TimeSpan.FromSeconds(30);

    [Test]
    public void A_retired_object_is_released_when_no_reader_is_left()
    {
        Retired item = new();
        ReadEpoch.Retire(item);

        // Parallel tests may be reading. In that case the last of them releases the item.
        Assert.That(item.Gone.Wait(s_deadline));
    }

    [Test]
    public void A_retired_object_is_kept_while_an_earlier_reader_is_active()
    {
        Retired item = new();
        using ManualResetEventSlim entered = new(), leave = new();
        Thread reader = new(() =>
        {
            using ReadEpoch outer = ReadEpoch.Enter();
            using (ReadEpoch.Enter())
                entered.Set();
            leave.Wait(s_deadline);
        });
        reader.Start();
        Assert.That(entered.Wait(s_deadline));
        ReadEpoch.Retire(item);
        using (ReadEpoch.Enter())
            Assert.That(item.Gone.IsSet, Is.False, "the end of the inner scope must not count");
        Assert.That(item.Gone.IsSet, Is.False);
        leave.Set();
        reader.Join();
        Assert.That(item.Gone.Wait(s_deadline));
    }

    [Test]
    public void A_later_reader_does_not_delay_the_release()
    {
        Retired first = new(), second = new();
        using ManualResetEventSlim entered = new(), leave = new();
        ReadEpoch.Retire(first);
        Thread reader = new(() =>
        {
            using ReadEpoch epoch = ReadEpoch.Enter();
            entered.Set();
            leave.Wait(s_deadline);
        });
        reader.Start();
        Assert.That(entered.Wait(s_deadline));
        Assert.That(first.Gone.Wait(s_deadline));
        ReadEpoch.Retire(second);
        Assert.That(second.Gone.IsSet, Is.False);
        leave.Set();
        reader.Join();
        Assert.That(second.Gone.Wait(s_deadline));
    }

    [Test]
    [NonParallelizable]
    public void Short_lived_threads_share_a_few_slots()
    {
        int largest = 0;
        for (int round = 0; round < 200; round++)
        {
            Thread thread = new(() => largest = Math.Max(largest, ReadEpoch.ThreadNumber));
            thread.Start();
            thread.Join();
            if (round % 20 == 19)
            {
                GC.Collect();
                GC.WaitForPendingFinalizers();
            }
        }

        Assert.That(largest, Is.LessThan(180));
    }

    private sealed class Retired : IRetired
    {
        public ManualResetEventSlim Gone { get; } = new();

        public void OnUnreachable() => Gone.Set();
    }
}
