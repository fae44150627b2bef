using ShardForge.Mvcc;
using ShardForge.Storage;
using static ShardForge.Tests.Replication.ReplicaContents;

namespace ShardForge.Tests.Mvcc;

/// <summary>Compares the readers of versions with a model, for values that expire or are deleted, in SSTables and a memtable.</summary>
[FixtureLifeCycle(LifeCycle.InstancePerTestCase)]
internal sealed class VersionHistoryTests
{
    private const int KeyCount = 60, Last = 24;

    private readonly List<Written>[] _histories = [.. Enumerable.Range(0, KeyCount).Select(static _ => new List<Written>())];
    private bool _isTable;

    [Test]
    public async Task R27_A_range_has_changed_if_a_version_was_written_or_the_visible_one_has_expired([Values] bool isTable)
    {
        await using IStorageEngine engine = await OpenAsync(isTable, deleteShare: 30);
        using IStorageSnapshot snapshot = await SnapshotAndClearAsync(engine);
        Random random = new(1);
        for (int i = 0; i < 2_000; i++)
        {
            int first = random.Next(KeyCount - 1), hidden = first + random.Next(4);
            ulong above = (ulong)random.Next(Last), upTo = above + (ulong)random.Next(4);
            byte[] prefix = Prefix(hidden);
            bool expected = Enumerable.Range(first, 2).Any(key => key != hidden
                && (_histories[key].Exists(each => each.At > above && each.At <= upTo)
                    || (Newest(key, above) is { } seen && seen.Expiry > above && seen.Expiry <= upTo)));
            bool actual = MvccReader.HasVersionBetween(
                engine, Range(first, first + 2), new(above), new(upTo), snapshot, key => key.StartsWith(prefix));
            Assert.That(actual, Is.EqualTo(expected), $"key {first} from {above} to {upTo}");
        }
    }

    [Test]
    public async Task R250_A_scan_of_changes_returns_the_last_version_of_each_key_in_its_interval([Values] bool reverse)
    {
        await using IStorageEngine engine = await OpenAsync(isTable: false, deleteShare: 30);
        using IStorageSnapshot snapshot = await SnapshotAndClearAsync(engine);
        for (ulong after = 0; after < Last; after++)
        {
            ulong upTo = after + 1 + (after % 7), start = after;
            using MvccCursor cursor = new(engine, Range(2, 58), new(upTo), reverse, snapshot, after: new(after));
            List<Written?> read = [];
            long bytes = 0;
            while (cursor.MoveNext())
            {
                read.Insert(reverse ? 0 : read.Count, Current(cursor));
                Assert.That(cursor.SkipReadAhead(9, ref bytes), Is.Zero);
            }

            Assert.That(read, Is.EqualTo(Enumerable.Range(2, 56).Select(key => Newest(key, upTo)).Where(each => each?.At > start)));
        }
    }

    [Test]
    public async Task A_cursor_continues_at_any_key_that_it_seeks_even_after_its_end([Values] bool isTable)
    {
        await using IStorageEngine engine = await OpenAsync(isTable, deleteShare: 15);
        Random random = new(2);
        for (ulong at = 1; at <= Last; at++)
        {
            using MvccCursor cursor = new(engine, Range(0, KeyCount), new(at), reverse: false, snapshot: null);
            for (int i = 0; i < 6; i++)
            {
                int first = random.Next(KeyCount), count = random.Next(1, 45);
                List<Written> read = [];
                cursor.Seek(Key(first));
                while (read.Count < count && cursor.MoveNext()) read.Add(Current(cursor));
                Assert.That(read, Is.EqualTo(Present(first, at).Take(count)), $"from {first} at {at}");
            }
        }
    }

    [Test]
    public async Task Keys_that_are_counted_without_being_read_have_a_value_and_stay_within_the_limit([Values(1, 3, 99)] int countMax)
    {
        await using IStorageEngine engine = await OpenAsync(isTable: false, deleteShare: 15);
        await engine.CompactAsync();
        long bytes = 0;
        for (ulong at = 1; at <= Last; at++)
        {
            Written[] expected = [.. Present(0, at)];
            using MvccCursor cursor = new(engine, KeyRange.All, new(at), reverse: false, snapshot: null);
            int count = 0;
            while (cursor.MoveNext())
            {
                Assert.That(Current(cursor), Is.EqualTo(expected[count]));
                int skipped = cursor.SkipReadAhead(countMax, ref bytes);
                Assert.That(skipped, Is.InRange(0, countMax));
                count += 1 + skipped;
            }

            Assert.That(count, Is.EqualTo(expected.Length));
        }

        Assert.That(bytes, Is.Positive);
    }

