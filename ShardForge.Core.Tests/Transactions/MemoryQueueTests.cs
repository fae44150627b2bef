using ShardForge.Common;
using ShardForge.Transactions;

namespace ShardForge.Tests.Transactions;

public sealed class MemoryQueueTests
{
    [Category("Slow")]
    [Test]
    public async Task A_pause_of_the_process_does_not_count_as_idleness_of_the_transaction_that_goes_on()
    {
        MemoryAccount all = new(1_000);
        MemoryQueue queue = new(all);
        using MemoryAccount.Reservation holding = all.Reserve(), waiting = all.Reserve();
        long holder = queue.NextOwner();
        Assert.That(queue.Request(holder, holding, 800, holdsLocks: false), Is.Null);
        MemoryQueue.Waiter waiter = queue.Request(queue.NextOwner(), waiting, 800, holdsLocks: true)!;
        int checks = 0;

        await Assert.CatchAsync<OperationCanceledException>(() => queue.WaitAsync(waiter, Check, CancellationToken.None).AsTask());

        void Check()
        {
            if (++checks > 1)
                throw new OperationCanceledException("The waiter is still waiting.");
            queue.KeepOverdraft(holder);
            Thread.Sleep(1_200);
        }
    }
}
