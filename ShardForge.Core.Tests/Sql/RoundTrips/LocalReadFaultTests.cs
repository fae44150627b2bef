using System.Globalization;
using ShardForge.Network;
using ShardForge.Replication.Reads;
using ShardForge.Sql;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows.CatalogStore;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Types;
using ShardForge.Testing;
using ShardForge.Tests.Sql.SchemaChanges;
using ShardForge.Transactions.Reads;

namespace ShardForge.Tests.Sql.RoundTrips;

/// <summary>Read barriers (R80) and leases (R81, R96) under partitions, silent nodes, leader changes and splits.</summary>
[Spread]
public sealed class LocalReadFaultTests
{
    public enum Fault
    {
        None,
        HolderCutOff,
        LeaderTransferred,
        LeaderKilled,
        ShardSplit,
    }

    [Category("Slow")]
    [Test]
    public async Task R81_No_node_uses_its_lease_after_the_catalog_version_was_written([Values] Fault fault)
    {
        await using ShardForgeTestCluster cluster = await StartAsync();
        await RetryAsync(cluster[0], "create table if not exists t (id int primary key)");
        int leader = await FindLeaderAsync(cluster, CatalogRows.VersionKey), holder = (leader + 1) % 3, changer = (leader + 2) % 3;
        CatalogImage before = await cluster[holder].UntilLeasedAsync();
        if (fault == Fault.LeaderKilled)
            await cluster.KillAsync(leader);
        if (fault == Fault.ShardSplit)
            await SplitAsync(cluster[changer], CatalogRows.VersionKey);

        // A cut-off holder never hears of the change, so the leader must wait its lease out, even one that an earlier leader granted.
        if (fault is not (Fault.None or Fault.LeaderKilled))
            cluster.Partition([holder]);
        if (fault == Fault.LeaderTransferred)
            await cluster[leader].Node.TransferLeadershipAsync();

        // The row is written without SQL, as by a node that knows nothing of leases.
        await SqlCalls.UntilAsync(async () =>
        {
            try
            {
                return await cluster[changer].Node.Client.RunInTransactionAsync((transaction, _) =>
                {
                    transaction.PutOwned(CatalogRows.VersionKey, CatalogRows.OfVersion(Guid.NewGuid(), before.NextId).Value);
                    return Task.FromResult(true);
                }, options: null, default);
            }
            catch (ShardForgeException)
            {
                return false;
            }
        }, "the new version");

        Assert.That(cluster[holder].Node.Sql.Catalogs.Version.Lease!.TryGet(Timestamp.Max, out byte[]? row)
            && SystemTables.Version.Storage.Read(CatalogRows.VersionKey, row)[1].Uuid == before.Version, Is.False);
    }

    [Category("Slow")]
    [Test]
    public async Task R96_No_node_uses_its_table_lease_after_a_row_was_written(
        [Values(Fault.HolderCutOff, Fault.LeaderTransferred)] Fault fault)
    {
        await using ShardForgeTestCluster cluster = await StartAsync();
        await RetryAsync(cluster[0], "create table if not exists t (id int primary key)");
        Table table = (await cluster[0].UntilLeasedAsync()).Tables.Single(static each => each.Name == "t");
        KeyRange[] rows = [RowSnapshot.RowsOf(table).Keys];
        byte[] key = table.Storage.KeyOf([SqlValue.From(1L)]);

        // The holder must not be the oracle's node, or its lease would be over before the write has a timestamp.
        int leader = await FindLeaderAsync(cluster, key), holder = (leader + 1) % 3;
        holder = cluster[holder].Node.Client.Context.Timestamps.NextAtOnce().IsZero ? holder : (leader + 2) % 3;
        TableLeases leases = cluster[holder].Node.Sql.TableLeases!;
        await SqlCalls.UntilAsync(
            () => Task.FromResult(Enumerable.Range(0, 16).Any(_ => !leases.FindSnapshot(rows).IsZero)), "the lease");
        cluster.Partition([holder]);
        if (fault == Fault.LeaderTransferred)
            await cluster[leader].Node.TransferLeadershipAsync();
        await RetryAsync(cluster[leader], "insert into t values (1) on conflict do nothing");
        Assert.That(leases.FindSnapshot(rows).IsZero);
    }

