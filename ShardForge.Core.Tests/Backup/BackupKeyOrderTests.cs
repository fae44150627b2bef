using ShardForge.Backup;
using ShardForge.Backup.Catalog;
using ShardForge.Backup.Produce;
using ShardForge.Backup.Restore;
using ShardForge.Backup.Runs;
using ShardForge.Mvcc;
using static ShardForge.Tests.Backup.WrittenChain;

namespace ShardForge.Tests.Backup;

/// <summary>Tests the order of a backup, in which SQL rows follow even those user keys that are higher as bytes.</summary>
public sealed class BackupKeyOrderTests
{
    private static readonly byte[][] s_user = [[], [0], [1], [1, 0], [1, 0, 0], [0x99], [0x9A], [0xFF], [0xFF, 0xFF]];
    private static readonly byte[][] s_keys = [.. s_user, RowKey(1, 1), RowKey(1, 2), RowKey(2, 1), RowKey(3, 1)];

    [Test]
    public void A_range_needs_exactly_the_SSTables_that_overlap_it_and_covers_exactly_the_ranges_within_it()
    {
        KeyRange[] ranges =
        [
            .. s_user.Select(static key => KeyRange.From(key)),
            .. s_user.SelectMany(static (start, at) => s_user.Skip(at + 1).Select(end => KeyRange.Between(start, end))),
        ];
        foreach (KeyRange range in ranges)
        {
            for (int first = 0; first < s_keys.Length; first++)
            {
                for (int last = first; last < s_keys.Length; last++)
                {
                    bool overlaps = s_keys[first..(last + 1)].Any(key => range.ContainsOfNamespace(key));
                    Assert.That(BackupRanges.MayHave(range, s_keys[first], s_keys[last]), Is.EqualTo(overlaps), $"{range} {first} {last}");
                }
            }

            Assert.That(ranges.Where(other => BackupRanges.Covers(range, other)),
                Is.EqualTo(ranges.Where(other => Saved(range).IsSupersetOf(Saved(other)))), $"{range}");
        }

        static HashSet<byte[]> Saved(KeyRange range) => [.. s_keys.Where(key => range == KeyRange.All || range.ContainsOfNamespace(key))];
    }

    [Test]
    public void An_interrupted_backup_knows_for_each_key_the_last_call_that_has_passed_it([Values(null, 1UL)] ulong? follows)
    {
        Random random = new(3);
        Coverage coverage = Coverage.Begin(KeyRange.All, follows);
        ulong?[] model = [.. s_keys.Select(_ => follows)];
        for (ulong call = 2; call < 40; call++)
        {
            int reached = random.Next(Math.Min((int)call, s_keys.Length));
            foreach (int last in Enumerable.Range(0, reached + 1).Where(at => at == reached || random.Next(3) == 0))
                coverage = coverage.Through(s_keys[last], new Timestamp(call));
            Array.Fill(model, call, 0, reached + 1);
            Assert.That(
                s_keys.Select(key => coverage.Parts.Single(part => part.Range.ContainsOfNamespace(key)).UpTo), Is.EqualTo(model));
            Assert.That(
                coverage.LeftAt(new Timestamp(call)).SelectMany(static part => s_keys.Where(key => part.Range.ContainsOfNamespace(key))),
                Is.EqualTo(s_keys[(reached + 1)..]));
        }
    }

    [Test]
    public void A_restore_moves_only_the_rows_of_its_prefixes_and_needs_each_SSTable_that_may_have_them()
    {
        int[] moved = [9, 2, 7, 4];
        RestoreScope scope = new(keys: null, moved.Select(static table => new PrefixMove(PrefixOf(table), PrefixOf(20 - table))));
        for (int table = 1; table <= 10; table++)
        {
            Assert.That(scope.Place(RowKey(table, 5)), Is.EqualTo(moved.Contains(table) ? RowKey(20 - table, 5) : null));
            Assert.That(scope.Needs(Holding(RowKey(table, 1), RowKey(table, 9))), Is.EqualTo(moved.Contains(table)));
            Assert.That(scope.Needs(Holding([0xFF], RowKey(table, 0))), Is.EqualTo(table >= 2));
        }

        Assert.That(s_user.Select(scope.Place), Is.All.Null);
        Assert.That(new RestoreScope(KeyRange.All, []).Place(RowKey(2, 1)), Is.Null, "a row of a dropped table");

        static PlanTable Holding(byte[] first, byte[] last) =>
            new("c", new ManifestObject("t", 0, ""), null) { Details = new TableDetails(first, last, 2, 0, 0, 0, "") };
    }

