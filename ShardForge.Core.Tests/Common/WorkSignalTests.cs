using ShardForge.Common;

namespace ShardForge.Tests.Common;

/// <summary>A loop that waits for the signal must miss no work, and must not wake without any.</summary>
public sealed class WorkSignalTests
{
    [Test]
    public async Task Signals_between_two_waits_are_coalesced()
    {
        WorkSignal signal = new();
        signal.Set();
        signal.Set();
        await signal.WaitAsync();

        Task next = signal.WaitAsync().AsTask();
        Assert.That(next.IsCompleted, Is.False);
        signal.Set();
        await next.WaitAsync(TimeSpan.FromMinutes(1));
    }

    [Test]
    public async Task A_signal_that_races_with_the_start_of_a_wait_is_not_lost()
    {
        const int Rounds = 20_000;
        WorkSignal there = new(), back = new();
        int sent = 0, answered = 0;
        Task answering = Task.Run(async () =>
        {
            while (answered < Rounds)
            {
                await there.WaitAsync();
                Volatile.Write(ref answered, Volatile.Read(ref sent));
                back.Set();
            }
        });
        Task asking = Task.Run(async () =>
        {
            while (sent < Rounds)
            {
                Volatile.Write(ref sent, sent + 1);
                there.Set();
                while (Volatile.Read(ref answered) < sent)
                    await back.WaitAsync();
            }
        });

        await Task.WhenAll(asking, answering).WaitAsync(TimeSpan.FromMinutes(1));
        Assert.That(answered, Is.EqualTo(Rounds));
    }
}
