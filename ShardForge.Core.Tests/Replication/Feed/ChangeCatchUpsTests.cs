using Microsoft.Extensions.Time.Testing;
using ShardForge.Mvcc;
using ShardForge.Replication.Feed;
using ShardForge.Storage;
using static ShardForge.Tests.Replication.Requests;

namespace ShardForge.Tests.Replication.Feed;

/// <summary>Tests which feeds may run a catch-up scan of the engine, and which have to wait.</summary>
[Parallelizable(ParallelScope.All), FixtureLifeCycle(LifeCycle.InstancePerTestCase)]
internal sealed class ChangeCatchUpsTests
{
    private static readonly Timestamp s_after = new(5), s_upTo = new(50);
    private readonly ChangeCatchUps _catchUps = new(new FakeTimeProvider());

    [Test]
    public async Task Scans_beyond_the_concurrency_limit_wait_and_a_failed_scan_restarts()
    {
        await using IStorageEngine engine = await StorageEngines.InMemory().OpenAsync(
            new StorageEngineContext { VersionSuffixBytes = MvccKey.SuffixBytes });
        ChangeCatchUp[] walking = [.. Enumerable.Range(0, ChangeCatchUps.WalksMax).Select(watcher => Take(watcher)!)];
        Assert.That(walking, Has.All.Not.Null);
        Assert.That(Take(99), Is.Null);
        ValueTask waiting = _catchUps.WaitAsync(CancellationToken.None);
        Assert.That(waiting.IsCompleted, Is.False);

        _catchUps.Return(walking[0], isWhole: true);
        await waiting;
        Assert.That((Take(99), Take(0)), Is.EqualTo(((ChangeCatchUp?)null, walking[0])), "it has come back, and is not at its end");
        walking[0].Continue(engine, entriesMax: 10);
        _catchUps.Return(walking[0], isWhole: true);
        Assert.That(Take(99), Is.Not.Null, "a finished one takes no place");
        Assert.That(Take(0), Is.SameAs(walking[0]), "and is kept");

        _catchUps.Return(walking[1], isWhole: false);
        Assert.That(Take(1), Is.Not.Null.And.Not.SameAs(walking[1]));
    }

    [Test]
    public async Task A_finished_scan_serves_every_watcher_that_needs_part_of_its_window()
    {
        await using IStorageEngine engine = await StorageEngines.InMemory().OpenAsync(
            new StorageEngineContext { VersionSuffixBytes = MvccKey.SuffixBytes });
        ChangeFilter all = new(KeyRange.All, SlotRange.All, PartitionRule.WholeKey);
        ChangeCatchUp first = _catchUps.TryTake(new(1, 1), all, s_after, s_upTo)!;
        Assert.That(_catchUps.TryTake(new(2, 2), all, s_after.Next, s_upTo), Is.Null, "one at a time walks");
        first.Continue(engine, entriesMax: 10);
        _catchUps.Return(first, isWhole: true);
        Assert.That(_catchUps.TryTake(new(2, 2), all, s_after.Next, s_upTo), Is.SameAs(first));
        Assert.That(_catchUps.TryTake(new(3, 3), all, s_after, s_upTo), Is.SameAs(first));
        ChangeCatchUp earlier = _catchUps.TryTake(new(4, 4), all, s_after.Previous, s_upTo)!;
        Assert.That(earlier, Is.Not.SameAs(first), "its window begins too late");
        _catchUps.Return(first, isWhole: true);
        _catchUps.Return(first, isWhole: true);
        _catchUps.Return(earlier, isWhole: true);
        for (ulong watcher = 1; watcher <= 4; watcher++)
            _catchUps.End(new(watcher, watcher));
        Assert.That(_catchUps.Count, Is.Zero);
    }

    private ChangeCatchUp? Take(int watcher) =>
        _catchUps.TryTake(
            new((ulong)watcher, 1), new ChangeFilter(KeyRange.Prefix(Bytes($"{watcher}/")), SlotRange.All, PartitionRule.WholeKey), s_after,
            s_upTo);
}