    [Test]
    public async Task A_survey_ends_at_the_first_value_or_bound_and_dates_its_range_by_the_latest_delete_or_expiry()
    {
        await using IStorageEngine engine = await OpenAsync(isTable: false, deleteShare: 70);
        Random random = new(3);
        for (int i = 0; i < 400; i++)
        {
            int first = random.Next(KeyCount), end = first + random.Next(1, 12), keysMax = random.Next(1, 12);
            ulong now = Last + (ulong)random.Next(4);
            Written[] gone = [.. _histories.Take(first..end).Select(static history => history[^1])
                .TakeWhile(each => !each.IsPresentAt(now)).Take(keysMax)];
            VacantRange found = VacancySurvey.Walk(engine, Prefix(first), Prefix(end), new(now), keysMax, out _);
            Assert.That(Enumerable.Range(0, KeyCount).Where(key => found.Contains(VersionKey(Key(key), 1))),
                Is.EqualTo(Enumerable.Range(first, gone.Length)));
            ulong since = gone.Select(static each => Math.Max(each.At, each.Expiry)).DefaultIfEmpty().Max();
            Assert.That((found.Since.Value, found.KeyCount), Is.EqualTo((since, gone.Length)));
        }
    }

    [Test]
    public async Task Vacant_ranges_hide_no_value_and_no_change_from_readers_of_any_age()
    {
        await using IStorageEngine engine = await OpenAsync(isTable: false, deleteShare: 100);
        VacantRange[] vacant = [.. Enumerable.Range(0, KeyCount).Where(static key => key != 40)
            .Select(key => new VacantRange(Prefix(key), Prefix(key + 1), new(_histories[key][^1].At), 1))];
        await AddAsync(engine, [new(40, Last + 2, "late", 0), new(45, Last + 4, null, 0)]);
        vacant[44] = vacant[44] with { Since = new(Last + 4) };
        for (ulong at = 1; at <= Last + 5; at++)
        {
            foreach (bool reverse in new[] { false, true })
            {
                using MvccCursor cursor = new(engine, KeyRange.All, new(at), reverse, snapshot: null, vacant);
                List<Written> read = [];
                while (cursor.MoveNext()) read.Insert(reverse ? 0 : read.Count, Current(cursor));
                Assert.That(read, Is.EqualTo(Present(0, at)), $"at {at}");
            }

            Assert.That(MvccReader.HasVersionBetween(engine, KeyRange.All, new(at - 1), new(at), vacant: vacant),
                Is.EqualTo(_histories.Any(history => history.Exists(each => each.At == at))), $"at {at}");
        }
    }

    private byte[] Key(int number) => _isTable ? NamespaceKey.Create(KeyNamespace.Tables, [(byte)number], default) : [(byte)number];

    private byte[] Prefix(int number) => VersionKey(Key(number), 1)[..^MvccKey.SuffixBytes];

    private KeyRange Range(int first, int end) => KeyRange.Between(Key(first), Key(end));

    private Written? Newest(int key, ulong at) => _histories[key].FindLast(each => each.At <= at);

    private IEnumerable<Written> Present(int first, ulong at) =>
        Enumerable.Range(first, KeyCount - first).Select(key => Newest(key, at)).OfType<Written>().Where(each => each.IsPresentAt(at));

    private Written Current(MvccCursor cursor) => new(cursor.Key[_isTable ? NamespaceKey.HeadBytes : 0], cursor.Timestamp.Value,
        cursor.IsDeleted ? null : System.Text.Encoding.UTF8.GetString(cursor.Value), cursor.Expiry.Value);

    // Rows never expire. With a share of 100 percent, every key ends with a delete.
    private async Task<IStorageEngine> OpenAsync(bool isTable, int deleteShare)
    {
        _isTable = isTable;
        IStorageEngine engine = await StorageEngines.Lsm(new() { BlockBytes = 512 })
            .OpenAsync(new StorageEngineContext { VersionSuffixBytes = MvccKey.SuffixBytes });
        Random random = new(deleteShare);
        for (ulong at = 1; at <= Last; at++)
        {
            List<Written> versions = [];
            for (int key = 0; key < KeyCount; key++)
            {
                if (at > 1 && random.Next(key % 10 == 0 ? 1 : 6) > 0 && !(deleteShare == 100 && at == 12))
                    continue;
                bool isDelete = deleteShare == 100 ? at >= 12 : random.Next(100) < deleteShare;
                bool expires = !isDelete && !isTable && deleteShare < 100 && random.Next(3) == 0;
                versions.Add(new(key, at, isDelete ? null : $"{key}@{at}", expires ? at + (ulong)random.Next(1, 8) : 0));
            }

            await AddAsync(engine, versions);
            if (at % 7 == 0)
                await engine.FlushAsync();
        }

        return engine;
    }

    private async Task AddAsync(IStorageEngine engine, List<Written> versions)
    {
        StorageBatch batch = new();
        foreach (Written version in versions)
        {
            _histories[version.Key].Add(version);
            batch.Put(VersionKey(Key(version.Key), version.At), VersionValue(version.Value, version.Expiry));
        }

        await engine.WriteAsync(batch);
    }

    // A reader that forgets the snapshot finds nothing.
    private static async Task<IStorageSnapshot> SnapshotAndClearAsync(IStorageEngine engine)
    {
        IStorageSnapshot snapshot = engine.CreateSnapshot();
        StorageBatch batch = new();
        batch.DeleteRange([1], [255]);
        await engine.WriteAsync(batch);
        return snapshot;
    }

    private sealed record Written(int Key, ulong At, string? Value, ulong Expiry)
    {
        public bool IsPresentAt(ulong at) => Value is not null && (Expiry == 0 || at < Expiry);
    }
}
