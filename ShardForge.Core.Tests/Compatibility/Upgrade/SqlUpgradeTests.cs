using Npgsql;

namespace ShardForge.Tests.Compatibility.Upgrade;

/// <summary>Three processes of the second release are upgraded one after another while SQL clients write through all of them.</summary>
[Category("Upgrade")]
public sealed class SqlUpgradeTests
{
    private const int Payments = 20;

    [Test]
    public async Task No_acknowledged_transaction_is_lost_in_a_rolling_upgrade()
    {
        string[] nodes = ["n1", "n2", "n3"];
        await using MixedCluster cluster = await MixedCluster.StartAsync([.. nodes.Select(static node => (node, Build.SqlRelease))]);
        await using SqlClients clients = new();
        await MigrateAsync("n1", SqlClients.Tables);
        foreach (string node in nodes)
            clients.Use(node, await cluster[node].FindPostgresPortAsync());
        await clients.WaitForPaymentsAsync(Payments);

        // While the cluster is mixed, a node of each build changes a table that the clients write.
        await UpgradeAsync("n1", Build.Present, isKilled: false);
        await MigrateAsync("n1", "create index if not exists by_amount on payment (amount)");
        await UpgradeAsync("n2", Build.SqlReleaseProgram, isKilled: true);
        await MigrateAsync("n3", "alter table payment add column if not exists note text default 'none'");
        await UpgradeAsync("n3", Build.Present, isKilled: false);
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
}
