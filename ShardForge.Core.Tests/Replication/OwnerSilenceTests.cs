using ShardForge.Replication.Leaders;
using ShardForge.Replication.Locks;

namespace ShardForge.Tests.Replication;

/// <summary>Tests how a leader remembers for how long the owners of transactions have been silent.</summary>
internal sealed class OwnerSilenceTests
{
    private const long Life = 10;
    private const ulong Many = 200_000;

    [Test]
    public void R19_The_silence_of_an_owner_does_not_start_again_among_many_dead_ones()
    {
        LeaderState leader = Create();
        for (long now = 1; now < 4; now++)
        {
            for (ulong id = 0; id < Many; id++)
            {
                if (leader.HeardLocked(new(1, id), now, isHeard: false) != 1)
                    Assert.Fail($"The silence of owner {id} has started again at {now}.");
            }
        }
    }

    [Test]
    public void An_owner_about_which_nobody_asks_is_forgotten()
    {
        LeaderState leader = Create();
        leader.HeardLocked(new(2, 0), now: 1, isHeard: true);
        for (ulong id = 0; id < Many; id++)
            leader.HeardLocked(new(1, id), 2 * Life, isHeard: true);
        Assert.That(leader.HeardLocked(new(2, 0), 2 * Life, isHeard: false), Is.EqualTo(2 * Life));
    }

    private static LeaderState Create() => new(
        new Term(1), new PessimisticLockTable(TimeProvider.System, TimeSpan.FromSeconds(1), 1, TaskCreationOptions.None),
        new WaitGraph(TimeProvider.System, 1), new RetryQueue(TimeProvider.System, 1, TaskCreationOptions.None), TaskCreationOptions.None)
    {
        HeardLife = Life,
    };
}
