using ShardForge.Backup;
using ShardForge.Backup.Archive;
using ShardForge.Backup.Catalog;
using ShardForge.Tests.Cluster;
using ShardForge.Tests.Sql.SchemaChanges;
using static ShardForge.Tests.Backup.WrittenChain;

namespace ShardForge.Tests.Backup;

/// <summary>Tests where an archive ends and goes on, when its segments overlap, are lost, or belong to another cluster or key.</summary>
public sealed class ArchiveStartTests
{
    private static readonly ArchiveOptions s_archive = new() { Chain = "c" };

    [Test]
    public async Task The_gaps_of_an_archive_are_the_hours_that_no_remaining_segment_of_its_cluster_covers()
    {
        Random random = new(4);
        for (int round = 0; round < 25; round++)
        {
            WrittenChain chain = new();
            HashSet<int> covered = [];
            int end = 0;
            for (int i = 0; i < 6; i++)
            {
                int after = random.Next(12), length = random.Next(1, 6);
                bool isOurs = random.Next(4) > 0, isLost = random.Next(4) == 0;
                string[] names = await chain.ArchiveAsync(after, after + length, isOurs ? Ours : Theirs);
                end = isOurs ? Math.Max(end, after + length) : end;
                if (isLost)
                    chain.Lose(names[2]);
                else if (isOurs)
                    covered.UnionWith(Enumerable.Range(after + 1, length));
            }

            int from = random.Next(6);
            ArchiveGap[] gaps = [.. (await chain.ReadAsync()).GapsAfter(Hour(from).Value, Ours)];
            Assert.That(gaps.All(static gap => gap.From < gap.To));
            Assert.That(
                gaps.SelectMany(static gap => Enumerable.Range(0, 20).Where(at => gap.From < Hour(at).Value && Hour(at).Value <= gap.To)),
                Is.EqualTo(Enumerable.Range(1, end).Where(at => at > from && !covered.Contains(at))));
        }
    }

    [Test]
    public async Task An_archive_goes_on_from_the_furthest_segment_of_its_cluster_even_if_that_is_corrupt()
    {
        WrittenChain chain = new();
        await chain.BackUpAsync(1);
        await chain.ArchiveAsync(1, 2);
        string[] furthest = await chain.ArchiveAsync(2, 6);
        await chain.ArchiveAsync(3, 4);
        await chain.ArchiveAsync(5, 9, Theirs);
        ArchiveBase found = await ArchiveBase.ReadAsync(chain.Catalog, s_archive, Ours, default);
        Assert.That((found.Sent, found.Restorable, found.ProblemAt(Hour(6))), Is.EqualTo((Hour(6), Hour(6), (string?)null)));
        Assert.That(found.ProblemAt(Hour(6).Next), Does.Contain("gap"));

        chain.Flip(furthest[2]);
        found = await ArchiveBase.ReadAsync(chain.Catalog, s_archive, Ours, default);
        Assert.That((found.Sent, found.Restorable), Is.EqualTo((Hour(6), Hour(2))));

        await chain.BackUpAsync(8, await chain.BackUpAsync(7, await chain.BackUpAsync(5)));
        found = await ArchiveBase.ReadAsync(chain.Catalog, s_archive, Ours, default);
        Assert.That(found.Restorable, Is.EqualTo(Hour(8)));
        Assert.That(found.LaterBackups, Is.EqualTo(new[] { Hour(7), Hour(8) }));
    }

    [Test]
    public async Task Segments_with_an_earlier_key_count_neither_as_sent_nor_as_restorable()
    {
        WrittenChain chain = new();
        BackupEncryption old = Key("old"), now = Key("now");
        await chain.BackUpAsync(1, key: old);
        await chain.ArchiveAsync(1, 5, key: old);
        await chain.BackUpAsync(3, key: now);
        ArchiveBase found = await ArchiveBase.ReadAsync(chain.Catalog, s_archive with { Encryption = now }, Ours, default);
        Assert.That((found.Sent.IsZero, found.Restorable), Is.EqualTo((true, Hour(3))));
    }

    [Test]
    [Category("Slow")]
    public async Task A_segment_loses_no_change_when_any_of_its_uploads_fails(
        [Values("c/archive/tables/", "c/archive/0", "c/known-segments/")] string prefix)
    {
        MemoryStore store = new();
        ShardForgeConfig config = new() { Durable = false, ShardCount = 2, OperationTimeout = SqlCalls.Limit };
        await using ShardForgeCluster db = await ShardForgeCluster.OpenAsync(config), target = await ShardForgeCluster.OpenAsync(config);
        await db.PutAsync("gone", "1");
        await db.BackupAsync(store, new BackupOptions { Chain = "c", BytesPerSecond = 0 });
        await db.WriteAsync(new WriteBatch().Delete("gone").Put("kept", "2"));
        await db.RunAsync("create table t as select 3 as a");
        int uploads = 0;
        store.Writing = (name, bytes) => name.StartsWith(prefix, StringComparison.Ordinal) && Interlocked.Increment(ref uploads) == 1
            ? throw new IOException() : Task.FromResult(bytes);
        BackupArchive archive = await db.StartArchiveAsync(store, s_archive);
        await archive.DisposeAsync();

        RestoreInfo done = await target.RestoreAsync(store, new RestoreOptions { Chain = "c" });
        Assert.That((done.Timestamp, archive.Problem), Is.EqualTo((archive.RestorableUntil, (string?)null)));
        Assert.That(await TestData.ScanAsync(target, KeyRange.All), Is.EqualTo(["kept=2"]));
        Assert.That(await target.RunAsync("table t"), Is.EqualTo("3"));
    }
}
