using System.Buffers;
using ShardForge.Mvcc;
using ShardForge.Storage;
using ShardForge.Tests.Replication;
using static ShardForge.Tests.Replication.ReplicaContents;
using static ShardForge.Tests.Replication.Requests;

namespace ShardForge.Tests.Mvcc;

/// <summary>Reads of staged writes see the last write of each key that no savepoint has rolled back (R86, R87).</summary>
internal sealed class StagedCursorTests
{
    [Test]
    public async Task Point_reads_and_scans_match_a_model_with_several_rollbacks([Values] bool reverse)
    {
        await using IStorageEngine engine = await OpenMemoryAsync();
        StagedTransaction own = Record(1) with { RolledBack = [(10, 30), (30, 35), (60, 90)] };
        string[] keys = ["a", "b", "b\0", "c" + new string('x', 300), "d", "e"];
        List<(string Key, ulong Sequence)> writes = [];
        System.Random random = new(5);
        for (ulong sequence = 1; sequence <= 120; sequence++)
        {
            writes.Add((sequence == 70 ? "d" : keys[random.Next(4)], sequence));
            await StageAsync(engine, own, writes[^1].Key, sequence);
        }

        await StageAsync(engine, Record(2), "e", sequence: 1);
        foreach (ulong upTo in new ulong[] { 1, 10, 11, 35, 36, 60, 90, 91, ulong.MaxValue })
        {
            foreach (string key in keys)
                Assert.That(StagedKey.Find(engine, own, TableKey(key), upTo: upTo)?.Sequence, Is.EqualTo(Last(key)));
            foreach ((int first, int end) in new[] { (0, 5), (1, 3), (3, 4) })
            {
                KeyRange range = KeyRange.Between(TableKey(keys[first]), TableKey(keys[end]));
                using StagedCursor cursor = new(engine, own, range, reverse, new StorageScanOptions(), upTo);
                List<(string, ulong?)> read = [];
                while (cursor.MoveNext()) read.Insert(reverse ? 0 : read.Count, (NameOf(cursor.Key.ToArray()), cursor.Write?.Sequence));
                Assert.That(read, Is.EqualTo(keys[first..end].Select(key => (key, Last(key)))));
            }

            ulong? Last(string key) => writes
                .Where(each => each.Key == key && each.Sequence <= upTo && each.Sequence is <= 10 or (> 35 and <= 60) or > 90)
                .Max(static each => (ulong?)each.Sequence);
        }
    }

    [Test]
    public async Task The_writes_of_several_prepared_transactions_are_met_as_locks_in_key_order([Values] bool reverse)
    {
        await using IStorageEngine engine = await OpenMemoryAsync();
        StagedTransaction[] records = [Record(1), Record(2), Record(3)];
        foreach ((string key, int owner) in new[] { ("a", 0), ("b", 2), ("c", 2), ("d", 0), ("e", 2) })
            await StageAsync(engine, records[owner], key, sequence: 1);
        using IStorageSnapshot snapshot = engine.CreateSnapshot();
        using LockCursor cursor = new(engine, SortedMap.Empty, records[0].Ranges[0], reverse, Timestamp.Max, snapshot, records);
        List<string> met = [];
        while (cursor.MoveNext()) met.Insert(reverse ? 0 : met.Count, $"{NameOf(cursor.Key)}{cursor.Lock.Transaction.Low}");
        Assert.That(string.Join(' ', met), Is.EqualTo("a1 b3 c3 d1 e3"));
    }

    [Test]
    public void A_record_covers_exactly_its_ranges_and_loses_the_keys_that_are_published()
    {
        StagedTransaction record = Record(1) with { Ranges = [Between("b", "d"), Between("f", "h"), Between("j", "k")] };
        Assert.That(Covered(record), Is.EqualTo("bcfgj"));
        Assert.That("bdeg".Select(key => Covered(record.From(TableKey($"{key}")))), Is.EqualTo(new[] { "bcfgj", "fgj", "fgj", "gj" }));
        KeyRange[] ranges = [Between("a", "b"), Between("a", "c"), Between("d", "f"), Between("g", "g"), KeyRange.From(TableKey("i"))];
        Assert.That(ranges.Select(record.Overlaps), Is.EqualTo(new[] { false, true, false, false, true }));
        Assert.That(record.Overlaps(KeyRange.All), Is.False, "a range of user keys has no rows");

        static KeyRange Between(string start, string end) => KeyRange.Between(TableKey(start), TableKey(end));

        static string Covered(StagedTransaction record) => string.Concat("abcdefghijk".Where(key => record.Covers(TableKey($"{key}"))));
    }

    private static StagedTransaction Record(ulong id) => new()
    {
        Id = new(0, id),
        Phase = StagedPhase.Prepared,
        Commit = new(5),
        Ranges = [KeyRange.Between(TableKey("a"), TableKey("z"))],
    };

    private static ValueTask StageAsync(IStorageEngine engine, StagedTransaction record, string key, ulong sequence)
    {
        ArrayBufferWriter<byte> sent = new();
        SentWrites.Append(sent, sequence, level: 0, Bytes("v"), lifeMilliseconds: 0);
        byte[] engineKey = new byte[StagedKey.BytesMax(TableKey(key).Length)];
        int length = StagedKey.Write(engineKey, record.Id, TableKey(key), sequence);
        return engine.PutAsync(engineKey.AsMemory(0, length), StagedWrite.Decode(sent.WrittenMemory).Stored);
    }
}
