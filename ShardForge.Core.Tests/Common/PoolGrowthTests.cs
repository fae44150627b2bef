using ShardForge.Common;

namespace ShardForge.Tests.Common;

/// <summary>Tests how the thread pool is grown while callers block its threads.</summary>
internal sealed class PoolGrowthTests
{
    [Test]
    public void A_pool_that_makes_progress_keeps_the_minimum_of_its_host()
    {
        PoolGrowth growth = new(usualThreads: 4);
        for (int look = 0; look < 10; look++)
            Assert.That(growth.Sample(isStuck: look % PoolGrowth.StuckLooksMin != 0, threads: 40), Is.False, $"look {look}");
        Assert.That(growth.MinimumThreads, Is.EqualTo(4));
    }

    [Test]
    public void A_blocked_pool_grows_by_half_on_each_sample_up_to_its_bound()
    {
        PoolGrowth growth = new(usualThreads: 2);
        int looks = 0;
        for (int threads = 2; growth.MinimumThreads < PoolGrowth.ThreadsMax; threads = growth.MinimumThreads)
        {
            growth.Sample(isStuck: true, threads);
            Assert.That(++looks, Is.LessThan(PoolGrowth.StuckLooksMin + 20), "looks until the bound");
        }

        Assert.That(growth.Sample(isStuck: true, threads: 5000), Is.False);
        Assert.That(growth.MinimumThreads, Is.EqualTo(PoolGrowth.ThreadsMax));
    }

    [Test]
    public void The_minimum_of_the_host_is_restored_only_after_a_calm_period()
    {
        PoolGrowth growth = new(usualThreads: 2);
        for (int look = 0; look < PoolGrowth.StuckLooksMin; look++)
            growth.Sample(isStuck: true, threads: 2);
        for (int look = 1; look < PoolGrowth.CalmLooks; look++)
            growth.Sample(isStuck: false, threads: 18);
        growth.Sample(isStuck: true, threads: 18);
        for (int look = 1; look < PoolGrowth.CalmLooks; look++)
            Assert.That(growth.Sample(isStuck: false, threads: 18), Is.False, $"look {look}");
        Assert.That(growth.Sample(isStuck: false, threads: 18), Is.True);
        Assert.That(growth.MinimumThreads, Is.EqualTo(2));
    }

    [Test]
    public void A_blocked_pool_is_reported_once_per_episode()
    {
        PoolGrowth growth = new(usualThreads: 2);
        int told = 0;
        for (int look = 0; look <= 2 * PoolGrowth.StuckLooksMin + 5; look++)
        {
            growth.Sample(isStuck: look != PoolGrowth.StuckLooksMin + 2, threads: 50);
            told += growth.IsWorthTelling ? 1 : 0;
        }

        Assert.That(told, Is.EqualTo(2));
    }

    [Test]
    public void A_stall_of_a_few_threads_blames_no_caller()
    {
        PoolGrowth growth = new(usualThreads: 2);
        for (int look = 0; look < 100; look++)
        {
            growth.Sample(isStuck: true, threads: 4);
            Assert.That(growth.IsWorthTelling, Is.False);
        }
    }

    [Test]
    public void A_CPU_bound_pool_gets_a_few_threads_later_and_without_a_warning()
    {
        PoolGrowth growth = new(usualThreads: 2);
        for (int look = 1; look < PoolGrowth.ComputingLooksMin; look++)
            Assert.That(growth.Sample(isStuck: true, threads: 2, computes: look % 3 != 0)
                || growth.IsWorthTelling, Is.False, $"look {look}");
        Assert.That(growth.Sample(isStuck: true, threads: 2, computes: true), Is.True);
        for (int look = 0; look < 100; look++)
        {
            growth.Sample(isStuck: true, growth.MinimumThreads, computes: true);
            Assert.That(growth.IsWorthTelling, Is.False);
        }

        Assert.That(growth.MinimumThreads, Is.EqualTo(2 + PoolGrowth.ComputingThreadsMax));
    }

    [Test]
    public void A_host_with_more_threads_than_the_bound_loses_none()
    {
        PoolGrowth growth = new(usualThreads: 3000);
        for (int look = 0; look < 2 * PoolGrowth.StuckLooksMin; look++)
            growth.Sample(isStuck: true, threads: 3000);
        Assert.That(growth.MinimumThreads, Is.EqualTo(3000));
    }
}