    [Test]
    public async Task Versions_of_any_size_come_back_from_their_SSTables_as_they_were_added([Values(1, 1 << 20)] int tableBytes)
    {
        Random random = new(9);
        byte[][] keys = [.. s_user, .. Enumerable.Range(1, 9).Select(static i => (byte[])[0xFF, 0xFF, .. new byte[1 << i]]), RowKey(1, 1)];
        VersionRow[] rows = [.. keys.SelectMany(key => Enumerable.Range(0, random.Next(1, 4)).Select(age => VersionOf(key, age)))];
        MemoryStore store = new();
        await using RunWriter run = new(store, "c", key: null, tableBytes);
        foreach (VersionRow row in rows)
            await run.AddAsync(row, default);
        await run.FinishAsync(default);

        List<VersionRow> read = [];
        foreach ((ManifestObject part, TableDetails details) in run.Tables)
        {
            using FetchedTable table = await RunReader.FetchAsync(store, "c", part, null, new byte[part.Bytes], default);
            VersionRow[] own = [.. table.Rows()];
            Assert.That(new[] { details.First, details.Last }, Is.EqualTo(new[] { own[0].Key, own[^1].Key }));
            Assert.That((details.Rows, details.Bytes, details.ContentHash),
                Is.EqualTo(((long)own.Length, own.Sum(static row => (long)row.Key.Length + row.Value.Length), HashOf(own))));
            read.AddRange(own);
        }

        Assert.That(read.Select(Show), Is.EqualTo(rows.Select(Show)));

        VersionRow VersionOf(byte[] key, int age)
        {
            int kind = random.Next(4);
            byte[] value = new byte[kind == 0 ? 0 : (1 << random.Next(13)) - 1];
            random.NextBytes(value);
            StoredVersion version = new() { Commit = Hour(5 - age), IsDeleted = kind == 0, Expiry = kind == 1 ? Hour(9) : default };
            return new(key, version, value);
        }

        static string Show(VersionRow row) => $"{Convert.ToHexString(row.Key)} {row.Version.Commit} {row.Version.Expiry} "
            + $"{row.Version.IsDeleted} {Convert.ToHexString(row.Value.Span)}";
    }

    [Test]
    public void The_hash_of_the_content_ignores_the_order_and_nothing_else()
    {
        VersionRow one = Row("ab", Hour(1), "c"), large = Row("k", Hour(1), new string('x', 2_000));
        VersionRow[][] contents =
        [
            [], [one], [one, one], [one, large], [large], [Row("a", Hour(1), "bc")], [Row("ab", Hour(1), "d")], [Row("ax", Hour(1), "c")],
            [one with { Version = new StoredVersion { Expiry = Hour(2) } }], [Row("k", Hour(1), new string('x', 1_999) + "y")],
        ];
        Assert.That(contents.Select(HashOf), Is.Unique);
        Assert.That(HashOf([large, one]), Is.EqualTo(HashOf([one, large])));
    }

    private static string HashOf(VersionRow[] rows)
    {
        ContentHash hash = new();
        foreach (VersionRow row in rows)
            hash.Add(row.Key, row.Value.Span, row.Version.Expiry);
        return hash.ToString();
    }

    private static byte[] PrefixOf(int table) => NamespaceKey.Prefix(KeyNamespace.Tables, [(byte)table]).Start.ToArray();

    private static byte[] RowKey(int table, byte row) => NamespaceKey.Create(KeyNamespace.Tables, [(byte)table, row], new(7));
}
