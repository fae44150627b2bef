using System.Buffers;
using ShardForge.Mvcc;
using ShardForge.Storage;
using ShardForge.Tests.Replication;
using static ShardForge.Tests.Replication.ReplicaContents;

namespace ShardForge.Tests.Mvcc;

/// <summary>Tests which locks and staged writes a read meets, and what it learns from them.</summary>
internal sealed class LockReadTests
{
    private static readonly StagedTransaction s_staged = new()
    {
        Id = new(3, 4),
        Phase = StagedPhase.Prepared,
        Age = new(2),
        Commit = new(10),
        Ranges = [KeyRange.Between(Row(0), Row(99))],
        RolledBack = [(4, 6)],
    };

    [Test]
    public async Task A_scan_meets_the_locks_of_its_snapshot_range_and_namespace_up_to_its_timestamp([Values] bool reverse)
    {
        byte[][] keys = [[1], [2], [3], Row(1), Row(2), Row(3), NamespaceKey.Create(KeyNamespace.System, [1], default), [200], [201]];
        await using IStorageEngine engine = await OpenAsync();
        for (int i = 0; i < keys.Length; i++)
        {
            if (i != 1)
                await engine.PutAsync(LockKey(keys[i]), Lock(keys[i], Lowest(i)).Encode());
        }

        using IStorageSnapshot snapshot = engine.CreateSnapshot();
        await engine.DeleteAsync(LockKey(keys[0]));
        await engine.PutAsync(LockKey(keys[1]), Lock(keys[1], 1).Encode());
        SortedMap index = Index([.. keys.Select(static (key, i) => (key, Lowest(i)))]);
        (KeyRange Range, int[] Keys)[] cases =
        [
            (KeyRange.All, [0, 2, 7, 8]), (KeyRange.Between(keys[0], keys[2]), [0]), (KeyRange.Between(keys[2], keys[8]), [2, 7]),
            (KeyRange.From(keys[7]), [7, 8]), (KeyRange.Between(keys[3], keys[5]), [3, 4]), (KeyRange.Between(keys[4], Row(9)), [4, 5]),
        ];
        foreach ((KeyRange range, int[] inside) in cases)
        {
            for (ulong upTo = 4; upTo <= 7; upTo++)
            {
                using LockCursor cursor = new(engine, index, range, reverse, new(upTo), snapshot, []);
                List<byte[]> met = [];
                while (cursor.MoveNext())
                {
                    Assert.That(cursor.Lock.Primary, Is.EqualTo(cursor.Key));
                    met.Insert(reverse ? 0 : met.Count, cursor.Key);
                }

                Assert.That(met, Is.EqualTo(inside.Where(i => Lowest(i) <= upTo).Select(i => keys[i])));
            }
        }

        static ulong Lowest(int i) => 5 + (ulong)(i % 3);
    }

    [Test]
    public async Task R87_Locks_and_staged_writes_are_met_in_key_order_and_a_rolled_back_write_affects_no_read([Values] bool reverse)
    {
        await using IStorageEngine engine = await OpenAsync();
        byte[] locked = [1, 4, 5, 8];
        foreach (byte key in locked)
            await engine.PutAsync(LockKey(Row(key)), Lock(Row(key), 7).Encode());
        foreach ((byte key, ulong sequence) in new (byte, ulong)[] { (2, 4), (3, 7), (4, 5), (6, 6), (9, 1), (9, 5) })
            await StageAsync(engine, key, sequence);
        using IStorageSnapshot snapshot = engine.CreateSnapshot();
        await StageAsync(engine, 7, sequence: 8);
        SortedMap index = Index([.. locked.Select(static key => (Row(key), 7UL))]);
        using LockCursor cursor = new(engine, index, s_staged.Ranges[0], reverse, new(20), snapshot, [s_staged]);
        List<string> met = [];
        while (cursor.MoveNext())
        {
            if (cursor.Lock.MinimumCommit.Value <= 20)
                met.Insert(reverse ? 0 : met.Count, $"{cursor.Key[NamespaceKey.HeadBytes]}@{cursor.Lock.MinimumCommit.Value}");
        }

        Assert.That(string.Join(' ', met), Is.EqualTo("1@7 2@10 3@10 4@7 5@7 8@7 9@10"));
    }

    [Test]
    public async Task R89_A_staged_write_is_published_once_its_key_has_a_version_at_or_above_the_commit_in_the_snapshot()
    {
        await using IStorageEngine engine = await OpenAsync();
        for (byte key = 8; key <= 12; key++)
            await StageAsync(engine, key, sequence: 1);
        for (byte key = 9; key <= 11; key++)
            await engine.PutAsync(VersionKey(Row(key), key), VersionValue(key == 10 ? null : "v"));
        using IStorageSnapshot snapshot = engine.CreateSnapshot();
        await engine.PutAsync(VersionKey(Row(12), 10), VersionValue("v"));
        Assert.That(Published(StagedPhase.Committed), Is.EqualTo(new[] { 10, 11 }));
        Assert.That(Published(StagedPhase.Prepared), Is.Empty);

        List<int> Published(StagedPhase phase)
        {
            using LockCursor cursor = new(
                engine, SortedMap.Empty, s_staged.Ranges[0], reverse: false, new(20), snapshot, [s_staged with { Phase = phase }]);
            List<int> keys = [];
            while (cursor.MoveNext())
            {
                if (cursor.IsPublished())
                    keys.Add(cursor.Key[NamespaceKey.HeadBytes]);
            }

            return keys;
        }
    }

