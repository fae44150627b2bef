using Microsoft.Extensions.Logging.Abstractions;
using ShardForge.Backup;
using ShardForge.Backup.Catalog;
using ShardForge.Backup.Restore;
using ShardForge.Backup.Schedule;
using ShardForge.Tests.Cluster;
using ShardForge.Tests.Sql.SchemaChanges;
using ShardForge.Transactions;
using ShardForge.Transactions.History;
using static ShardForge.Tests.Backup.WrittenChain;

namespace ShardForge.Tests.Backup;

/// <summary>Tests the holds, leases and records that backups, restores and the schedule keep in the cluster.</summary>
public sealed class BackupBookkeepingTests
{
    private static readonly BackupSchedule s_daily = new("main", "c", TimeSpan.FromDays(1), TimeSpan.FromDays(7), null, IsArchiving: false);
    private static readonly RestoreOptions s_restore = new() { Chain = "c" };

    [Test]
    public void A_cancelled_backup_is_put_off_an_interrupted_one_is_due_and_a_failed_one_is_overdue()
    {
        ScheduleRecord fresh = new("main", "c", Hour(1).Time), made = fresh with { LastBackup = Hour(10).Time, LastFull = Hour(2).Time };
        Assert.That(FirstHours(fresh), Is.EqualTo((1, 13, 169)));
        Assert.That(FirstHours(made), Is.EqualTo((34, 46, 170)));
        Assert.That(FirstHours(made with { CancelledAt = Hour(35).Time }), Is.EqualTo((41, 46, 170)));
        Assert.That(FirstHours(made with { BegunOn = "n" }), Is.EqualTo((0, 46, 170)));
        Assert.That(FirstHours(made with { FailedOn = "n" }), Is.EqualTo((34, 34, 170)));
        BackupSchedule often = s_daily with { Interval = TimeSpan.FromSeconds(1) };
        Assert.That(often.IsOverdue(fresh, fresh.Since.AddSeconds(59)), Is.False);
        Assert.That(often.IsOverdue(fresh, fresh.Since.AddSeconds(60)), Is.True);

        static (int Due, int Overdue, int Full) FirstHours(ScheduleRecord record) =>
            (First(record, s_daily.IsDue), First(record, s_daily.IsOverdue), First(record, s_daily.NeedsFull));

        static int First(ScheduleRecord record, Func<ScheduleRecord, DateTimeOffset, bool> holds) =>
            Enumerable.Range(0, 200).First(hour => holds(record, Hour(hour).Time));
    }

    [Test]
    public async Task The_record_of_the_schedule_starts_anew_with_another_store_or_chain_and_ignores_the_old_one([Values] bool isChain)
    {
        await using ShardForgeCluster db = await OpenAsync();
        StoreClient client = db.Node.Client;
        await ScheduleRecord.ReadAsync(client, s_daily, default);
        await ScheduleRecord.ChangeAsync(client, s_daily, static record => record with { FailedOn = "n" }, default);
        Assert.That((await ScheduleRecord.ReadAsync(client, s_daily, default)).FailedOn, Is.EqualTo("n"));
        BackupSchedule next = isChain ? s_daily with { Chain = "d" } : s_daily with { Store = "other" };
        ScheduleRecord fresh = await ScheduleRecord.ReadAsync(client, next, default);
        await ScheduleRecord.ChangeAsync(client, s_daily, static record => record with { LastBackup = Hour(0).Time }, default);
        Assert.That(await ScheduleRecord.ReadAsync(client, next, default),
            Is.EqualTo(new ScheduleRecord(next.Store!, next.Chain, fresh.Since)));
    }

