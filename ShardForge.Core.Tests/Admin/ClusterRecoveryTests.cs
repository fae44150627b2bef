using System.Globalization;
using System.Text;
using System.Text.Json;
using ShardForge.Cli;
using ShardForge.Replication;
using ShardForge.Testing;
using ShardForge.Tests.Cli;
using ShardForge.Tests.Cluster;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Admin;

/// <summary>Tests <c>shardforge recover</c> after three of five nodes are lost.</summary>
[Spread]
public sealed class ClusterRecoveryTests
{
    private const int Nodes = 5, Accounts = 200;
    private const string Whole = "Every transaction is whole";

    private static readonly ShardForgeTestClusterOptions s_options = new()
    {
        Nodes = Nodes,
        ShardCount = 5,
        OperationTimeout = SqlCalls.Limit,
        ReadyTimeout = SqlCalls.Limit,
        ElectionTimeout = TimeSpan.FromMilliseconds(500),
    };

    [Category("Slow")]
    [Test]
    public async Task An_update_that_one_survivor_has_missed_is_left_out_whole()
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(s_options);
        await RunAsync(cluster[0], "create table if not exists t (id int primary key, code int unique)");
        await RunAsync(cluster[0], "insert into t select i, i from generate_series(1, 16) i on conflict do nothing");
        await cluster[0].SplitShardAsync(1);

        // The shard of the catalog is on all nodes. Its other half begins there too, and then gives up two replicas.
        await TestData.UntilAsync(
            () => cluster[0].GetStatus().Shards.Sum(static shard => shard.Replicas.Count) == Nodes + (5 * 3),
            SqlCalls.Limit, "five shards have three replicas each");
        Layout layout = await SettleAsync(cluster);
        int[] both = Pairs().First(pair => layout.MissingFrom(pair).Length == 0);
        int[] few = Pairs().First(pair => layout.MissingFrom(pair).Length > 0);
        await cluster.KillAsync(both[0]);
        await RunAsync(cluster[both[1]], "update t set code = id + 100");
        await SettleAsync(cluster, except: both[0]);
        await KillAllAsync(cluster);

        const string Query = "select count(*), count(*) filter (where code > 100) from t";
        using TempFolder root = new();
        ToolRun cut = await layout.RecoverAsync(Path.Combine(root, "cut"), both, "--assume-idle");
        Assert.That(cut.Code, Is.EqualTo(ExitCode.Difference), cut.Error);
        Assert.That(cut.Error, Does.Contain("The recovered moment is").And.Contain("later writes are left out").And.Contain(Whole));
        Assert.That(await ToolRun.ReadAsync("sql", Query, "--data", Path.Combine(root, "cut")), Is.EqualTo("16\t0\n"));

        ToolRun strict = await layout.RecoverAsync(Path.Combine(root, "strict"), both, "--dry-run", "--json");
        JsonElement report = JsonElement.Parse(strict.Output);
        Assert.That(report.GetProperty("isConsistent").GetBoolean(), strict.Error);
        Assert.That(report.GetProperty("shards").EnumerateArray()
            .Where(static shard => shard.GetProperty("state").GetString() != "complete")
            .Select(static shard => shard.GetProperty("reached")).Where(static reached => reached.ValueKind != JsonValueKind.Null)
            .Select(static reached => reached.GetDateTimeOffset()),
            Is.All.GreaterThanOrEqualTo(report.GetProperty("at").GetDateTimeOffset()));

        ToolRun all = await layout.RecoverAsync(Path.Combine(root, "all"), [0, 1, 2, 3, 4], "--json");
        Assert.That(all.Code, Is.Zero, all.Error);
        Assert.That(JsonElement.Parse(all.Output).GetProperty("shards").EnumerateArray()
            .Select(static shard => shard.GetProperty("state").GetString()), Is.All.EqualTo("complete"));
        Assert.That(await ToolRun.ReadAsync("sql", Query, "--data", Path.Combine(root, "all")), Is.EqualTo("16\t16\n"));

