using Medallion.Threading.Postgres;

namespace ShardForge.Tests.Libraries;

public sealed class DistributedLockTests
{
    [Test]
    public async Task A_lock_has_one_holder_and_passes_on_when_the_holder_is_lost()
    {
        await using Deployment deployment = await Deployment.StartAsync();
        PostgresAdvisoryLockKey leader = new("leader", allowHashing: true), shared = new(7L), counter = new(1, 2);
        PostgresDistributedLockHandle lost = await new PostgresDistributedLock(leader, deployment[0]).AcquireAsync();
        CancellationToken noticed = lost.HandleLostToken;
        Assert.That(await new PostgresDistributedLock(leader, deployment[1]).TryAcquireAsync(TimeSpan.FromMilliseconds(200)), Is.Null);

        await using (await new PostgresDistributedReaderWriterLock(shared, deployment[1]).AcquireReadLockAsync())
        await using (await new PostgresDistributedReaderWriterLock(shared, deployment[2]).AcquireReadLockAsync())
            Assert.That(await new PostgresDistributedReaderWriterLock(shared, deployment[0]).TryAcquireWriteLockAsync(), Is.Null);

        int inside = 0, overlaps = 0;
        await deployment.LoseNodeDuringAsync(24, async (replica, number) =>
        {
            // Replica 0 would go on in its critical section without the lock, which a process that has died cannot.
            await using (await new PostgresDistributedLock(counter, deployment[Math.Max(replica, 1)],
                options => options.UseTransaction(number % 2 == 0).UseMultiplexing(number % 2 != 0)).AcquireAsync())
            {
                Interlocked.Add(ref overlaps, Interlocked.Increment(ref inside) - 1);
                await Task.Delay(10);
                Interlocked.Decrement(ref inside);
            }
        });

        await using PostgresDistributedLockHandle next = await new PostgresDistributedLock(leader, deployment[2]).AcquireAsync();
        await deployment.UntilAsync("the old holder has noticed", () => Task.FromResult(noticed.IsCancellationRequested));
        Assert.That(overlaps, Is.Zero);
    }
}
