using ShardForge.Backup;
using ShardForge.Sql;
using ShardForge.Tests.Cluster;
using ShardForge.Tests.Sql.SchemaChanges;
using static ShardForge.Tests.Sql.Monitoring.MonitoringCalls;

namespace ShardForge.Tests.Sql.Monitoring;

/// <summary>Tests the cluster's event history.</summary>
[Spread]
public sealed class EventHistoryTests
{
    [Test]
    public async Task Committed_DDL_is_kept_over_a_restart_with_its_role_and_commit_timestamp()
    {
        using TempFolder data = new();
        await using (ShardForgeCluster first = await OpenNodeAsync(config => config with { DataDirectory = data }))
        {
            await first.RunAsync("create role ann superuser password 'secret'");
            await using ShardForgeConnection ann = await first.OpenAsync("set role ann");
            string[] texts =
            [
                "create table t (id int)", "create table if not exists t (id int)", "insert into t values (7)", "create index on t (id)",
                "begin; create table never (id int); rollback",
                "begin; savepoint s; drop table t; rollback to s; comment on table t is 'x'; commit",
                "create temp table scratch (id int)", "truncate scratch", "drop table scratch", "do $$ begin drop table t; end $$",
            ];
            foreach (string text in texts)
                await ann.RunAsync(text);
            Assert.That(await ann.RunAsync("drop table t").StateAsync(), Is.EqualTo("42P01"));
        }

        await using ShardForgeCluster db = await OpenNodeAsync(config => config with { DataDirectory = data });
        ClusterEvent[] ddl = [.. (await UntilCompleteAsync(db)).Where(static each => each.Kind == "ddl")];
        Assert.That(ddl.Select(static each => $"{each.User}: {each.Text}"), Is.EqualTo(new[]
        {
            "ann: drop table t", "ann: comment on table t is 'x'", "ann: create index on t (id)", "ann: create table t (id int)",
            "shardforge: create role ann superuser password '***'",
        }));
        Assert.That(ddl.Select(static each => each.CommitTimestamp), Is.Ordered.Descending.And.Unique);
        await db.UntilAnswerAsync("select usename, commit_timestamp from shardforge_events where description = 'drop table t'",
            $"ann|{new Timestamp(ddl[0].CommitTimestamp!.Value)}");
    }

    [Test]
    public async Task Settings_backups_and_splits_are_events()
    {
        using TempFolder store = new();
        await using ShardForgeCluster db = await OpenNodeAsync();
        await db.Admin.SetSettingAsync("history.window", "2h", by: "ann");
        BackupInfo backup = await db.Admin.BackupAsync(store, new BackupOptions { Chain = "daily" });
        int child = (await db.Admin.SplitShardAsync(1)).NewShard!.Value;

        string[] expected =
        [
            "setting ann history.window was changed from its default to 02:00:00.",
            $"backup  The full backup {backup.Name} of chain daily was completed.", $"move  A split has made shard {child},",
        ];
        await SqlCalls.UntilAsync(async () => await UntilCompleteAsync(db) is var events
            && expected.All(start =>
                events.Count(each => $"{each.Kind} {each.User} {each.Text}".StartsWith(start, StringComparison.Ordinal)) == 1),
            "the events");
    }

    [Test]
    public async Task A_split_is_kept_over_a_restart_of_all_nodes()
    {
        using TempFolder data = new();
        await using (ShardForgeCluster first = await OpenNodeAsync(config => config with { DataDirectory = data }))
        {
            await first.Admin.SplitShardAsync(1);
            await SqlCalls.UntilAsync(async () => (await UntilCompleteAsync(first)).Any(static each => each.Kind == "move"), "the event");
        }

        await using ShardForgeCluster db = await OpenNodeAsync(config => config with { DataDirectory = data });
        Assert.That((await UntilCompleteAsync(db)).Select(static each => each.Text), Has.One.StartsWith("A split has made shard"));
    }

    [Test]
    public async Task The_oldest_stored_events_are_deleted()
    {
        await using ShardForgeCluster db = await OpenNodeAsync();
        await db.RunAsync("create table t (id int)");
        await db.RunAsync(string.Concat(Enumerable.Range(0, 98).Select(static i => $"comment on table t is '{i}';")));
        await Parallel.ForAsync(0, 2_001, new ParallelOptions { MaxDegreeOfParallelism = 32 },
            async (i, token) => await db.Admin.RecordActionAsync($"Action {i}.", by: null, token));

        // A trim follows every hundredth write. An action that a busy node has kept in memory instead leaves room for more.
        int count = 2_001;
        await SqlCalls.UntilAsync(async () =>
        {
            for (int i = 0; i < 25; i++)
                await db.Admin.RecordActionAsync($"Action {count++}.");
            return (await UntilCompleteAsync(db)).All(static each => each.Kind != "ddl");
        }, "the DDL to be deleted");
        Assert.That((await UntilCompleteAsync(db)).Count(static each => each.Kind == "action"), Is.AtLeast(2_000));
    }

    [Category("Slow")]
    [Test]
    public async Task Changes_of_roles_and_privileges_outlast_other_events_and_go_after_a_year()
    {
        SkippingTime time = new();
        await using ShardForgeCluster db = await OpenNodeAsync(config => config with { TimeProvider = time });
        string[] kept = ["create role ann", "grant select on t to ann", "alter table t owner to ann", "create policy p on t using (true)"];
        await db.RunAsync($"create table t (n int); {string.Join("; ", kept)}");

        Assert.That(await FloodUntilGoneAsync("create table t (n int)"), Is.EquivalentTo(kept));
        time.Skip(366 * 24 * 3_600);
        await TestData.UntilServedAsync(() => db.RunAsync("create role bob"));
        Assert.That(await FloodUntilGoneAsync(kept[0]), Is.EqualTo((string[])["create role bob"]));

        async Task<string[]> FloodUntilGoneAsync(string text)
        {
            string[] ddl = [];
            await SqlCalls.UntilAsync(async () =>
            {
                for (int i = 0; i < 100; i++)
                    await db.Admin.RecordActionAsync("An action.");
                ddl = [.. (await UntilCompleteAsync(db)).Where(static each => each.Kind == "ddl").Select(static each => each.Text)];
                return !ddl.Contains(text);
            }, $"'{text}' to be deleted");
            return ddl;
        }
    }

    private static async Task<IReadOnlyList<ClusterEvent>> UntilCompleteAsync(ShardForgeCluster db)
    {
        ShardForge.Admin.ClusterListing<ClusterEvent> events = new();
        await SqlCalls.UntilAsync(async () => (events = await db.Admin.GetEventsAsync(limit: 10_000)).Warnings.Count == 0, "all events");
        return events.Items;
    }
}