    [TestCase(StagedPhase.Open, false, 2UL, 0UL)]
    [TestCase(StagedPhase.Prepared, true, 10UL, 0UL)]
    [TestCase(StagedPhase.Committed, true, 10UL, 10UL)]
    public void R87_A_staged_write_counts_as_a_lock_from_its_prepare_and_has_a_commit_timestamp_only_after_the_commit(
        StagedPhase phase, bool affects, ulong lowest, ulong commit)
    {
        StagedTransaction record = StagedTransaction.Decode((s_staged with { Phase = phase }).Encode());
        LockRecord met = record.ToLock(Write(1, [7], life: 30));
        Assert.That((record.Affects(new(9)), record.Affects(new(10))), Is.EqualTo((false, affects)));
        Assert.That((met.MinimumCommit.Value, met.CommittedAt.Value, met.Start.Value), Is.EqualTo((lowest, commit, 2UL)));
        Assert.That((met.Transaction, met.LifeMilliseconds, StagedTransaction.IsStaged(met)), Is.EqualTo((s_staged.Id, 30L, true)));
        Assert.That(new[] { met.Value, record.ToLock(Write(1, [], 0)).Value, record.ToLock(Write(1, null, 0)).Value },
            Is.EqualTo(new byte[]?[] { [7], [], null }));
    }

    [Test]
    public void R27_A_value_that_is_read_through_a_lock_expires_when_its_version_will()
    {
        Timestamp commit = new(900), expiry = new(900 + (5UL << Timestamp.CounterBits));
        LockRecord met = Lock([1], 100) with { Value = [7], LifeMilliseconds = 5 };
        Assert.That(VersionHeader.ExpiryAfter(commit, 5), Is.EqualTo(expiry));
        Assert.That((met.ValueAt(expiry.Previous, commit), met.ValueAt(expiry, commit)), Is.EqualTo((met.Value, (byte[]?)null)));
    }

    [Test]
    public void R20_Of_two_transactions_exactly_one_is_older_even_if_they_began_together()
    {
        LockRecord[] locks = [.. from start in new ulong[] { 1, 2 }
                                 from high in new ulong[] { 1, ulong.MaxValue }
                                 from low in new ulong[] { 1, 2 }
                                 select Lock([1], 9 - start) with { Start = new(start), Transaction = new(high, low) }];
        Assert.That(locks.Select(other => locks.Count(each => LockRecord.IsOlder(each.Start, each.Transaction, other))),
            Is.EqualTo(Enumerable.Range(0, locks.Length)));
    }

    private static byte[] Row(byte number) => NamespaceKey.Create(KeyNamespace.Tables, [number], default);

    private static ValueTask<IStorageEngine> OpenAsync() =>
        StorageEngines.InMemory().OpenAsync(new StorageEngineContext { VersionSuffixBytes = MvccKey.SuffixBytes, WriteAheadLog = false });

    private static LockRecord Lock(byte[] key, ulong lowest) =>
        new() { MinimumCommit = new(lowest), Transaction = new(1, 2), Start = new(1), Primary = key };

    private static byte[] LockKey(byte[] key)
    {
        byte[] engineKey = new byte[MvccKey.BytesMax(key.Length)];
        return engineKey[..MvccKey.WriteLock(engineKey, key)];
    }

    private static SortedMap Index((byte[] Key, ulong Lowest)[] locks)
    {
        SortedMapLeaf leaf = new(new object()) { Count = locks.Length };
        for (int i = 0; i < locks.Length; i++)
            leaf.Entries[i] = new(locks[i].Key, LockCursor.EncodeLowest(new(locks[i].Lowest)));
        return new(leaf, locks.Length, bytes: 0);
    }

    private static StagedWrite Write(ulong sequence, byte[]? value, long life)
    {
        ArrayBufferWriter<byte> sent = new();
        SentWrites.Append(sent, sequence, level: 1, value, life);
        return StagedWrite.Decode(sent.WrittenMemory);
    }

    private static ValueTask StageAsync(IStorageEngine engine, byte key, ulong sequence)
    {
        byte[] engineKey = new byte[StagedKey.BytesMax(Row(key).Length)];
        int length = StagedKey.Write(engineKey, s_staged.Id, Row(key), sequence);
        return engine.PutAsync(engineKey.AsMemory(0, length), Write(sequence, [key], life: 0).Stored);
    }
}