    [Test]
    public async Task A_chain_keeps_one_hold_and_no_lease_and_a_failed_backup_keeps_another_hold_until_the_next()
    {
        MemoryStore store = new();
        await using ShardForgeCluster db = await OpenAsync();
        await db.PutAsync("k", "v");
        BackupOptions options = new() { Chain = "c" };
        await db.BackupAsync(store, options);
        await db.BackupAsync(store, options with { Full = true });
        await HoldsAsync(db, "backup/c Deletes");
        await Assert.ThatAsync(
            () => db.BackupAsync(store, options with { Encryption = Key("k") }), Throws.TypeOf<ConfigurationException>());
        await HoldsAsync(db, "backup/c Deletes");
        store.Writing = static (_, _) => throw new IOException();
        await Assert.ThatAsync(() => db.BackupAsync(store, options), Throws.TypeOf<IOException>());
        await HoldsAsync(db, "backup/c Deletes", "backup/c/unfinished Deletes");
        store.Writing = null;
        await db.BackupAsync(store, options);
        await HoldsAsync(db, "backup/c Deletes");
        Assert.That(await new SystemNotes(db.Node.Client).ReadAsync("lease/backup/c", default), Is.Null);
    }

    [Test]
    [Category("Slow")]
    public async Task A_held_lease_is_lost_to_its_successor_and_does_not_release_that_one()
    {
        await using ShardForgeCluster db = await OpenAsync();
        SystemNotes notes = new(db.Node.Client);
        byte[] successor = TestData.Bytes($$"""{"Owner":"next","UntilMilliseconds":{{long.MaxValue}},"Told":42}""");
        await using (HeldLease held = await HeldLease.TryTakeAsync(db.Node.Client, "job", patience: null, default))
        {
            await notes.ChangeAsync("lease/job", _ => successor, default);
            await TestData.UntilAsync(() => held.Lost.IsCancellationRequested, SqlCalls.Limit, "the renewal fails");
        }

        ClusterLease third = new(db.Node.Client, "job");
        Assert.That((await third.TryHoldAsync(telling: 1, default), third.Told), Is.EqualTo((false, 42UL)));
        await using HeldLease impatient = await HeldLease.TryTakeAsync(db.Node.Client, "job", TimeSpan.Zero, default);
        Assert.That(impatient.IsHeld, Is.False);
    }

    [Test]
    public async Task The_record_of_a_restore_belongs_to_its_scope_and_fences_off_an_earlier_caller()
    {
        RestoreOptions[] scopes =
        [
            s_restore, s_restore with { Range = KeyRange.Prefix("a") }, s_restore with { Range = KeyRange.From("a"u8.ToArray()) },
            s_restore with { Tables = ["a"] }, s_restore with { Tables = ["a", "b"] }, s_restore with { Tables = ["a"], Database = "d" },
            s_restore with { Database = "d" }, s_restore with { TargetDatabase = "d" },
            s_restore with { Database = "d", TargetDatabase = "e" },
        ];
        Assert.That(scopes.Select(RestoreRecord.NameOf), Is.Unique);
        Assert.That(RestoreRecord.NameOf(s_restore with { Tables = ["b", "a"] }), Is.EqualTo(RestoreRecord.NameOf(scopes[4])));

        await using ShardForgeCluster db = await OpenAsync();
        RestoreRecord record = new(db.Node.Client, RestoreRecord.NameOf(s_restore));
        RestoreNote first = await record.ReplaceAsync(null, new RestoreNote("c", "b", 1, []), null, default);
        RestoreNote second = await record.ReplaceAsync(first, first, null, default);
        await Assert.ThatAsync(() => record.ReplaceAsync(first, first, null, default), Throws.InvalidOperationException);
        Assert.That((await record.RemoveAsync(default), await record.RemoveAsync(default)), Is.EqualTo((true, false)));
        await Assert.ThatAsync(() => record.ReplaceAsync(second, second, null, default), Throws.InvalidOperationException);
    }

