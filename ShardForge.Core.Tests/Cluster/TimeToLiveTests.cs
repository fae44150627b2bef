using ShardForge.Storage;
using ShardForge.Testing;
using static ShardForge.Tests.Cluster.TestData;

namespace ShardForge.Tests.Cluster;

/// <summary>Tests expiry (TTL) through the public API. No test relies on a value still being present unless its TTL is an hour.</summary>
[Parallelizable(ParallelScope.All)]
public sealed class TimeToLiveTests
{
    private static readonly WriteOptions s_hour = new() { TimeToLive = TimeSpan.FromHours(1) }, s_moment = new() { TimeToLive = TimeSpan.FromMilliseconds(1) };

    [Test]
    public async Task A_value_expires_however_it_was_written_and_stays_visible_to_historical_reads()
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(new() { ShardCount = 4 });
        ShardForgeCluster node = cluster[0];
        await node.PutAsync(Bytes("put"), Bytes("1"), s_moment);
        await node.WriteAsync(new WriteBatch().Put(Bytes("batch"), Bytes("1"), TimeSpan.FromMilliseconds(1)).Put(Bytes("stays"), Bytes("1"))
            .Put(Bytes("other"), Bytes("1"), TimeSpan.FromHours(1)));
        Assert.That(await node.CompareAndSetAsync(Bytes("lease"), null, Bytes("1"), s_moment, CancellationToken.None), Is.True);
        Timestamp commit;
        await using (ShardForgeTransaction transaction = await node.BeginTransactionAsync())
        {
            await transaction.PutAsync(Bytes("empty"), default, s_moment);
            TransactionSavepoint savepoint = transaction.SetSavepoint();
            await transaction.PutAsync(Bytes("empty"), Bytes("for ever"));
            transaction.RollbackTo(savepoint);
            await transaction.PutAsync(Bytes("kept"), Bytes("1"), s_hour);
            Assert.That(await transaction.GetAsync(Bytes("empty")), Is.Empty);
            await transaction.CommitAsync();
            commit = transaction.CommitTimestamp!.Value;
        }

        foreach (string key in (string[])["put", "batch", "lease", "empty"])
        {
            byte[]? value = [];
            for (int attempt = 0; attempt < 10_000 && value is not null; attempt++)
                value = await cluster[attempt % 3].GetAsync(Bytes(key));
            Assert.That(value, Is.Null, key);
        }

