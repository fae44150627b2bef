using Npgsql;
using ShardForge.Admin;

namespace ShardForge.Tests.Compatibility.Upgrade;

/// <summary>Three processes of a release with SQL are upgraded one after another while SQL clients write through all of them.</summary>
[Category("Upgrade")]
public sealed class SqlUpgradeTests
{
    private const int Payments = 20;

    [TestCase(nameof(Build.SqlRelease))]
    [TestCase(nameof(Build.Release03), Category = "Compatibility")]
    public async Task No_acknowledged_transaction_is_lost_in_a_rolling_upgrade(string name)
    {
        (Build release, Build program) = (Enum.Parse<Build>(name), Enum.Parse<Build>($"{name}Program"));
        string[] nodes = ["n1", "n2", "n3"];
        await using MixedCluster cluster = await MixedCluster.StartAsync([.. nodes.Select(node => (node, release))]);
        await using SqlClients clients = new();
        await MigrateAsync("n1", SqlClients.Tables);
        foreach (string node in nodes)
            clients.Use(node, await cluster[node].FindPostgresPortAsync());
        await clients.WaitForPaymentsAsync(Payments);

        // While the cluster is mixed, a node of each build changes a table that the clients write.
        await UpgradeAsync("n1", Build.Present, isKilled: false);
        await MigrateAsync("n1", "create index if not exists by_amount on payment (amount)");
        Assert.That(await cluster["n1"].AskAsync<bool>("finish"), Is.False);
        await UpgradeAsync("n2", program, isKilled: true);
        await MigrateAsync("n3", "alter table payment add column if not exists note text default 'none'");
        await UpgradeAsync("n3", Build.Present, isKilled: false);

        // Until the upgrade is finished, a node can go back.
        await UpgradeAsync("n2", release, isKilled: false);
        await UpgradeAsync("n2", program, isKilled: false);
        await cluster.UntilAsync("n1", static report => report.FeatureLevel < 5, "keeps its feature level");
        await MixedCluster.UntilAsync(() => cluster["n1"].AskAsync<bool>("finish"), "the upgrade is finished");
        await cluster.UntilAsync("n3", static report => report.FeatureLevel == 5, "has feature level 5");
        await clients.WaitForPaymentsAsync(Payments);

        // The database stays spread, with its new tables too, until it is told otherwise.
        await MigrateAsync("n3", "create table if not exists later (id int)");
        await using AdminConnection admin = (await AdminConnection.TryOpenAsync(cluster.DirectoryOf("n1")))!;
        Assert.That((await admin.GetTablesAsync()).Select(static table => table.Home), Is.All.Null);
        await MigrateAsync("n3", "alter database postgres colocation true");
        Assert.That((await admin.GetTablesAsync()).Select(static table => table.Home), Is.All.Not.Null);
        await clients.WaitForPaymentsAsync(Payments);
        await MigrateAsync("n2", """
            begin; alter table account add column copy bigint; update account set copy = balance;
            alter table account drop column balance; alter table account rename copy to balance; commit
            """);
        await clients.WaitForPaymentsAsync(Payments);
        await clients.VerifyAsync();

        async Task UpgradeAsync(string node, Build build, bool isKilled)
        {
            clients.ExpectEnd(node);
            await cluster.StopAsync(node, isKilled);
            await clients.WaitForPaymentsAsync(Payments);
            await cluster.RestartAsync(node, build);
            clients.Use(node, await cluster[node].FindPostgresPortAsync());
            await clients.WaitForPaymentsAsync(Payments);
            if (build != release)
                await cluster.UntilAsync(node, static report => report.Problems.Count == 0, "is healthy, as a rollout expects");
        }

        Task MigrateAsync(string node, string sql) => MixedCluster.UntilAsync(
            async () =>
            {
                await using NpgsqlConnection connection = await SqlCalls.ConnectAsync(await cluster[node].FindPostgresPortAsync());
                string answer = await connection.AnswerAsync(sql);
                Assert.That(answer, Is.AnyOf("", "40001", "40P01", "57P03"), sql);
                return answer.Length == 0;
            },
            sql);
    }

    [Test]
    public async Task Deadlocks_that_pass_through_an_older_node_are_broken()
    {
        await using MixedCluster cluster = await MixedCluster.StartAsync(("old", Build.SqlRelease), ("new", Build.Present));
        (int oldPort, int newPort) = (await cluster["old"].FindPostgresPortAsync(), await cluster["new"].FindPostgresPortAsync());
        await using NpgsqlConnection ddl = await SqlCalls.ConnectAsync(newPort), holder = await SqlCalls.ConnectAsync(oldPort);
        await ddl.RunAsync("create table t (n int)");

        // An advisory lock stands for a row here: beside an older node, a row lock does not survive a leadership transfer.
        const string Lock = "select 1 from pg_advisory_xact_lock(1)";

        // CREATE INDEX waits for the writer, the writer for the holder, and the holder is queued behind CREATE INDEX.
        foreach (int port in (int[])[oldPort, newPort])
        {
            await using NpgsqlConnection writer = await SqlCalls.ConnectAsync(port);
            await holder.RunAsync($"begin; {Lock}");
            await writer.RunAsync("begin; insert into t values (1)");
            string[] answers = await Task.WhenAll(writer.AnswerAsync($"{Lock}; commit"),
                ddl.AnswerAsync("set schema_change_wait = '1h'; create index on t (n)"), WriteBehindTheIndexAsync());
            Assert.That(string.Join(',', answers), Is.EqualTo("1,,"));
        }

        // Here the holder waits for a lock that was granted, so one of the two has to fail.
        await holder.RunAsync($"begin; {Lock}");
        await ddl.RunAsync("set schema_change_wait = '1s'; begin; lock table t");
        string[] outcomes = await Task.WhenAll(ddl.AnswerAsync(Lock), holder.AnswerAsync("insert into t values (3); commit"));
        Assert.That(string.Join(',', outcomes), Is.EqualTo("40P01,"));
        Assert.That(await holder.RunAsync("select sum(n) from t"), Is.EqualTo("9"));

        async Task<string> WriteBehindTheIndexAsync()
        {
            await using NpgsqlConnection probe = await SqlCalls.ConnectAsync(oldPort);
            await probe.RunAsync("set lock_timeout = 1");
            await MixedCluster.UntilAsync(async () => await probe.AnswerAsync("delete from t where n < 0") == "55P03", "writers queue");
            return await holder.AnswerAsync("insert into t values (2); commit");
        }
    }
}
