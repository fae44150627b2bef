using System.Net;
using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using ShardForge.Admin;
using ShardForge.Backup;
using ShardForge.Sql;
using ShardForge.Testing;
using ShardForge.Tests.Backup;
using ShardForge.Tests.Sql.SchemaChanges;
using static ShardForge.Tests.Cluster.HealthWaits;

namespace ShardForge.Tests.Cluster;

/// <summary>Tests that failures which stop no request are reported too, and that views say what they do not know.</summary>
public sealed class QuietFailureTests
{
    [Category("Slow")]
    [Test]
    public async Task An_archive_that_the_application_has_started_is_reported_while_its_store_fails()
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(Calm with { Nodes = 2, ShardCount = 1 });
        MemoryStore store = new();
        await cluster[0].BackupAsync(store, new BackupOptions { Chain = "nightly" });
        store.Writing = static (_, _) => throw new IOException("The store is gone.");
        await using BackupArchive archive = await cluster[0].StartArchiveAsync(store, new ArchiveOptions { Chain = "nightly" });
        await cluster[0].PutAsync("k", "v");

        HealthProblem stopped = await cluster[1].UntilProblemAsync(HealthProblemKinds.ArchiveStopped);
        store.Writing = null;
        Assert.That(stopped.Text, Does.Contain("'nightly'").And.Contain("The store is gone."));
        Assert.That((await cluster[0].Admin.GetTasksAsync()).Single(static task => task.Name == "archive of chain nightly").LastError,
            Does.Contain("The store is gone."));
        await cluster[1].UntilHealthyAsync();
    }

    [Test]
    public async Task A_scheduled_backup_that_is_cancelled_is_no_failure_and_is_put_off()
    {
        TaskCompletionSource cancelled = new();
        MemoryStore store = new()
        {
            Writing = async (name, bytes) =>
            {
                // The chain is claimed before its backup begins.
                if (!name.Contains("/claims/", StringComparison.Ordinal))
                    await cancelled.Task;
                return bytes;
            },
        };
        await using ShardForgeCluster db = await ShardForgeCluster.OpenAsync(new ShardForgeConfig
        {
            Durable = false,
            ShardCount = 1,
            OperationTimeout = Patience,
            BackupStores = new Dictionary<string, BackupStoreOptions> { ["main"] = new() { Store = store } },
        });
        await db.PutAsync("k", "v");
        await db.Settings.SetAsync(ClusterSetting.BackupStore, "main");
        BackgroundTaskStatus? backup = null;
        await EventuallyAsync(
            async () => (backup = (await db.Admin.GetTasksAsync()).FirstOrDefault(static task => task.Name == "backup")) is not null,
            "the backup begins");
        await db.Admin.CancelTaskAsync(db.NodeId, backup!.Id!.Value);
        cancelled.SetResult();
        await EventuallyAsync(async () => await db.Admin.GetBackupsAsync() is { RunningOn: null, NextDue: not null }, "the backup ends");

        Assert.That(db.FindProblem(HealthProblemKinds.BackupOverdue), Is.Null);
        Assert.That((await db.Admin.BackupNowAsync()).IsDone, Is.True);
        Assert.That((await db.Admin.GetBackupsAsync()).Backups, Has.Count.EqualTo(1));
    }

    [Test]
    public async Task Old_backups_that_cannot_be_removed_are_reported()
    {
        SkippingTime time = new();
        MemoryStore store = new();
        await using ShardForgeCluster db = await ShardForgeCluster.OpenAsync(new ShardForgeConfig
        {
            Durable = false,
            ShardCount = 1,
            OperationTimeout = Patience,
            TimeProvider = time,
            BackupStores = new Dictionary<string, BackupStoreOptions> { ["main"] = new() { Store = store } },
        });
        await db.PutAsync("k", "v");
        await db.Settings.SetAsync(ClusterSetting.BackupRetention, TimeSpan.FromHours(1));
        await db.Settings.SetAsync(ClusterSetting.BackupStore, "main");
        await db.Admin.BackupNowAsync(full: true);
        await db.Admin.BackupNowAsync(full: true);
        store.Writing = static (name, bytes) =>
            name.Contains("/pruned/", StringComparison.Ordinal) ? throw new IOException("Pruning is forbidden.") : Task.FromResult(bytes);
        time.Skip(2 * 3_600);
        await db.Admin.BackupNowAsync(full: true);

        Assert.That((await db.UntilProblemAsync(HealthProblemKinds.TaskFailing)).Text,
            Does.Contain("could not remove old backups").And.Contain("Pruning is forbidden."));
        Assert.That(db.Node.Router.Problems, Does.Not.Contain("Pruning"), "errors quote these, and the problem quotes an error");
        store.Writing = null;
        time.Skip(1);
        await db.Admin.BackupNowAsync(full: true);
        await TestData.UntilAsync(() => db.FindProblem(HealthProblemKinds.TaskFailing) is null, Patience, "the problem is gone");
    }

    [Test]
    public async Task A_transaction_that_stays_open_for_hours_holds_history()
    {
        SkippingTime time = new();
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(Calm with { Nodes = 1, TimeProvider = time });
        await cluster[0].RunAsync("create table t (id int)");
        await using ShardForgeConnection session = await cluster[0].OpenAsync("begin isolation level repeatable read; table t");
        time.Skip(7 * 3_600);

        Assert.That((await cluster[0].UntilProblemAsync(HealthProblemKinds.HistoryHeld)).Text,
            Does.Contain("open for 7 hours").And.Contain($"session {session.Session.ProcessId} "));
        await session.RunAsync("rollback");
        await TestData.UntilAsync(() => cluster[0].FindProblem(HealthProblemKinds.HistoryHeld) is null, Patience, "the problem is gone");
    }

    [Category("Slow")]
    [Test]
    public async Task An_expired_certificate_of_the_listener_is_reported()
    {
        using ECDsa key = ECDsa.Create(ECCurve.NamedCurves.nistP256);
        using X509Certificate2 expired = new CertificateRequest("CN=node", key, HashAlgorithmName.SHA256)
            .CreateSelfSigned(DateTimeOffset.UtcNow.AddDays(-9), DateTimeOffset.UtcNow.AddDays(-1));
        await using ShardForgeCluster db = await ShardForgeCluster.OpenAsync(new ShardForgeConfig
        {
            Durable = false,
            ShardCount = 1,
            Postgres = new() { EndPoint = new IPEndPoint(IPAddress.Loopback, 0), ServerCertificate = () => expired },
        });

        Assert.That((await db.UntilProblemAsync(HealthProblemKinds.Certificate)).Text, Does.Match("PostgreSQL listener .* expired at"));
    }

    [Test]
    public async Task The_views_of_sessions_and_locks_name_a_node_that_does_not_answer([Values("pg_locks", "pg_stat_activity")] string view)
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(Mortal);
        await cluster[0].RunAsync("create table t (id int)");
        await cluster.KillAsync(2);
        await using IAdminSqlSession session = await cluster[0].Admin.OpenSqlAsync();

        List<SqlPart> parts = await session.RunAsync($"select count(*) from {view}").ToListAsync();
        Assert.That(parts.SelectMany(static part => part.Notices), Has.One.Contain("Node node-3 did not answer"));
    }

    [Test]
    public async Task A_read_only_session_acts_on_no_other_session(
        [Values("pg_terminate_backend(1)", "pg_cancel_backend(1)", "pg_stat_statements_reset()")] string call)
    {
        await using ShardForgeCluster db = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 1 });
        await using IAdminSqlSession session = await db.Admin.OpenSqlAsRoleAsync("shardforge", readOnly: true);

        Assert.That(await session.RunAsync($"select {call}").ToListAsync().AsTask().StateAsync(), Is.EqualTo("25006"));
    }

    [Test]
    public async Task A_rule_that_admits_too_few_living_nodes_is_reported()
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(Mortal with
        {
            ShardCount = 1,
            ReplicationFactor = 2,
            Nodes = 4,
            LabelsOf = static node => new Dictionary<string, string> { ["disk"] = node is 0 or 3 ? "ssd" : "hdd" },
        });
        await TestData.UntilAsync(() => cluster[0].GetStatus().Nodes.All(static node => node.Labels.Count == 1), Patience, "the labels");
        await TestData.UntilServedAsync(() => cluster[0].Settings.SetAsync("replica.require", "disk=ssd"));
        await cluster.KillAsync(3);

        await cluster[0].UntilProblemAsync(HealthProblemKinds.Placement,
            static problem => problem.Text.Contains("only node-1 of the nodes that are up", StringComparison.Ordinal));
    }

    [Category("Slow")]
    [Test]
    public async Task Two_nodes_are_drained_at_once_and_cannot_be_made_leaders()
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(Calm);
        await Task.WhenAll(cluster[1].Admin.DrainNodeAsync("node-2"), cluster[2].Admin.DrainNodeAsync("node-3")).WaitAsync(Patience);

        Assert.That((await cluster[0].Admin.GetSettingsAsync()).Single(static setting => setting.Name == "node.drained").Value,
            Is.EqualTo("node-2,node-3").Or.EqualTo("node-3,node-2"));
        await EventuallyAsync(async () => await cluster[0].Admin.MoveLeaderAsync(1, "node-2", dryRun: true) is { IsPossible: false } refused
            && refused.Text.Contains("it is drained", StringComparison.Ordinal), "the move is refused");
    }
}
