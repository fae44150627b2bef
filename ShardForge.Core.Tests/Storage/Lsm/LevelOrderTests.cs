using ShardForge.Storage;
using ShardForge.Storage.Lsm.Compaction;
using ShardForge.Storage.Lsm.Manifest;
using ShardForge.Storage.Lsm.Reads;
using ShardForge.Storage.Lsm.Table;

namespace ShardForge.Tests.Storage.Lsm;

/// <summary>Plans compactions of random levels. None may put the versions of a key below older ones or above newer ones (R26).</summary>
internal sealed class LevelOrderTests
{
    private static readonly LsmOptions s_options = TinyLsm.Options with { LevelZeroSlowdownTables = 4, TableBytes = 1024 };

    [Test]
    public void R26_An_automatic_compaction_keeps_the_order_of_ages_and_knows_all_older_SSTables([Values] LsmCompactionStyle style)
    {
        int count = 0;
        for (int seed = 0; seed < 300; seed++)
        {
            LsmVersion version = RandomVersion(new(seed));
            List<CompactionPick> running = [];
            while (CompactionPicker.Pick(version, s_options with { CompactionStyle = style }, running, seed % 2 == 0) is { } pick)
            {
                Check(version, pick, seed);
                running.Add(pick);
                TableFile[] taken = [.. running.SelectMany(static each => each.Tables)];
                Assert.That(taken.Distinct().Count(), Is.EqualTo(taken.Length), $"seed {seed}");
                count++;
            }
        }

        Assert.That(count, Is.GreaterThan(50));
    }

    [Test]
    public void R26_A_merge_within_level_zero_knows_all_older_SSTables()
    {
        for (int seed = 0; seed < 100; seed++)
        {
            LsmVersion version = RandomVersion(new(seed));
            if (RunPicker.PickWithinLevelZero(version, s_options, []) is { } pick)
                Check(version, pick, seed);
        }
    }

    [Test]
    public void R26_The_steps_of_a_manual_compaction_keep_the_order_of_ages_and_rewrite_every_SSTable_of_the_range()
    {
        for (int seed = 0; seed < 200; seed++)
        {
            Random random = new(seed);
            LsmVersion version = RandomVersion(random);
            byte first = (byte)random.Next(30), end = (byte)(first + random.Next(1, 30));
            ManualCompaction manual = new(KeyRange.Between(new[] { first }, new[] { end }), s_options, null, CancellationToken.None);
            ulong number = 1_000;
            manual.Begin(version, number);
            while (manual.Next(version) is { } pick)
            {
                Check(version, pick, seed);
                Assert.That(number++, Is.LessThan(1_200), $"seed {seed}");
                TableFile[] inputs = [.. pick.Tables];
                TableFile[] outputs = pick.IsMove ? inputs
                    : [Table(number, inputs.Min(static it => it.Smallest[0]), inputs.Max(static it => it.End[0]), pick.Bytes, 0)];
                TableFile[][] levels = Array.ConvertAll(version.Levels, level => level.Except(inputs).ToArray());
                levels[pick.OutputLevel] = [.. levels[pick.OutputLevel].Concat(outputs).OrderBy(static table => table.Smallest[0])];
                version = new(levels);
                manual.Advance(pick);
            }

            Assert.That(version.Levels.SelectMany(static level => level)
                .Where(table => table.Number < 1_000 && table.Smallest[0] < end && table.End[0] >= first), Is.Empty, $"seed {seed}");
        }
    }

    [Test]
    public void A_run_finds_the_SSTable_of_a_key_when_bounds_share_long_prefixes()
    {
        byte[][] keys = [.. from head in new byte[][] { [], [0], [7], [7, 0], [255] }
                            from zeros in new[] { 0, 7, 8, 9 }
                            from tail in new byte[][] { [0], [1], [255] }
                            select (byte[])[.. head, .. new byte[zeros], .. tail]];
        keys = [.. keys.Distinct(ByteOrder.Instance).Order(ByteOrder.Instance)];
        for (int seed = 0; seed < 100; seed++)
        {
            Random random = new(seed);
            byte[][] bounds = [.. keys.Skip(random.Next(keys.Length - 1)).Take(random.Next(1, 30))];
            TableFile[] tables = [.. bounds.Chunk(3).Select(static some =>
                new TableFile(null!, 1, new TableSummary(1, some[0], some[some.Length / 2], false, 1, 1, 1, 0, 0), suffixBytes: 0))];
            TableRun run = new(tables);
            Assert.That(keys.Where(key => run.FindTable(key) != Array.Find(tables, table => Has(table, key))), Is.Empty, $"seed {seed}");
        }

        static bool Has(TableFile table, byte[] key) => KeyRange.Between(table.Smallest, table.End).Contains(key);
    }

    private static void Check(LsmVersion version, CompactionPick pick, int seed)
    {
        List<(int Level, TableFile Table)> all = [.. version.Levels.SelectMany(static (tables, at) => tables.Select(it => (at, it)))];
        HashSet<TableFile> inputs = [.. pick.Tables], older = [.. pick.Older.SelectMany(static run => run)];
        int newest = all.FindIndex(each => inputs.Contains(each.Table));
        foreach ((int place, (int level, TableFile other)) in all.Index())
        {
            foreach ((int inputPlace, (_, TableFile input)) in all.Index())
            {
                if (!inputs.Contains(input) || input == other || input.Smallest[0] > other.End[0] || other.Smallest[0] > input.End[0])
                    continue;
                bool isRight = inputs.Contains(other) ? !pick.IsMove
                    : place < inputPlace ? level < pick.OutputLevel || (pick.OutputLevel == 0 && place < newest)
                    : older.Contains(other) && (level > pick.OutputLevel || pick.OutputLevel == 0);
                if (!isRight)
                    Assert.Fail($"With seed {seed}, SSTable {input.Number} passes {other.Number} on its way to level {pick.OutputLevel}.");
            }
        }
    }

    private static LsmVersion RandomVersion(Random random)
    {
        ulong number = 999;
        TableFile[][] levels = new TableFile[LsmOptions.LevelCount][];
        int sizeMax = 100 << random.Next(8);
        levels[0] = [.. Enumerable.Range(0, random.Next(7)).Select(_ => Next(random.Next(40), 100 << random.Next(4)))];
        for (int level = 1; level < levels.Length; level++)
        {
            List<TableFile> tables = [];
            for (int at = random.Next(3) == 0 ? 40 : random.Next(20); at < 40; at = tables[^1].End[0] + random.Next(1, 9))
                tables.Add(Next(at, sizeMax * level));
            levels[level] = [.. tables];
        }

        return new(levels);

        TableFile Next(int first, int bytesMax) => Table(--number, first, first + random.Next(9), random.Next(1, bytesMax), random.Next(3));
    }

    // The first byte is the key, and the second its version, so two SSTables can share a key although their bounds do not overlap.
    private static TableFile Table(ulong number, int first, int last, long bytes, int suffix) => new(null!, number,
        new TableSummary(bytes, [(byte)first, (byte)suffix], [(byte)last, (byte)suffix], false, number, number, 1, 0, 0), suffixBytes: 1);
}
