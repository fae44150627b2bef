using Npgsql;
using ShardForge.Admin;

namespace ShardForge.Tests.Compatibility.Upgrade;

/// <summary>Processes of the newest release are upgraded one after another while SQL clients write through all of them.</summary>
/// <remarks>A consumer and a slot follow the writes, and resume on whichever node is upgraded.</remarks>
[Category("Upgrade")]
public sealed class SqlUpgradeTests
{
    private const int Payments = 20;

    [Test]
    public async Task No_acknowledged_transaction_is_lost_in_a_rolling_upgrade()
    {
        string[] nodes = ["n1", "n2", "n3"];
        await using MixedCluster cluster =
            await MixedCluster.StartAsync(isListed: true, [.. nodes.Select(static node => (node, Build.Previous))]);
        cluster.List("web", nodes);
        await cluster.RestartAsync("web", Build.Previous);
        await using SqlClients clients = new();
        await MigrateAsync("n1", SqlClients.Tables);
        await MigrateAsync("n1", PaymentFeeds.Tables);
        await cluster["n1"].RunAsync(PaymentFeeds.Slot);
        PaymentFeeds feeds = new();
        List<string> streamed = [];
        foreach (string node in nodes.Append("web"))
        {
            clients.Use(node, await cluster[node].FindPostgresPortAsync());
            await cluster[node].AskAsync<bool>("consume");
        }

        await clients.WaitForPaymentsAsync(Payments);

        // While the cluster is mixed, a node of each build changes a table that the clients write.
        await UpgradeAsync("n1", Build.Present, isKilled: false);
        await MigrateAsync("n1", "create index if not exists by_amount on payment (amount)");
        await RefusesToFinishAsync("n1", "while n2 runs 0.7.0 and n3 runs 0.7.0");
        await RefusesToFinishAsync("n3", "while n3 runs an older version");
        await UpgradeAsync("n2", Build.Present, isKilled: true);
        await MigrateAsync("n3", "alter table payment add column if not exists note text default 'none'");
        await UpgradeAsync("n3", Build.Present, isKilled: false);
        await RefusesToFinishAsync("n1", "while the client node web");

        // Until the upgrade is finished, a node can go back.
        await UpgradeAsync("web", Build.Present, isKilled: false);
        await UpgradeAsync("n2", Build.Previous, isKilled: false);
        await UpgradeAsync("n2", Build.Present, isKilled: false);
        Assert.That((await cluster["n1"].AskAsync<NodeReport>("status")).FeatureLevel, Is.EqualTo(8));
        await MixedCluster.UntilAsync(() => cluster["web"].AskAsync<bool>("finish"), "the upgrade is finished");
        await cluster.UntilAsync("n3", static report => report.FeatureLevel == 9, "has feature level 9");
        await clients.WaitForPaymentsAsync(Payments);

        // New tables get the home that the release gave their database.
        await MigrateAsync("n3", "create table if not exists later (id int)");
        await using AdminConnection admin = await cluster.AdministerAsync("n1");
        Assert.That((await admin.GetTablesAsync()).Select(static table => table.Home).Distinct(), Has.Exactly(1).Items.And.All.Not.Null);
        await MigrateAsync("n2", """
            begin; alter table account add column copy bigint; update account set copy = balance;
            alter table account drop column balance; alter table account rename copy to balance; commit
            """);
        await clients.WaitForPaymentsAsync(Payments);
        await clients.VerifyAsync();
        streamed.AddRange(await feeds.ReadSlotAsync(cluster["n3"]));
        Assert.That(streamed, Is.EquivalentTo((await cluster["n1"].RunAsync("select id, amount from payment")).Split(' ')
            .Select(static row => $"insert {row}")));
        await PaymentFeeds.CheckTotalAsync(cluster["n1"]);

        async Task UpgradeAsync(string node, Build build, bool isKilled)
        {
            clients.ExpectEnd(node);
            await cluster.StopAsync(node, isKilled);
            await clients.WaitForPaymentsAsync(Payments);
            await cluster.RestartAsync(node, build);
            clients.Use(node, await cluster[node].FindPostgresPortAsync());
            await cluster[node].AskAsync<bool>("consume");
            await clients.WaitForPaymentsAsync(Payments);
            streamed.AddRange(await feeds.ReadSlotAsync(cluster[node]));
            await cluster.UntilAsync(node, static report => report.Problems.Count == 0, "is healthy, as a rollout expects");
        }

        async Task RefusesToFinishAsync(string node, string why)
        {
            await using AdminConnection asked = await cluster.AdministerAsync(node);
            await MixedCluster.UntilAsync(
                async () => await asked.FinishUpgradeAsync(dryRun: true) is { IsPossible: false } refusal
                    && refusal.Text.Contains(why, StringComparison.Ordinal),
                $"{node} refuses to finish {why}");
            await Assert.ThatAsync(() => asked.FinishUpgradeAsync(), Throws.InvalidOperationException);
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
    public async Task Locks_hold_and_deadlocks_are_broken_between_nodes_of_both_builds()
    {
        await using MixedCluster cluster = await MixedCluster.StartAsync(("old", Build.Previous), ("new", Build.Previous));
        await cluster.StopAsync("new");
        await cluster.RestartAsync("new", Build.Present);
        await using NpgsqlConnection older = await SqlCalls.ConnectAsync(await cluster["old"].FindPostgresPortAsync()),
            newer = await SqlCalls.ConnectAsync(await cluster["new"].FindPostgresPortAsync());
        await newer.RunAsync("create table t (n int); create table u (id int primary key); insert into u values (1)");
        foreach ((NpgsqlConnection first, NpgsqlConnection second) in
            ((NpgsqlConnection, NpgsqlConnection)[])[(older, newer), (newer, older)])
        {
            await first.RunAsync("begin; lock table t");
            await second.RunAsync("begin; select * from u for update");
            string[] answers = await Task.WhenAll(first.AnswerAsync("update u set id = 1"), second.AnswerAsync("insert into t values (1)"));
            Assert.That(answers, Is.EquivalentTo((string[])["40P01", ""]));
            await Task.WhenAll(first.RunAsync("rollback"), second.RunAsync("rollback"));
        }
    }
}