    [Test]
    public async Task R96_A_new_leader_waits_for_a_silent_node_only_if_that_may_hold_a_lease()
    {
        await using ShardForgeTestCluster cluster = await StartAsync();
        await RetryAsync(cluster[0], "create table if not exists t (id int primary key)");
        Table table = (await cluster[0].UntilLeasedAsync()).Tables.Single(static each => each.Name == "t");
        KeyRange[] rows = [RowSnapshot.RowsOf(table).Keys];
        IKeyLeaseHolders holders = cluster[0].Node.LeaseHolders;
        TableLeases leases = cluster[1].Node.Sql.TableLeases!;

        // An attempt proves nothing if the lease expires by itself, so it is repeated until the lease has outlasted the revocation.
        await SqlCalls.UntilAsync(async () =>
        {
            cluster.Heal();
            if (Enumerable.Range(0, 16).All(_ => leases.FindSnapshot(rows).IsZero))
                return false;
            cluster.BlockLink(0, 1);
            Task<bool> revoking = holders.RevokeTableAsync("", rows: null);
            await Task.WhenAny(revoking, Task.Delay(TableLeaseGrants.Life / 5));
            (bool isRevoked, bool isUsed) = (revoking.IsCompleted && await revoking, !leases.FindSnapshot(rows).IsZero);
            Assert.That(isRevoked && isUsed, Is.False);
            return isUsed;
        }, "a lease that outlasts a revocation");

        cluster.Heal();
        await cluster.KillAsync(1);
        await SqlCalls.UntilAsync(() => holders.RevokeTableAsync("", rows: null), "a revocation without the dead node");
    }

    [Test]
    public async Task R94_A_duplicate_insert_does_not_wait_for_a_silent_node_that_has_no_lock()
    {
        await using ShardForgeTestCluster cluster = await StartAsync();
        await RetryAsync(cluster[0], """
            create table if not exists t (id int primary key); insert into t select generate_series(1, 30) on conflict do nothing
            """);
        Table table = (await cluster[0].UntilLeasedAsync()).Tables.Single(static each => each.Name == "t");
        int leader = await FindLeaderAsync(cluster, table.Storage.KeyOf([SqlValue.From(1L)]));
        await using ShardForgeConnection holder = await cluster[(leader + 1) % 3].Sql.OpenConnectionAsync();
        await SqlCalls.UntilAsync(
            async () => await holder.RunAsync("rollback; begin; select from t where id = 1 for update").StateAsync() == "done", "the lock");
        cluster[(leader + 2) % 3].Node.Network.Register(PeerService.RowLocks, new NeverAnswers());
        await SqlCalls.UntilAsync(
            async () => await TryRunAsync(cluster[leader], "insert into t values (1) on conflict do nothing", timeout: "1s") is not null,
            "an insert that does not wait for the answer");
    }

    [Test]
    public async Task R81_A_revoke_and_a_drop_hold_on_every_node_although_their_node_dies_after_the_commit()
    {
        await using ShardForgeTestCluster cluster = await StartAsync();
        await RetryAsync(cluster[0], """
            create table if not exists t (id int primary key); create table if not exists gone (id int primary key);
            do $$ begin create role reader; exception when duplicate_object then null; end $$; grant all on t, gone to reader
            """);
        await using ShardForgeConnection first = await cluster[0].Sql.OpenConnectionAsync();
        await using ShardForgeConnection second = await cluster[1].Sql.OpenConnectionAsync();
        string[] texts = ["select * from t where id = 1", "delete from t where id = 1", "select * from gone where id = 1"];
        foreach (ShardForgeConnection reader in (ShardForgeConnection[])[first, second])
        {
            foreach (string text in texts.Prepend("set role reader"))
                Assert.That(await StateAsync(reader, text), Is.EqualTo("done"));
        }

        await cluster[0].UntilLeasedAsync();
        await cluster[1].UntilLeasedAsync();
        await RetryAsync(cluster[2], "revoke all on t from reader; drop table if exists gone");
        await cluster.KillAsync(2);
        foreach (ShardForgeConnection reader in (ShardForgeConnection[])[first, second])
        {
            foreach ((string text, string state) in texts.Zip(["42501", "42501", "42P01"]))
                Assert.That(await StateAsync(reader, text), Is.EqualTo(state), text);
        }

        static async Task<string> StateAsync(ShardForgeConnection reader, string text)
        {
            string state = "";
            await SqlCalls.UntilAsync(async () => (state = await reader.RunAsync(text).StateAsync()) != "57P03", "an answer");
            return state;
        }
    }

