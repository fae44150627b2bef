using ShardForge.Mvcc;
using ShardForge.Storage;
using ShardForge.Tests.Replication;
using static ShardForge.Tests.Replication.ReplicaContents;
using static ShardForge.Tests.Replication.Requests;

namespace ShardForge.Tests.Mvcc;

/// <summary>The search for expired values finds each of them in its time, and nothing else (R27).</summary>
internal sealed class ExpiredValuesTests
{
    [Test]
    public async Task Each_value_is_found_once_it_has_expired_whether_or_not_its_key_is_kept_in_memory([Values] bool isReopened)
    {
        await using IStorageEngine engine = await OpenMemoryAsync();
        ExpiredValues values = new();
        StorageBatch batch = new();
        Dictionary<string, ulong> waiting = [];
        System.Random random = new(3);
        foreach (int number in Enumerable.Range(0, 1_500).Select(static i => i * 7 % 1_500))
        {
            byte[] key = Bytes($"{number:D4}{new string('x', number % 100 == 50 ? 600 : 0)}"), version = VersionKey(key, 5);
            ulong expiry = (ulong)random.Next(10, 100);
            batch.Put(version, VersionValue("v", expiry));
            if (number % 10 == 3) batch.Put(VersionKey(key, 6), VersionValue("written again"));
            else if (number != 7) waiting.Add(Convert.ToHexString(version), expiry);
            values.Note(new(expiry), version.AsSpan(..^MvccKey.SuffixBytes));
        }

        await engine.WriteAsync(batch);
        if (isReopened) values.Reset(hasExpiring: true);
        for (ulong now = 9; now < 100; now += 10)
        {
            // The test hides one key as a split would.
            for (int step = 0; values.IsDue(new(now)); step++)
            {
                Assert.That(step, Is.LessThan(20));
                SortedSet<byte[]> found = values.Find(engine, new(now), entriesMax: 200, static key => key[1..].StartsWith("0007"u8));
                batch.Clear();
                foreach (byte[] version in found)
                {
                    Assert.That(waiting.Remove(Convert.ToHexString(version), out ulong expiry) && expiry <= now);
                    batch.Delete(version);
                }

                if (batch.Count > 0) await engine.WriteAsync(batch);
            }

            Assert.That(waiting.Values.Count(expiry => expiry <= now), Is.Zero);
        }

        Assert.That(values.HasAny, Is.False);
    }

    [Test]
    public async Task Keys_that_were_due_during_a_failed_read_are_found_by_the_next_call()
    {
        HookedEngineFactory hooks = new(StorageEngines.InMemory());
        await using IStorageEngine engine = await hooks.OpenAsync(new StorageEngineContext { VersionSuffixBytes = MvccKey.SuffixBytes });
        ExpiredValues values = new();
        byte[][] versions = [VersionKey([1], 5), VersionKey([2], 5)];
        foreach (byte[] version in versions)
        {
            await engine.PutAsync(version, VersionValue("v", expiry: 10));
            values.Note(new(10), version.AsSpan(..^MvccKey.SuffixBytes));
        }

        hooks.OnScan = static _ => throw new IOException("The read failed.");
        Assert.Throws<IOException>(() => values.Find(engine, new(10), entriesMax: 10, static _ => false));
        hooks.OnScan = static _ => { };
        Assert.That(values.Find(engine, new(10), entriesMax: 10, static _ => false), Is.EqualTo(versions));
    }

    [Test]
    public async Task A_search_takes_bounded_steps_and_spends_none_on_the_rows_of_user_tables()
    {
        await using IStorageEngine engine = await OpenMemoryAsync();
        for (byte i = 1; i <= 20; i++)
        {
            if (i <= 6) await engine.PutAsync(VersionKey([i], 5), VersionValue("v", expiry: 10));
            await engine.PutAsync(VersionKey(NamespaceKey.Create(KeyNamespace.Tables, [0x81, 100, i], default), 5), VersionValue("row"));
        }

        ExpiredValues values = new();
        values.Reset(hasExpiring: true);
        List<int> counts = [];
        while (values.IsDue(new(10)) && counts.Count < 10) counts.Add(values.Find(engine, new(10), entriesMax: 4, static _ => false).Count);
        Assert.That(counts, Is.EqualTo(new[] { 4, 2 }));
    }
}
