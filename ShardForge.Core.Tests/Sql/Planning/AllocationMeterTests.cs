namespace ShardForge.Tests.Sql.Planning;

public sealed class AllocationMeterTests
{
    [Test]
    public async Task A_thread_counts_although_the_flow_ends_before_it_leaves()
    {
        const int Size = 1_000_000;
        AllocationMeter meter = new();
        TaskCompletionSource<string> handedOn = new(TaskCreationOptions.RunContinuationsAsynchronously);

        await meter.RunAsync(() =>
        {
            ThreadPool.QueueUserWorkItem(_ =>
            {
                GC.KeepAlive(new byte[Size]);
                handedOn.SetResult("");

                // This stands for a thread that loses the CPU to the one that it has woken.
                Thread.Sleep(100);
            });
            return handedOn.Task;
        });

        Assert.That(meter.Bytes, Is.GreaterThanOrEqualTo(Size));
    }
}