    [Test]
    public async Task An_interrupted_restore_is_resumed_only_by_a_call_for_its_moment_and_counts_what_each_call_wrote()
    {
        WrittenChain chain = new();
        await chain.BackUpAsync(0);
        BackupManifest backup = await chain.BackUpAsync(1);
        await chain.BackUpAsync(2);
        await using ShardForgeCluster db = await OpenAsync();
        RestoreOptions options = s_restore with { At = Hour(1).Time };
        chain.Memory.Reading = name => name == TableOf(backup, 1) ? throw new IOException() : Task.CompletedTask;
        await Assert.ThatAsync(() => db.RestoreAsync(chain, options), Throws.TypeOf<IOException>());
        foreach (int hour in new[] { 0, 2 })
        {
            await Assert.ThatAsync(() => db.RestoreAsync(chain, options with { At = Hour(hour).Time }),
                Throws.InvalidOperationException.With.Message.Contains("did not finish"));
        }

        chain.Memory.Reading = name => name == TableOf(backup, 0) ? throw new IOException() : Task.CompletedTask;
        RestoreInfo done = await db.RestoreAsync(chain, options);
        Assert.That((done.Timestamp, done.Keys, done.Bytes, done.TotalKeys, done.TotalBytes), Is.EqualTo((Hour(1), 1L, 2L, 2L, 4L)));
        await HoldsAsync(db);
        await Assert.ThatAsync(() => db.RestoreAsync(chain, options), Throws.InvalidOperationException.With.Message.Contains("not empty"));
    }

    [Test]
    public async Task A_restore_warns_of_other_clusters_an_unused_key_and_without_a_moment_of_what_it_cannot_reach([Values] bool hasMoment)
    {
        WrittenChain chain = new();
        await chain.BackUpAsync(0, cluster: Theirs);
        await chain.BackUpAsync(1);
        await chain.ArchiveAsync(2, 3, isFirst: true);
        await chain.ArchiveAsync(4, 5, new string('c', 32));
        await using ShardForgeCluster db = await OpenAsync();
        await Assert.ThatAsync(() => db.RestoreAsync(chain, s_restore), Throws.InvalidOperationException.With.Message.Contains("a gap"));
        RestoreInfo done = await db.RestoreAsync(
            chain, s_restore with { Encryption = Key("k"), At = hasMoment ? Hour(1).Time : null, AcceptDifferences = !hasMoment });
        string[] expected = [$"also has backups of {Theirs}", "is not encrypted", "a gap from", "changes of another cluster"];
        Assert.That(done.Warnings, Has.Count.EqualTo(hasMoment ? 2 : 4));
        foreach (string text in expected.Take(done.Warnings.Count))
            Assert.That(done.Warnings, Has.One.Contains(text));

        RestoreOptions ranged = s_restore with { Range = KeyRange.Prefix("x") };
        RestoreOptions[] contradictions =
            [ranged with { At = Hour(1).Time, AtTimestamp = Hour(1) }, ranged with { Tables = ["t"] }, ranged with { Database = "d" }];
        foreach (RestoreOptions options in contradictions)
            await Assert.ThatAsync(async () => await db.RestoreAsync(chain, options), Throws.ArgumentException);
    }

    [Test]
    [Category("Slow")]
    public async Task Turning_the_scheduled_archive_off_or_to_another_chain_releases_its_hold()
    {
        await using ShardForgeCluster db = await OpenAsync();
        ScheduledArchive archive = new(
            db.Node.Client, static () => Hour(0).Time, NullLogger.Instance);
        NamedStore store = new(new MemoryStore(), null);
        try
        {
            foreach (string chain in new[] { "c", "d" })
            {
                ScheduleRecord record = new("main", chain, Hour(0).Time);
                await archive.UpdateAsync(store, record, Ours, obstacle: null, default);
                await HoldsAsync(db, $"archive/{chain} History");
                Assert.That(archive.FindProblem(record), Is.Null, "an archive that waits for the first backup has not stopped");
            }

            await archive.UpdateAsync(null, null, "", obstacle: null, default);
            await HoldsAsync(db);
        }
        finally
        {
            await archive.EndAsync(flushes: false);
        }
    }

    private static Task<ShardForgeCluster> OpenAsync() =>
        ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 1, OperationTimeout = SqlCalls.Limit });

    private static Task HoldsAsync(ShardForgeCluster db, params string[] holds) => TestData.UntilAsync(
        () => new HistoryHolds(db.Node.Client).All.Select(static hold => $"{hold.Name} {hold.Kind}").ToHashSet().SetEquals(holds),
        SqlCalls.Limit, $"the holds are [{string.Join(", ", holds)}]");
}