    [Test]
    [Category("Slow")]
    public async Task R80_Every_node_reads_whole_and_current_snapshots_during_faults()
    {
        await using ShardForgeTestCluster cluster = await StartAsync();
        await RetryAsync(cluster[0], """
            create table if not exists counter (id int primary key, n int);
            create index if not exists by_n on counter (n);
            insert into counter select generate_series(1, 12), 0 on conflict do nothing
            """);
        int acknowledged = 0;
        int[] readCounts = new int[3];
        using CancellationTokenSource done = new();
        Task[] clients = [Task.Run(WriteAsync), .. Enumerable.Range(0, 3).Select(node => Task.Run(() => ReadAsync(node)))];
        try
        {
            await ProgressAsync(0, 1, 2);
            for (int node = 0; node < 3; node++)
            {
                // A node that hears nothing but can still send is what the others see of a paused process.
                int[] others = [(node + 1) % 3, (node + 2) % 3];
                if (node == 1)
                    Array.ForEach(others, other => cluster.BlockLink(other, 1));
                else
                    cluster.Partition([node]);
                await ProgressAsync(others);
                cluster.Heal();
                await ProgressAsync(0, 1, 2);
                await cluster[node].Node.TransferLeadershipAsync();
                await SplitAsync(cluster[node], [(byte)node]);
                await ProgressAsync(0, 1, 2);
            }
        }
        finally
        {
            await done.CancelAsync();
            cluster.Heal();
            await Task.WhenAll(clients);
        }

        async Task ProgressAsync(params int[] nodes)
        {
            (int written, int[] read) = (Volatile.Read(ref acknowledged), [.. readCounts]);
            await SqlCalls.UntilAsync(() => Task.FromResult(Array.Exists(clients, static client => client.IsCompleted)
                || (Volatile.Read(ref acknowledged) > written + 2 && Array.TrueForAll(nodes, node => readCounts[node] > read[node] + 2))),
                "more writes and reads");
        }

        async Task WriteAsync()
        {
            for (int node = 0; !done.IsCancellationRequested;)
            {
                if (await TryRunAsync(cluster[node], "with c as (update counter set n = n + 1 returning n) select max(n) from c") is { } n)
                    Volatile.Write(ref acknowledged, int.Parse(n, CultureInfo.InvariantCulture));
                else
                    node = (node + 1) % 3;
            }
        }

        async Task ReadAsync(int node)
        {
            while (!done.IsCancellationRequested)
            {
                int floor = Volatile.Read(ref acknowledged);
                if (await TryRunAsync(cluster[node], $"""
                    select count(*), count(distinct n), min(n) >= {floor}, (select count(*) from counter where n = min(c.n)) from counter c
                    """) is not { } answer)
                {
                    continue;
                }

                Assert.That(answer, Is.EqualTo("12|1|t|12"), $"node {node}, at least {floor}");
                Interlocked.Increment(ref readCounts[node]);
                await Task.Delay(2);
            }
        }
    }

    [Test]
    public async Task R80_A_node_that_has_replicas_of_only_some_shards_reads_the_others_at_their_leaders()
    {
        await using ShardForgeTestCluster cluster = await StartAsync(replicationFactor: 2);
        await RetryAsync(cluster[0], """
            create table if not exists t (id int primary key, n int); insert into t select generate_series(1, 30), 0 on conflict do nothing
            """);
        for (int round = 1; round <= 6; round++)
        {
            await RetryAsync(cluster[round % 3], $"update t set n = {round}");
            Assert.That(await RetryAsync(cluster[(round + 1) % 3], "select sum(a.n + b.n) from t a join t b on b.id = 31 - a.id"),
                Is.EqualTo($"{60 * round}"));
        }
    }