        ToolRun part = await layout.RecoverAsync(Path.Combine(root, "part"), few, "--dry-run");
        Assert.That((part.Code, Directory.Exists(Path.Combine(root, "part"))), Is.EqualTo((ExitCode.Difference, false)), part.Error);
        Assert.That(part.Error, Does.Match($@"Shard {layout.MissingFrom(few)[0]} \(slots [0-9-]+\) is missing"));
    }

    [Category("Slow")]
    [Test]
    public async Task A_write_does_not_come_back_without_the_lost_write_before_it()
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(s_options);
        await RunAsync(cluster[0], "create table if not exists t (id int primary key)");
        await RunAsync(cluster[0], "insert into t select generate_series(1, 200) on conflict do nothing");
        Layout layout = await SettleAsync(cluster);
        int[] both = Pairs().First(pair => layout.MissingFrom(pair).Length == 0);

        // Each key is in a shard of which only one survivor has a replica, so the second write is no sign of the first.
        string cause = KeyMissingFrom(both[1]), effect = KeyMissingFrom(both[0]);
        await cluster.KillAsync(both[0]);
        await TestData.UntilServedAsync(async () => await cluster[both[1]].PutAsync(cause, "1"));
        await TestData.UntilServedAsync(async () => await cluster[both[1]].PutAsync(effect, "2"));
        await SettleAsync(cluster, except: both[0]);
        await KillAllAsync(cluster);

        using TempFolder root = new();
        string target = Path.Combine(root, "new");
        ToolRun run = await layout.RecoverAsync(target, both, "--json");
        Assert.That(run.Code, Is.EqualTo(ExitCode.Difference), run.Error);
        Assert.That(JsonElement.Parse(run.Output).GetProperty("isConsistent").GetBoolean(), run.Error);
        Assert.That(await ToolRun.ReadAsync("scan", "--data", target), Does.Not.Contain(effect));
        Assert.That(await ToolRun.ReadAsync("sql", "select count(*) from t", "--data", target), Is.EqualTo("200\n"));

        ToolRun assumed = await layout.RecoverAsync(Path.Combine(root, "assumed"), both, "--assume-idle", "--dry-run");
        Assert.That(assumed.Code, Is.EqualTo(ExitCode.Difference), assumed.Error);

        string KeyMissingFrom(int node) => Enumerable.Range(0, 1_000).Select(static i => $"key/{i}").First(key =>
            !cluster[node].Node.Replicas.Any(replica => replica.AppliedShape.Contains(Encoding.UTF8.GetBytes(key))));
    }

    [Category("Slow")]
    [Test]
    public async Task A_single_directory_that_has_part_of_a_transaction_is_cut_before_it()
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(s_options with { Nodes = 3, ShardCount = 6 });
        await RunAsync(cluster[0], "create table if not exists t (id int primary key, code int unique)");
        await RunAsync(cluster[0], "insert into t select i, i from generate_series(1, 64) i on conflict do nothing");
        Layout layout = await SettleAsync(cluster);

        // The survivor misses the entries of the shards that the third node leads, and gets the others.
        cluster.BlockLink(2, 0);
        await RunAsync(cluster[1], "update t set code = id + 100");
        await KillAllAsync(cluster);

        using TempFolder root = new();
        string target = Path.Combine(root, "new");
        ToolRun run = await layout.RecoverAsync(target, [0]);
        Assert.That(run.Error, Does.Contain(Whole));
        Assert.That(await ToolRun.ReadAsync("sql", "select count(*), count(*) filter (where code > 100) from t", "--data", target),
            Is.EqualTo("64\t0\n").Or.EqualTo("64\t64\n"), run.Error);
        Assert.That(run.Code, Is.EqualTo(ExitCode.Difference), run.Error);
    }

    [Category("Slow")]
    [Test]
    public async Task Shards_whose_histories_do_not_overlap_are_reported()
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(
            s_options with { HistoryWindow = TimeSpan.FromSeconds(1) });
        Layout layout = await SettleAsync(cluster);
        int[] both = Pairs().First(pair => layout.MissingFrom(pair).Length == 0);
        await cluster.KillAsync(both[0]);
        ShardForgeCluster later = cluster[both[1]];
        Timestamp written = default;
        await TestData.UntilServedAsync(async () =>
        {
            for (int i = 0; i < 30; i++)
                await later.PutAsync($"key/{i}", "later");
            written = await later.Node.Client.TakeTimestampAsync(CancellationToken.None);
        });
        await TestData.UntilAsync(
            () => later.Node.Replicas.All(replica => replica.HistoryLimit > written), SqlCalls.Limit, "the limit passes");
        await KillAllAsync(cluster);

        using TempFolder root = new();
        ToolRun run = await layout.RecoverAsync(Path.Combine(root, "new"), both, "--dry-run");
        Assert.That(run.Code, Is.EqualTo(ExitCode.Difference), run.Error);
        Assert.That(run.Error, Does.Contain("no moment in common"));
    }

    [Test]
    public async Task Directories_of_different_clusters_are_refused()
    {
        using TempFolder first = new(), second = new(), root = new();
        foreach (string directory in new string[] { first, second })
        {
            ShardForgeConfig config = new() { DataDirectory = directory, ShardCount = 1, OperationTimeout = SqlCalls.Limit };
            await (await ShardForgeCluster.OpenAsync(config)).DisposeAsync();
        }
        string target = Path.Combine(root, "new");
        ToolRun run = await ToolRun.CallAsync("recover", target, "--cluster", "shardforge", "--data", first, "--also", second);
        Assert.That((run.Code, Directory.Exists(target)), Is.EqualTo((ExitCode.Failed, false)));
        Assert.That(run.Error, Does.Contain("different clusters"));
    }

    /// <summary><c>SHARDFORGE_SEEDS=20</c> runs that many seeds, and recovers from every pair of nodes.</summary>
    [Category("Slow")]
    [Test]
    public async Task Transfers_come_back_whole_or_the_missing_shards_are_named()
    {
        bool isLong = int.TryParse(Environment.GetEnvironmentVariable("SHARDFORGE_SEEDS"), CultureInfo.InvariantCulture, out int seeds);
        foreach (int seed in Enumerable.Range(Tests.Sql.Concurrency.TestSettings.Number("SHARDFORGE_FIRST_SEED", 1), Math.Max(1, seeds)))
            await TransferAndRecoverAsync(seed, isLong);
    }

    private static async Task TransferAndRecoverAsync(int seed, bool triesAllPairs)
    {
        Random random = new(seed);
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(s_options with { Seed = seed });
        await RunAsync(cluster[0], """
            create table if not exists account (id int primary key, balance int not null);
            create index if not exists by_balance on account (balance);
            create table if not exists transfer (id int primary key, code int unique, source int references account, target int, amount int)
            """);
        await RunAsync(cluster[0], $"insert into account select i, 100 from generate_series(1, {Accounts}) i on conflict do nothing");
        Layout layout = await SettleAsync(cluster);

        using CancellationTokenSource stop = new();
        int started = 0, done = 0;
        Task[] clients = [.. Enumerable.Range(0, 2 * Nodes).Select(i => TransferAsync(cluster[i % Nodes], new Random(random.Next())))];
        int wanted = random.Next(40, triesAllPairs ? 600 : 80);
        await TestData.UntilAsync(() => Volatile.Read(ref done) >= wanted, SqlCalls.Limit, $"transfers run (seed {seed})");
        int[] order = [.. Enumerable.Range(0, Nodes)];
        random.Shuffle(order);
        Task split = seed % 2 == 0 ? cluster[order[4]].SplitShardAsync(1 + random.Next(5), stop.Token) : Task.CompletedTask;
        foreach (int node in order[..3])
            await cluster.KillAsync(node);
        await KillAllAsync(cluster);
        await stop.CancelAsync();
        await Task.WhenAll([.. clients, split]).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);

        // The last two nodes are the survivors. Any other pair is what would be left had the first ones been down for a moment already.
        int[][] pairs = triesAllPairs ? [.. Pairs()] : [order[3..], Pairs().First(pair => layout.MissingFrom(pair).Length == 0)];
        foreach ((int number, int[] pair) in pairs.Index())
        {
            using TempFolder root = new();
            string target = Path.Combine(root, "new");
            ToolRun run = await layout.RecoverAsync(target, pair, (seed + number) % 3 == 0 ? ["--strict"] : []);
            string what = $"seed {seed}, nodes {pair[0]} and {pair[1]}, {done} transfers:\n{run.Output}{run.Error}";
            if (layout.MissingFrom(pair) is [int missing, ..])
            {
                Assert.That(run.Code, Is.EqualTo(ExitCode.Difference), what);
                Assert.That(run.Error, Does.Contain($"Shard {missing} (slots"), what);
                continue;
            }

            Assert.That(run.Error, Does.Contain(Whole), what);
            Assert.That(run.Code, Is.EqualTo(run.Error.Contains("left out", StringComparison.Ordinal) ? 1 : 0), what);
            await using ShardForgeCluster db = await ShardForgeCluster.OpenAsync(new ShardForgeConfig
            {
                ClusterName = "test",
                NodeId = $"node-{pair[0] + 1}",
                DataDirectory = target,
                OperationTimeout = SqlCalls.Limit,
            });
            Assert.That(await db.RunAsync("""
                select count(*), sum(balance), count(*) filter (where balance <> 100 + coalesce(net, 0))
                from account left join (
                    select id, sum(amount) as net from (select source, -amount from transfer union all select target, amount from transfer)
                        as moves (id, amount) group by id) as nets using (id)
                """), Is.EqualTo($"{Accounts}|{100 * Accounts}|0"), what);
            Assert.That((await ToolRun.CallAsync("check", "--data", target)).Code, Is.Zero, what);
            if (triesAllPairs)
                await TestContext.Out.WriteLineAsync($"seed {seed}: {await db.RunAsync("select count(*) from transfer")} of {done}");
        }

        async Task TransferAsync(ShardForgeCluster node, Random own)
        {
            await Task.Yield();
            while (!stop.IsCancellationRequested)
            {
                (int id, int source, int target) = (Interlocked.Increment(ref started), own.Next(Accounts) + 1, own.Next(Accounts) + 1);
                string level = own.Next(3) == 0 ? "serializable" : "read committed";
                if (await node.RunAsync($"""
                    begin isolation level {level};
                    select balance from account where id = {own.Next(Accounts) + 1};
                    update account set balance = balance - {id % 9} where id = {source};
                    update account set balance = balance + {id % 9} where id = {target};
                    insert into transfer values ({id}, {-id}, {source}, {target}, {id % 9});
                    commit
                    """).StateAsync() == "done")
                    Interlocked.Increment(ref done);
            }
        }
    }

    private static IEnumerable<int[]> Pairs() =>
        from first in Enumerable.Range(0, Nodes)
        from second in Enumerable.Range(first + 1, Nodes - first - 1)
        select new[] { first, second };

    // The statements are idempotent, so they can be repeated after an election.
    private static Task RunAsync(ShardForgeCluster node, string text) =>
        SqlCalls.UntilAsync(async () => await node.RunAsync(text).StateAsync() == "done", text);

    private static Task KillAllAsync(ShardForgeTestCluster cluster) =>
        Task.WhenAll(Enumerable.Range(0, cluster.Count).Select(cluster.KillAsync));

    /// <summary>Waits until every running replica has everything that was written.</summary>
    private static async Task<Layout> SettleAsync(ShardForgeTestCluster cluster, int except = -1)
    {
        ShardForgeCluster[] nodes =
            [.. Enumerable.Range(0, cluster.Count).Where(node => node != except).Select(node => cluster[node])];
        await TestData.UntilAsync(
            () => nodes.SelectMany(static node => node.Node.Replicas).GroupBy(static replica => replica.Shard).All(IsSettled),
            SqlCalls.Limit, "all replicas have caught up");
        return new Layout([.. nodes.Select(static node => node.Node.Config.DataDirectory!)], nodes[0].GetStatus().Shards);

        static bool IsSettled(IGrouping<ShardId, ShardReplica> replicas) => replicas.All(replica => replica.AppliedIndex.Value > 0
            && replica.AppliedIndex == replicas.First().AppliedIndex && replica.LocksSeenBefore(long.MaxValue).Count == 0);
    }

    private sealed record Layout(string[] Directories, IReadOnlyList<ShardGroupStatus> Shards)
    {
        public int[] MissingFrom(int[] nodes) => [.. Shards
            .Where(shard => !shard.Replicas.Any(replica => nodes.Any(node => replica.NodeId == $"node-{node + 1}")))
            .Select(static shard => shard.ShardId)];

        public Task<ToolRun> RecoverAsync(string target, int[] nodes, params string[] options) => ToolRun.CallAsync(
        [
            "recover", target, "--cluster", "test", "--data", Directories[nodes[0]],
            .. nodes.Skip(1).SelectMany(node => new[] { "--also", Directories[node] }), .. options,
        ]);
    }
}
