using ShardForge.Storage;
using ShardForge.Storage.Lsm;
using ShardForge.Storage.Lsm.Compaction;
using ShardForge.Storage.Lsm.Manifest;
using ShardForge.Storage.Lsm.Memtables;
using ShardForge.Storage.Lsm.Reads;
using ShardForge.Storage.Lsm.Table;
using static ShardForge.Tests.Cluster.TestData;

namespace ShardForge.Tests.Storage.Lsm;

/// <summary>Merges random writes above older SSTables, and compares what each snapshot reads before and afterwards.</summary>
[FixtureLifeCycle(LifeCycle.InstancePerTestCase)]
internal sealed class TableMergeTests : EngineBench
{
    private const int KeyCount = 14, WriteCount = 36;

    [Test]
    public void A_merge_keeps_what_each_snapshot_sees_and_no_other_entry([Values] bool isFlush) => Run(isFlush, isFiltered: false);

    [Test]
    public void A_filter_drops_only_what_every_snapshot_has_passed_and_uncovers_no_older_value() => Run(isFlush: false, isFiltered: true);

    private static byte[] Key(int number) => [(byte)number];

    private static Entry? Read(List<Entry> entries, int key, ulong at) =>
        entries.Where(each => each.First <= key && key < each.End && each.Sequence <= at).MaxBy(static each => each.Sequence);

    private static TableFile[] RandomRun(Random random) => [.. Enumerable.Range(0, KeyCount / 2).Where(_ => random.Next(4) == 0)
        .Select(static i => new TableFile(null!, 1, new TableSummary(1, Key(2 * i), Key((2 * i) + 1), false, 0, 0, 2, 0, 0), 0))];

    private static List<Entry> Fill(Memtable memtable, Random random)
    {
        List<Entry> entries = [];
        for (ulong sequence = 1; sequence <= WriteCount; sequence++)
        {
            int key = random.Next(KeyCount), kind = random.Next(8);
            Entry entry = new(key, key + (kind == 0 ? random.Next(1, 7) : 1), sequence, kind < 3 ? null : $"{kind}:{sequence}");
            StorageBatch batch = new();
            if (kind == 0)
                batch.DeleteRange(Key(key), Key(entry.End));
            else if (entry.Value is null)
                batch.Delete(Key(key));
            else
                batch.Put(Key(key), Bytes(entry.Value));
            memtable.Apply(batch.Encoded, sequence);
            entries.Add(entry);
        }

        return entries;
    }

    private static void Collect(TableFile table, List<Entry> points, List<Entry> ranges)
    {
        table.AddReference();
        using (LevelCursor cursor = new(new TableRun([table]), fillCache: false))
        {
            for (cursor.SeekFirst(); cursor.IsValid; cursor.MoveNext())
            {
                string? value = EntryTrailer.Kind(cursor.Trailer) == EntryKind.Put ? Text(cursor.Value.ToArray()) : null;
                points.Add(new(cursor.Key[0], cursor.Key[0] + 1, EntryTrailer.Sequence(cursor.Trailer), value));
            }
        }

        ranges.AddRange(table.Reader.Tombstones.Select(static each => new Entry(each.Start[0], each.End[0], each.Sequence, null)));
        table.Release();
    }

    private void Run(bool isFlush, bool isFiltered)
    {
        Files.CreateDirectory(Root);
        using LsmEnvironment environment = new(Unlogged, Quiet, static () => { });
        using VersionSet versions = VersionSet.Create(Files, Root, environment.Files, suffixBytes: 0);
        LsmContents contents = new(environment) { Versions = versions };
        TableOutputs outputs = new(environment, contents, new LsmHealth(environment, contents));
        for (int seed = 0; seed < 60; seed++)
        {
            Random random = new(seed);
            Memtable memtable = contents.NewMemtable(0);
            List<Entry> written = Fill(memtable, random), points = [], ranges = [];
            ulong[] snapshots = [.. Enumerable.Range(0, seed % 4).Select(_ => (ulong)random.Next(1, WriteCount)).Distinct().Order()];
            ulong[] readers = [.. snapshots, WriteCount];
            TableFile[][] deeper = [RandomRun(random), RandomRun(random)];
            MergeTask task = new()
            {
                Snapshots = snapshots,
                Deeper = isFlush ? [] : deeper,
                DropsDeletes = !isFlush,
                ZeroesSequences = !isFlush && seed % 3 > 0,
                TableBytes = seed % 5 == 0 ? long.MaxValue : 60,
                VersionSuffixBytes = 0,
                Filter = isFiltered ? new DropsSevens() : null,
            };
            VersionEdit edit = new();
            foreach (MergeTask part in task.SplitAt([Key(random.Next(1, 7)), Key(random.Next(6, KeyCount))]))
            {
                using MemtableCursor cursor = memtable.NewCursor();
                outputs.Write(part, cursor, memtable.GetWholeTombstones(), edit, level: 1, static _ => { }, CancellationToken.None);
            }

            memtable.Release();
            TableFile[] tables = [.. edit.Added.Select(added => new TableFile(environment.Files, added.Number, added.Table, 0))];
            Array.ForEach(tables, table => Collect(table, points, ranges));
            Assert.That(tables.Zip(tables.Skip(1)).All(static it => it.First.End.AsSpan().SequenceCompareTo(it.Second.Smallest) <= 0));
            Assert.That(task.ZeroesSequences || points.TrueForAll(static each => each.Sequence > 0), $"seed {seed}");
            List<Entry> merged = [.. points, .. ranges];
            Assert.That(points.Where(each => !readers.Any(at => Read(merged, each.First, at) == each)), Is.Empty, $"seed {seed}");
            foreach (ulong at in readers)
            {
                Assert.That(
                    Enumerable.Range(0, KeyCount).Select(key => ValueOf(key, Read(merged, key, at), filters: false)),
                    Is.EqualTo(Enumerable.Range(0, KeyCount).Select(key => ValueOf(key, Read(written, key, at), isFiltered))),
                    $"seed {seed} at {at}");
            }

            string? ValueOf(int key, Entry? entry, bool filters) =>
                entry is null ? (deeper.Any(run => run.Any(table => table.Smallest[0] / 2 == key / 2)) ? "older" : null)
                : filters && entry.Sequence <= readers[0] && entry.Value is ['7', ..] ? null : entry.Value;
        }
    }

    private sealed record Entry(int First, int End, ulong Sequence, string? Value);

    private sealed class DropsSevens : ICompactionFilter
    {
        public CompactionVerdict Decide(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, bool isBottom) =>
            value[0] == '7' ? CompactionVerdict.Drop : CompactionVerdict.Keep;
    }
}