    [Category("Slow")]
    [Test]
    public async Task Lookups_at_remote_shards_read_one_snapshot_while_shards_split_and_leaders_move()
    {
        await using ShardForgeTestCluster cluster = await StartAsync(replicationFactor: 2);
        await RetryAsync(cluster[0], """
            create table if not exists t (id int primary key, kind int, n int, copy int);
            create index if not exists by_kind on t (kind, n);
            insert into t select i, (i - 1) / 30, 0, 0 from generate_series(1, 900) i on conflict do nothing
            """);
        int[] counts = new int[4];
        using CancellationTokenSource done = new();
        Task[] clients = [.. Enumerable.Range(0, 4).Select(client => Task.Run(async () =>
        {
            string text = client == 3 ? "with u as (update t set n = n + 1, copy = n + 1 where kind < 2 returning n) select count(*) from u"
                : "select sum(1) / count(distinct copy) from t where kind in (0, 1) and copy = n";
            while (!done.IsCancellationRequested)
            {
                if (await TryRunAsync(cluster[client % 3], text) is not { } answer)
                    continue;
                Assert.That(answer, Is.EqualTo("60"));
                Interlocked.Increment(ref counts[client]);
            }
        }))];
        try
        {
            for (int node = 0; node < 3; node++)
            {
                await cluster[node].Node.TransferLeadershipAsync();
                await SplitAsync(cluster[node], [(byte)node]);
                int[] before = [.. counts];
                await SqlCalls.UntilAsync(() => Task.FromResult(Array.Exists(clients, static client => client.IsCompleted)
                    || counts.Zip(before).All(static each => each.First > each.Second + 2)), "more writes and reads");
            }
        }
        finally
        {
            await done.CancelAsync();
            await Task.WhenAll(clients);
        }
    }

    private static async Task<ShardForgeTestCluster> StartAsync(int replicationFactor = 3)
    {
        ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(new()
        {
            ShardCount = 3,
            ReplicationFactor = replicationFactor,
            ElectionTimeout = TimeSpan.FromMilliseconds(250),
            ReadyTimeout = TimeSpan.FromMinutes(2),
        });
        TestContext.Out.WriteLine($"seed {cluster.Seed}");
        return cluster;
    }

    private static async Task<int> FindLeaderAsync(ShardForgeTestCluster cluster, byte[] key)
    {
        int leader = -1;
        await SqlCalls.UntilAsync(() => Task.FromResult((leader = Enumerable.Range(0, cluster.Count)
            .FirstOrDefault(node => cluster[node].Node.FindLeadership(key) is not null, -1)) >= 0), "a leader");
        return leader;
    }

    private static Task SplitAsync(ShardForgeCluster node, byte[] key)
    {
        int count = node.Node.Router.Maps.Current!.Shards.Count;
        return SqlCalls.UntilAsync(async () =>
        {
            try
            {
                await node.Node.SplitShardAsync(node.Node.Router.Maps.Current!.Find(key).Shard.Value, firstSlot: null, default);
            }
            catch (ShardForgeException)
            {
                // An election has interrupted the request, and the split may still happen.
            }

            return node.Node.Router.Maps.Current!.Shards.Count > count;
        }, "a split");
    }

    /// <returns>Null if a fault has failed the statement or kept it waiting.</returns>
    private static async Task<string?> TryRunAsync(ShardForgeCluster node, string text, string timeout = "3s")
    {
        try
        {
            await using ShardForgeConnection connection = await node.OpenAsync($"set statement_timeout = '{timeout}'");
            return await connection.RunAsync(text);
        }
        catch (ShardForgeSqlException error) when (error.SqlState is "57P03" or "57014" or "40001" or "40003" or "40P01")
        {
            await Task.Delay(10);
            return null;
        }
    }

    private static async Task<string> RetryAsync(ShardForgeCluster node, string text)
    {
        string? answer = null;
        await SqlCalls.UntilAsync(async () => (answer = await TryRunAsync(node, text, timeout: "0")) is not null, text);
        return answer!;
    }

    private sealed class NeverAnswers : IPeerRequestHandler
    {
        public async ValueTask<PeerReply> HandleAsync(PeerRequest request, CancellationToken cancellationToken)
        {
            await Task.Delay(Timeout.Infinite, cancellationToken).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            return PeerReply.Empty;
        }
    }
}
