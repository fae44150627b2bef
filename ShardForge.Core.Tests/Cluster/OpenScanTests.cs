using System.Runtime.CompilerServices;
using ShardForge.Tests.Cluster.Chaos;
using ShardForge.Transactions.History;
using static ShardForge.Tests.Cluster.TestData;

namespace ShardForge.Tests.Cluster;

/// <summary>Tests how long an open scan retains history.</summary>
[Parallelizable(ParallelScope.All)]
public sealed class OpenScanTests
{
    [Test]
    [NonParallelizable]
    public async Task An_undisposed_scan_releases_its_resources_when_its_enumerator_is_garbage_collected()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 1 });
        for (int i = 0; i < 10; i++)
            await node.PutAsync(Bytes($"k{i}"), Bytes("x"));
        await BeginAsync(node);
        await UntilAsync(
            () =>
            {
                GC.Collect();
                GC.WaitForPendingFinalizers();
                return node.GetStatus().OldestSnapshotAge is null;
            },
            "no snapshot is open");

        [MethodImpl(MethodImplOptions.NoInlining)]
        static async Task BeginAsync(ShardForgeCluster node)
        {
            Assert.That(await node.ScanAsync(KeyRange.All).GetAsyncEnumerator().MoveNextAsync());
            Assert.That(node.GetStatus().OldestSnapshotAge, Is.Not.Null);
        }
    }

    [Test]
    public async Task An_idle_scan_is_reported_and_then_fails_while_an_active_scan_continues()
    {
        JumpingTime clock = new();
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(
            new ShardForgeConfig { Durable = false, ShardCount = 1, TimeProvider = clock });
        for (int i = 0; i < 40; i++)
            await node.PutAsync(Bytes($"k{i:00}"), Bytes("x"));
        await using IAsyncEnumerator<KeyValuePair<byte[], byte[]>> still = node.ScanAsync(KeyRange.All).GetAsyncEnumerator(),
            moving = node.ScanAsync(KeyRange.All).GetAsyncEnumerator();
        Assert.That(await still.MoveNextAsync() && await moving.MoveNextAsync());
        Assert.That(node.GetStatus().Problems, Is.Empty);
        for (TimeSpan passed = default; passed < OpenScan.IdleMax; passed += OpenScan.IdleWarning)
        {
            clock.JumpMonotonic(OpenScan.IdleWarning + TimeSpan.FromSeconds(1));
            Assert.That(await moving.MoveNextAsync());
            await UntilAsync(
                () => node.GetStatus().Problems.Any(static problem => problem.Contains("stand still: 1,", StringComparison.Ordinal))
                || passed > OpenScan.IdleMax / 2, "the status tells of it");
        }

        await UntilAsync(() => node.GetStatus().Problems.Count == 0, "it keeps nothing any more");
        HistoryGoneException? gone = await Assert.ThrowsAsync<HistoryGoneException>(async () => await still.MoveNextAsync());
        Assert.That(gone!.Message, Does.Contain("stood still"));
        int rest = 0;
        while (await moving.MoveNextAsync())
            rest++;
        Assert.That(rest, Is.GreaterThan(10));
    }
}
