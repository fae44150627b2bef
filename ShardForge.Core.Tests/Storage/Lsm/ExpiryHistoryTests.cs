using Microsoft.Extensions.Time.Testing;
using ShardForge.Storage;
using ShardForge.Tests.Cluster;

namespace ShardForge.Tests.Storage.Lsm;

/// <summary>Compares an engine with a time to live with a model, while the time to live changes from one open to the next.</summary>
[FixtureLifeCycle(LifeCycle.InstancePerTestCase)]
internal sealed class ExpiryHistoryTests : EngineBench
{
    [Category("Slow")]
    [Test]
    public async Task A_value_that_expires_before_the_one_that_it_replaced_does_not_uncover_it([Values] LsmCompactionStyle style)
    {
        Random random = new((int)style);
        FakeTimeProvider clock = new();
        SortedDictionary<int, (string Value, DateTimeOffset Expiry)> model = [];
        foreach (int seconds in new[] { 1000, 3, 30, 1, 1000, 5 })
        {
            LsmOptions options = TinyLsm.Options with { CompactionStyle = style, TimeToLive = TimeSpan.FromSeconds(seconds) };
            await using IStorageEngine engine = await StorageEngines.Lsm(options).OpenAsync(Unlogged with { TimeProvider = clock });
            Queue<(IStorageSnapshot Snapshot, string Then)> snapshots = [];
            for (int step = 0; step < 16; step++)
            {
                // The long-lived values make a large old run, which the compactions of the short-lived ones do not reach.
                StorageBatch batch = new();
                for (int count = seconds == 1000 ? 30 : 3; count > 0; count--)
                {
                    int key = random.Next(100, 500);
                    model[key] = ($"{random.NextInt64()}", clock.GetUtcNow().AddSeconds(seconds));
                    batch.Put(TestData.Bytes($"{key}"), TestData.Bytes(model[key].Value));
                }

                await engine.WriteAsync(batch);
                string Live() => string.Join(' ', model.Where(it => it.Value.Expiry > clock.GetUtcNow()).Select(it => it.Value.Value));
                if (random.Next(4) == 0)
                    snapshots.Enqueue((engine.CreateSnapshot(), Live()));
                clock.Advance(TimeSpan.FromSeconds(random.Next(3)));
                await engine.FlushAsync();
                Assert.That(Values(engine, null), Is.EqualTo(Live()));
                while (snapshots.Count > 0 && (step == 15 || random.Next(3) == 0))
                {
                    (IStorageSnapshot snapshot, string then) = snapshots.Dequeue();
                    Assert.That(Values(engine, snapshot), Is.EqualTo(then));
                    snapshot.Dispose();
                }
            }
        }
    }

    private static string Values(IStorageEngine engine, IStorageSnapshot? snapshot)
    {
        List<string> values = [];
        using IStorageIterator iterator = engine.Scan(KeyRange.All, new() { Snapshot = snapshot });
        while (iterator.MoveNext())
            values.Add(TestData.Text(iterator.Value.ToArray())!);
        return string.Join(' ', values);
    }
}