        Assert.That(await ScanAsync(cluster[1], KeyRange.All), Is.EqualTo(new[] { "kept=1", "other=1", "stays=1" }));
        byte[]?[] many = await cluster[2].GetManyAsync([Bytes("put"), Bytes("kept"), Bytes("empty")]);
        Assert.That(many.Select(Text), Is.EqualTo(new[] { null, "1", null }));
        Assert.That(await node.GetAsync(Bytes("empty"), new ReadOptions { AtTimestamp = commit }), Is.Empty);
        Assert.That(await node.CompareAndSetAsync(Bytes("lease"), null, Bytes("2")), Is.True);
    }

    [Test]
    public async Task Scans_and_the_feed_report_the_expiry_time_and_the_feed_reports_the_expiry()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 2 });
        FeedPosition from = await node.GetFeedPositionAsync();
        await node.PutAsync(Bytes("a"), Bytes("1"), s_hour);
        await node.PutAsync(Bytes("b"), Bytes("2"));
        await node.PutAsync(Bytes("c"), Bytes("3"), s_moment);
        List<(string? Key, bool Expires)> seen = [];
        await foreach (ScanEntry entry in node.ScanEntriesAsync(KeyRange.Between(Bytes("a"), Bytes("c"))))
            seen.Add((Text(entry.Key), entry.ExpiresAt is not null));
        Assert.That(seen, Is.EqualTo(new[] { ("a", true), ("b", false) }));

        List<KeyChange> changes = [];
        await foreach (ChangeSet set in node.WatchAsync(KeyRange.All, from))
        {
            Assert.That(
                set.Changes.Where(static change => Text(change.Key) == "a").Select(change => change.ExpiresAt - set.CommittedAt),
                Is.All.EqualTo(TimeSpan.FromHours(1)));
            changes.AddRange(set.Changes);
            if (changes.Count == 4)
                break;
        }

        Assert.That(changes.Select(static change => (Text(change.Key), change.IsDelete, change.ExpiresAt is not null)),
            Is.EqualTo(new[] { ("a", false, true), ("b", false, false), ("c", false, true), ("c", true, false) }));
    }

    [Test]
    public async Task An_invalid_TTL_and_a_TTL_on_a_delete_are_rejected()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        foreach (TimeSpan life in (TimeSpan[])[TimeSpan.Zero, TimeSpan.FromTicks(-1), TimeSpan.MaxValue, TimeSpan.FromDays(36_501)])
        {
            WriteOptions options = new() { TimeToLive = life };
            await Assert.ThrowsAsync<ArgumentOutOfRangeException>(async () => await node.PutAsync(Bytes("k"), Bytes("v"), options));
            await Assert.ThrowsAsync<ArgumentOutOfRangeException>(
                async () => await node.CompareAndSetAsync(Bytes("k"), null, Bytes("v"), options, CancellationToken.None));
            Assert.Throws<ArgumentOutOfRangeException>(() => new WriteBatch().Put(Bytes("k"), Bytes("v"), life));
            await using ShardForgeTransaction transaction = await node.BeginTransactionAsync();
            await Assert.ThrowsAsync<ArgumentOutOfRangeException>(async () => await transaction.PutAsync(Bytes("k"), Bytes("v"), options));
            await Assert.ThrowsAsync<ArgumentException>(async () => await transaction.DeleteAsync(Bytes("k"), s_hour));
        }

        await Assert.ThrowsAsync<ArgumentException>(async () => await node.DeleteAsync(Bytes("k"), s_hour));
        Assert.That(await node.GetAsync(Bytes("k")), Is.Null);
        await node.PutAsync(Bytes("k"), Bytes("v"), new WriteOptions { TimeToLive = TimeSpan.FromDays(36_500) });
        Assert.That(Text(await node.GetAsync(Bytes("k"))), Is.EqualTo("v"));
    }

    [Test]
    public async Task R27_A_serializable_read_modify_write_fails_if_the_value_it_read_has_expired([Values] bool readsMany)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        byte[] key = Bytes("k");

        // On a busy machine the value may expire before it is read. In that case, retry with a longer TTL.
        for (TimeSpan life = TimeSpan.FromMilliseconds(100); ; life *= 2)
        {
            await node.PutAsync(key, Bytes("1"), new WriteOptions { TimeToLive = life });
            await using ShardForgeTransaction transaction = await node.BeginTransactionAsync(
                new TransactionOptions { Isolation = IsolationLevel.Serializable, Timeout = TimeSpan.FromMinutes(1) });
            if ((readsMany ? (await transaction.GetManyAsync([key]))[0] : await transaction.GetAsync(key)) is null)
                continue;
            while (await node.GetAsync(key) is not null)
                await Task.Yield();
            await transaction.PutAsync(key, Bytes("2"));
            await Assert.ThrowsAsync<TransactionConflictException>(async () => await transaction.CommitAsync());
            break;
        }
    }

    private readonly record struct Version(Timestamp Commit, string? Value, TimeSpan? TimeToLive);

    [Test]
    public async Task Committed_values_are_readable_at_every_timestamp_even_after_reopening(
        [Values("lsm", "sqlite")] string engine, [Values(1, 2)] int seed)
    {
        TestContext.Out.WriteLine($"seed {seed}");
        Random random = new(seed);
        using TempFolder folder = new();
        ShardForgeConfig config = new()
        { DataDirectory = folder, ShardCount = 2, StorageEngine = engine == "lsm" ? StorageEngines.Lsm() : StorageEngines.Sqlite() };
        SortedDictionary<string, List<Version>> model = new(StringComparer.Ordinal);
        List<Timestamp> moments = [];
        for (int round = 0; round < 3; round++)
        {
            await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(config);
            for (int step = 0; step < 40; step++)
            {
                await using ShardForgeTransaction transaction = await node.BeginTransactionAsync();
                Dictionary<string, (string? Value, TimeSpan? Life)> writes = [];
                int from = random.Next(300), end = from + random.Next(1, 100);
                if (random.Next(3) == 0)
                {
                    await foreach (KeyValuePair<byte[], byte[]> entry in transaction.ScanAsync(Range(from, end)))
                        writes[Text(entry.Key)!] = (null, null);
                    Assert.That(await transaction.DeleteRangeAsync(Range(from, end)), Is.EqualTo(writes.Count));
                }
                else
                {
                    for (int number = from; number < end; number += random.Next(1, 9))
                    {
                        TimeSpan? life = random.Next(2) == 0 ? null : TimeSpan.FromMilliseconds(random.Next(1, 300));
                        writes[$"k{number:000}"] = ($"{round}/{step}", life);
                        await transaction.PutAsync(
                            Bytes($"k{number:000}"), Bytes($"{round}/{step}"), new WriteOptions { TimeToLive = life });
                    }
                }

                try
                {
                    await transaction.CommitAsync();
                }
                catch (TransactionConflictException)
                {
                    // The expired value has been deleted in the meantime.
                    continue;
                }

                Timestamp commit = transaction.CommitTimestamp!.Value;
                foreach ((string key, (string? value, TimeSpan? life)) in writes)
                {
                    if (!model.TryGetValue(key, out List<Version>? versions))
                        model.Add(key, versions = []);
                    versions.Add(new Version(commit, value, life));
                }

                moments.Add(commit);
            }

            moments.Add((await node.GetFeedPositionAsync()).Timestamp);
            for (int look = 0; look < 20; look++)
            {
                Timestamp at = look == 0 ? moments[^1] : moments[random.Next(moments.Count)];
                Assert.That(
                    await ScanAsync(node, KeyRange.All, new ScanOptions { AtTimestamp = at }), Is.EqualTo(SeenAt(at)),
                    $"round {round}, at {at}");
            }
        }

        static KeyRange Range(int from, int end) => KeyRange.Between(Bytes($"k{from:000}"), Bytes($"k{end:000}"));

        List<string> SeenAt(Timestamp at)
        {
            List<string> seen = [];
            foreach ((string key, List<Version> versions) in model)
            {
                if (versions.LastOrDefault(version => version.Commit <= at) is not { Value: { } value } newest)
                    continue;
                if (newest.TimeToLive is not { } life
                    || at.Value < newest.Commit.Value + ((ulong)life.TotalMilliseconds << Timestamp.CounterBits))
                    seen.Add($"{key}={value}");
            }

            return seen;
        }
    }
}
