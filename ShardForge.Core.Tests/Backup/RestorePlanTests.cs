using ShardForge.Backup;
using ShardForge.Backup.Catalog;
using ShardForge.Backup.Restore;
using ShardForge.Backup.Runs;
using static ShardForge.Tests.Backup.WrittenChain;

namespace ShardForge.Tests.Backup;

/// <summary>Tests which files a restore chooses, and how it reads them.</summary>
public sealed class RestorePlanTests
{
    [Test]
    public void A_moment_is_planned_from_the_latest_backup_whose_cluster_has_archived_every_step_to_it()
    {
        Random random = new(7);
        for (int round = 0; round < 100; round++)
        {
            BackupManifest[] backups = [.. Enumerable.Range(0, 3).Select(i => new BackupManifest
            {
                Chain = "c",
                Name = $"{i}",
                Cluster = random.Next(4) == 0 ? Theirs : Ours,
                Timestamp = (ulong)((6 * i) + random.Next(1, 7)),
                Keys = 0,
                Bytes = 0,
                Objects = [],
                Details = [],
            })];
            ArchiveSpan[] spans = [.. Enumerable.Range(0, 9).Select(_ => (ulong)random.Next(20)).Order().Select(after =>
                new ArchiveSpan("", after, after + (ulong)random.Next(1, 6), (random.Next(4) == 0 ? Theirs : Ours)[..8]))];
            ulong newest = 0;
            for (ulong moment = 1; moment < 26; moment++)
            {
                RestoreTarget target = new(new Timestamp(moment), new Timestamp(moment));
                if (backups.LastOrDefault(backup => Reaches(backup, spans, moment)) is not { } from)
                {
                    Assert.Throws<HistoryGoneException>(() => RestorePlan.Find("c", backups, spans, target));
                    continue;
                }

                RestorePlan plan = RestorePlan.Find("c", backups, spans, target);
                Assert.That((plan.Target.Value, plan.Backups.Single().Name), Is.EqualTo((newest = moment, from.Name)));
                Assert.That(Reaches(from, plan.Spans, moment));
                Assert.That(plan.Spans.Any(span => Reaches(from, plan.Spans.Except([span]), moment)), Is.False, "each one is needed");
            }

            Assert.That(RestorePlan.Find("c", backups, spans, target: null).Target.Value, Is.EqualTo(newest));
        }

        static bool Reaches(BackupManifest from, IEnumerable<ArchiveSpan> spans, ulong moment) => from.Timestamp <= moment
            && Enumerable.Range((int)from.Timestamp, (int)(moment - from.Timestamp))
                .All(step => spans.Any(span => span.IsOf(from.Cluster) && span.After <= (ulong)step && (ulong)step < span.UpTo));
    }

    [Test]
    public async Task A_moment_out_of_reach_names_its_neighbours_and_a_time_means_the_end_of_its_millisecond()
    {
        WrittenChain chain = new();
        BackupManifest first = await chain.BackUpAsync(0), second = await chain.BackUpAsync(1, first);
        await chain.ArchiveAsync(0, 3);
        await chain.BackUpAsync(9, await chain.BackUpAsync(7));
        await Assert.ThatAsync(() => FindAsync(chain, 5), Throws.TypeOf<HistoryGoneException>()
            .With.Message.Contains($"Nearest before: {Hour(3).Time:O}; nearest after: {Hour(7).Time:O}"));
        RestorePlan plan = (await FindAsync(chain, 2)).Plan;
        Assert.That((plan.Target.Time, plan.Target.Next.Time), Is.EqualTo((Hour(2).Time, Hour(2).Time.AddMilliseconds(1))));
        Assert.That(plan.Backups[^1].Name, Is.EqualTo(second.Name));
        Assert.That((await FindAsync(chain, 2, last: first.Name)).Plan.Backups.Single().Name, Is.EqualTo(first.Name));
    }

    [Test]
    public async Task The_newest_state_is_never_silently_an_older_one([Values("table", "manifest", "base", "segment", "end")] string lost)
    {
        WrittenChain chain = new();
        await chain.BackUpAsync(0);
        await chain.ArchiveAsync(0, 1);
        string missing;
        if (lost is "segment" or "end")
        {
            missing = (await chain.ArchiveAsync(1, 2))[lost == "end" ? 2 : 1];
        }
        else
        {
            BackupManifest later = await chain.BackUpAsync(2);
            missing = lost == "table" ? TableOf(later, 1) : $"{later.Folder}/manifest.json";
            if (lost == "base")
            {
                await chain.BackUpAsync(3, later);
                chain.Lose(chain.NamesOf(later));
            }
        }

        chain.Lose(missing);
        PlanSearch search = new(await chain.ReadAsync(), KeyRange.All, null);
        await Assert.ThatAsync(() => search.FindNewestAsync(default),
            Throws.TypeOf<CorruptionException>().With.Message.Contains(missing).And.Message.Contains($"restores is {Hour(1).Time:O}"));
        Assert.That((await FindAsync(chain, 1)).Plan.Target, Is.EqualTo(Hour(1)));
    }

    [Test]
    public async Task A_range_needs_only_its_own_tables_and_an_overlapping_segment_replaces_a_broken_one()
    {
        WrittenChain chain = new();
        BackupManifest backup = await chain.BackUpAsync(0);
        chain.Lose(TableOf(backup, 1), (await chain.ArchiveAsync(0, 3))[0]);
        string[] first = await chain.ArchiveAsync(0, 2), second = await chain.ArchiveAsync(2, 3);
        PlanReader reader = await new PlanSearch(await chain.ReadAsync(), KeyRange.Prefix("a"), null).FindNewestAsync(default);
        Assert.That(reader.Tables.Select(static table => $"{table.Folder}/{table.Object.Name}"),
            Is.EqualTo(new[] { TableOf(backup, 0), first[0], first[1], second[0], second[1] }));
        await Assert.ThatAsync(() => FindAsync(chain, 3), Throws.TypeOf<CorruptionException>().With.Message.Contains(TableOf(backup, 1)));

        RestoreNote note = new RestoreNote("c", backup.Name, 0, []).After([.. reader.Tables.Take(2)]);
        Assert.That(note.DoneOf(reader.Tables), Is.EqualTo(2));
        Assert.That(note.DoneOf([reader.Tables[0], .. reader.Tables.Skip(3)]), Is.Zero);
        Assert.That(note.DoneOf([reader.Tables[0]]), Is.Zero);
    }

    [Test]
    public async Task A_reader_that_stops_early_waits_for_the_download_ahead()
    {
        WrittenChain chain = new();
        BackupManifest backup = await chain.BackUpAsync(0);
        PlanReader reader = await FindAsync(chain, 0);
        TaskCompletionSource held = new(TaskCreationOptions.RunContinuationsAsynchronously);
        chain.Memory.Reading = name => name == TableOf(backup, 1) ? held.Task : Task.CompletedTask;
        IAsyncEnumerator<FetchedTable> tables = reader.FetchAsync(reader.Tables, default).GetAsyncEnumerator();
        Assert.That(await tables.MoveNextAsync());
        Task ending = tables.DisposeAsync().AsTask();
        await Task.Delay(30);
        Assert.That(ending.IsCompleted, Is.False);
        held.SetException(new IOException());
        await ending;
    }

    private static async Task<PlanReader> FindAsync(WrittenChain chain, int hour, string? last = null) =>
        await new PlanSearch(await chain.ReadAsync(), KeyRange.All, null).FindAsync(RestoreTarget.Of(Hour(hour).Time), last, default);
}
