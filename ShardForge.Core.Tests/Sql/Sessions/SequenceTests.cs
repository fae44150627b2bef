using System.Collections.Concurrent;
using System.Globalization;
using ShardForge.Sql;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows.CatalogStore;
using ShardForge.Sql.Rows.Sequences;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Testing;
using ShardForge.Tests.Sql.RoundTrips;
using ShardForge.Tests.Sql.SchemaChanges;
using ShardForge.Transactions;

namespace ShardForge.Tests.Sql.Sessions;

/// <summary>Sequences behave on three nodes as on one server. The answers are PostgreSQL's.</summary>
[Spread]
public sealed class SequenceTests
{
    private const string Next = "select nextval('s')";

    [Test]
    public async Task R75_sequence_values_follow_call_order_across_all_nodes()
    {
        await using ShardForgeTestCluster cluster = await StartAsync("create sequence s maxvalue 5 cycle; create sequence few maxvalue 3");
        Assert.That(await InTurnsAsync(cluster, Next, 7), Is.EqualTo("1 2 3 4 5 1 2"));
        Assert.That(await InTurnsAsync(cluster, "select last_value, is_called from s", 3), Is.EqualTo("2|t 2|t 2|t"));
        Assert.That(await InTurnsAsync(cluster, "select nextval('few')", 3), Is.EqualTo("1 2 3"));
        Assert.That(await cluster[1].RunAsync("select nextval('few')").StateAsync(), Is.EqualTo("2200H"));

        await cluster[1].RunAsync("alter sequence s increment 10 maxvalue 1000");
        Assert.That(await InTurnsAsync(cluster, Next, 3), Is.EqualTo("12 22 32"));
        await cluster[2].RunAsync("select setval('s', greatest(nextval('s'), 20))");
        Assert.That(await InTurnsAsync(cluster, Next, 3), Is.EqualTo("52 62 72"));
        await cluster[0].RunAsync("select setval('s', 7, false)");
        Assert.That(await InTurnsAsync(cluster, Next, 3), Is.EqualTo("7 17 27"));

        await cluster[0].RunAsync("create table t (id serial, a int); insert into t (a) values (1), (2)");
        const string Insert = "insert into t (a) values (0) returning id";
        Assert.That(await InTurnsAsync(cluster, Insert, 3), Is.EqualTo("3 4 5"));
        Assert.That(await cluster[1].RunAsync($"begin; truncate t restart identity; {Insert}; rollback"), Is.EqualTo("1"));
        Assert.That(await InTurnsAsync(cluster, Insert, 3), Is.EqualTo("6 7 8"));
        await cluster[2].RunAsync("truncate t restart identity");
        Assert.That(await InTurnsAsync(cluster, Insert, 3), Is.EqualTo("1 2 3"));

        await cluster[0].RunAsync("create sequence cached cache 10");
        Assert.That(await InTurnsAsync(cluster, "select nextval('cached')", 6), Is.EqualTo("1 11 21 2 12 22"));
        await cluster[0].RunAsync("select setval('cached', 100)");
        Assert.That(await InTurnsAsync(cluster, "select nextval('cached')", 3), Is.EqualTo("101 111 121"));
    }

    [Test]
    public async Task A_multi_row_statement_sends_one_request_and_nextval_writes_nothing()
    {
        await using ShardForgeTestCluster cluster =
            await StartAsync("create sequence s; create table t (id int default nextval('s'), a int)");
        ShardForgeCluster node = cluster[(LeaderOf(cluster) + 1) % 3];
        string[] inserts =
        [
            "insert into t (a) values (1), (2), (3)", "insert into t (a) select generate_series(1, 500)",
            "insert into t values (default, 1), (0, 2), (default, 3)", "insert into t values (nextval('s'), 1), (nextval('s'), 2)",
            "insert into t select nextval('s') from generate_series(1, 100)",
        ];
        foreach (string insert in inserts)
        {
            long before = node.Node.Sql.Sequences.RequestCount;
            await node.RunAsync(insert);
            Assert.That(node.Node.Sql.Sequences.RequestCount - before, Is.AtMost(1), insert);
        }

        Assert.That(await node.RunAsync("select count(distinct id), max(id), nextval('s') from t where id > 0"), Is.EqualTo("607|607|608"));
        await node.RunAsync("select setval('s', 1000), nextval('s')");
        SequenceState reserved = await ReadRowAsync(node);
        await InTurnsAsync(cluster, Next, 9);
        Assert.That((await ReadRowAsync(node)).Reservation, Is.EqualTo(reserved.Reservation));
    }

    [Test]
    public async Task R76_a_leadership_transfer_and_a_restart_skip_no_value()
    {
        await using ShardForgeTestCluster cluster = await StartAsync("create sequence s");
        Assert.That(await InTurnsAsync(cluster, Next, 3), Is.EqualTo("1 2 3"));
        await cluster[LeaderOf(cluster)].Node.TransferLeadershipAsync();
        Assert.That(await InTurnsAsync(cluster, Next, 3), Is.EqualTo("4 5 6"));
        int leader = LeaderOf(cluster);
        await cluster.StopAsync(leader);
        await cluster.RestartAsync(leader);
        Assert.That(await InTurnsAsync(cluster, Next, 3), Is.EqualTo("7 8 9"));
    }

    [Category("Slow")]
    [Test]
    public async Task R113_the_block_is_extended_before_it_is_used_up_and_a_crash_skips_at_most_its_size()
    {
        await using ShardForgeTestCluster cluster = await StartAsync("create sequence s");
        await UntilExtendedAsync(cluster);
        long last = long.Parse(await cluster[0].RunAsync("select last_value from s"), CultureInfo.InvariantCulture);
        Assert.That((await ReadRowAsync(cluster[0])).Last, Is.InRange(last + 1, last + 32));

        int leader = LeaderOf(cluster);
        await cluster.KillAsync(leader);
        Assert.That(
            long.Parse(await cluster[(leader + 1) % 3].RunAsync(Next), CultureInfo.InvariantCulture), Is.InRange(last + 1, last + 33));
    }

    [Test]
    public async Task R113_a_call_does_not_wait_for_the_replication_of_an_extension()
    {
        await using ShardForgeTestCluster cluster = await StartAsync("create sequence s");
        SequenceRule rule = SequenceRule.Of((await cluster[0].UntilLeasedAsync()).Sequences.Single());
        byte[] key = SequenceState.KeyOf(rule.StateId);
        cluster.DelayLinks(TimeSpan.FromMilliseconds(10));
        await SqlCalls.UntilAsync(async () =>
        {
            ShardForgeCluster leader = cluster[LeaderOf(cluster)];
            SequenceServer server = leader.Node.Sql.Sequences.Server;
            using PeriodicTimer pace = new(TimeSpan.FromMilliseconds(1));
            for (int call = 0; call < 100 && await pace.WaitForNextTickAsync(); call++)
            {
                await server.TakeAsync(rule, SequenceScope.Committed, 1, default);

                // An ordinary read fails while a write of the row is on its way.
                if (!IsSettled() && server.TryTakeNow(rule, SequenceScope.Committed, 1, out _) && !IsSettled())
                    return true;
            }

            return false;

            bool IsSettled() => leader.Node.Client.Context.Local!.TryGet(key, Timestamp.Max, out _);
        }, "a call beside the write");
    }

    [TestCase("", 1, 1)]
    [TestCase("increment -3", -1, -3)]
    [TestCase("maxvalue 90", 1, 1)]
    [TestCase("start 9223372036854775718", long.MaxValue - 89, 1)]
    public async Task R113_setval_and_restart_win_over_an_extension_and_no_number_is_skipped(string options, long first, long increment)
    {
        await using ShardForgeTestCluster cluster = await StartAsync($"create sequence s {options}");
        string[] rewinds = [$"select setval('s', {first}, false)", "alter sequence s restart"];
        int round = 0;

        // The sixteenth call starts an extension, which the rewind then meets.
        foreach (int calls in (int[])[16, 16, 16, 17, 33, 16, 90])
        {
            await using ShardForgeConnection session = await cluster[round % 3].OpenAsync("select 1");
            for (int i = 0; i < calls; i++)
                Assert.That(await session.RunAsync(Next), Is.EqualTo((first + (i * increment)).ToString(CultureInfo.InvariantCulture)));
            await cluster[round / 2 % 3].RunAsync(rewinds[round++ % 2]);
        }
    }

    [Test]
    public async Task R77_nextval_in_an_open_snapshot_uses_the_current_sequence_definition()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await node.RunAsync("create sequence s");
        await using ShardForgeConnection old = await node.OpenAsync("begin isolation level repeatable read; select from pg_class");
        await node.RunAsync("alter sequence s restart with 1000 increment 5");
        Assert.That(await old.RunAsync($"{Next}; {Next}; commit"), Is.EqualTo("1000 1005"));
        Assert.That(await old.RunAsync($"begin; alter sequence s increment 2; {Next}; commit"), Is.EqualTo("1007"));
    }

    [Test]
    public async Task Alter_sequence_and_the_transactions_that_call_it_wait_for_each_other()
    {
        await using ShardForgeTestCluster cluster = await StartAsync("create sequence s");
        await using ShardForgeConnection caller = await cluster[0].OpenAsync($"begin; {Next}");
        await using ShardForgeConnection owner = await cluster[1].OpenAsync("set lock_timeout = 50");
        Assert.That(await owner.RunAsync("alter sequence s maxvalue 2000").StateAsync(), Is.EqualTo("55P03"));
        await caller.RunAsync("commit");
        await caller.RunAsync(Next);
        await owner.RunAsync("reset lock_timeout; begin; alter sequence s restart with 1000");

        Task<string> waiting = caller.RunAsync(Next);
        await SqlCalls.UntilAsync(
            async () => waiting.IsCompleted || await cluster[2].RunAsync("select count(*) from pg_locks where not granted") == "1",
            "the wait");
        await owner.RunAsync("commit");
        Assert.That(await waiting, Is.EqualTo("1000"));
    }

    [Test]
    public async Task A_block_allocated_by_an_older_build_invalidates_the_reservation()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await node.RunAsync("create sequence s");
        await node.RunAsync(Next);
        SequenceState taken = new((await ReadRowAsync(node)).Last + 32, IsCalled: true);
        byte[] key = SequenceState.KeyOf(await StateIdAsync(node));
        await node.Node.Client.RunInTransactionAsync(
            (transaction, _) =>
            {
                transaction.Put(key, taken.Write());
                return Task.FromResult(true);
            },
            options: null, default);
        Assert.That(await node.RunAsync(Next), Is.EqualTo("65"));
    }

    [Category("Slow")]
    [Test]
    public async Task R75_values_are_unique_and_ordered_through_partitions_leadership_transfers_splits_and_kills()
    {
        await using ShardForgeTestCluster cluster = await StartAsync("create sequence s");
        ConcurrentQueue<(long Floor, long Number)> calls = [];
        long highest = 0;
        using CancellationTokenSource done = new();
        Task[] callers = [.. Enumerable.Range(0, 6).Select(i => Task.Run(() => CallAsync(i % 3)))];
        try
        {
            for (int round = Environment.GetEnvironmentVariable("SHARDFORGE_SEEDS") is null ? 1 : 5; round > 0; round--)
            {
                await ProgressAsync();
                cluster.Partition([LeaderOf(cluster)]);
                await ProgressAsync();
                cluster.Heal();
                await ProgressAsync();
                await cluster[LeaderOf(cluster)].Node.TransferLeadershipAsync();
                int shard = cluster[0].Node.Router.Maps.Current!.Find(CatalogRows.VersionKey).Shard.Value;
                await cluster[0].Node.SplitShardAsync(shard, firstSlot: null, default);
                await ProgressAsync();
                int leader = LeaderOf(cluster);
                await cluster.KillAsync(leader);
                await ProgressAsync();
                await cluster.RestartAsync(leader);
            }
        }
        finally
        {
            await done.CancelAsync();
            await Task.WhenAll(callers);
        }

        Assert.That(calls.Select(static call => call.Number), Is.Unique);
        Assert.That(calls.Where(static call => call.Number <= call.Floor), Is.Empty, "each is above all given before its call");

        Task ProgressAsync()
        {
            int wanted = calls.Count + 100;
            return SqlCalls.UntilAsync(() => Task.FromResult(calls.Count >= wanted), "more numbers");
        }

        async Task CallAsync(int node)
        {
            using PeriodicTimer pace = new(TimeSpan.FromMilliseconds(2));
            while (!done.IsCancellationRequested && await pace.WaitForNextTickAsync())
            {
                try
                {
                    long floor = Interlocked.Read(ref highest);
                    long number = long.Parse(await cluster[node].RunAsync(Next), CultureInfo.InvariantCulture);
                    calls.Enqueue((floor, number));
                    lock (calls)
                        highest = Math.Max(highest, number);
                }
                catch (Exception error) when (error is ShardForgeSqlException or InvalidOperationException or ShardForgeException)
                {
                    // The node is down or cut off.
                }
            }
        }
    }

    // The node that asked continues after the last number, and the row shows that only once its own reservation is committed.
    [Test]
    public void R113_a_block_that_is_surrendered_during_its_extension_gains_no_numbers()
    {
        SequenceRule rule = new(Id: 1, StateId: 1, Start: 1, Increment: 1, Min: 1, Max: long.MaxValue, IsCycle: false);
        SequenceState reserved = new(Last: 32, IsCalled: true) { Node = "a", Reservation = Guid.AllBitsSet };
        SequenceBlock block = new(rule.StateId);
        block.Fill(rule, reserved, new NumberRun(First: 1, Increment: 1, Count: 32), count: 16);
        BlockExtension extension = block.BeginExtension(callCount: 1, "a")!;

        Assert.That(block.FindLastGiven(reserved.Reservation, surrenders: true), Is.EqualTo(16));
        block.Extend(extension);

        Assert.That(block.TryTake(rule, extension.After, count: 1, out _), Is.False);
    }

    // Draws numbers until the row's end has moved while its reservation stayed the same.
    private static async Task UntilExtendedAsync(ShardForgeTestCluster cluster)
    {
        SequenceState before = default;
        await SqlCalls.UntilAsync(async () =>
        {
            await cluster[0].RunAsync(Next);
            SequenceState earlier = before;
            before = await ReadRowAsync(cluster[0]);
            return before.Reservation == earlier.Reservation && before.Last > earlier.Last;
        }, "an extension");
    }

    private static int LeaderOf(ShardForgeTestCluster cluster)
    {
        int leader = -1;
        Assert.That(() => leader = Enumerable.Range(0, cluster.Count)
            .FirstOrDefault(node => cluster[node].Node.Sql.Sequences.Server.Leads(stateId: -1), -1), Is.AtLeast(0).After(90_000, 20));
        return leader;
    }

    private static async Task<long> StateIdAsync(ShardForgeCluster node)
    {
        CatalogImage catalog = await node.Node.Client.RunInTransactionAsync(
            (ClientTransaction transaction, CancellationToken cancellation) =>
                node.Node.Sql.Catalogs.ReadAsync(new TransactionStore(transaction, node.Node.Client), cancellation)
                    .AsTask(),
            options: null, default);
        return catalog.Sequences.Single().StateId;
    }

    private static async Task<SequenceState> ReadRowAsync(ShardForgeCluster node)
    {
        long id = await StateIdAsync(node);
        (byte[]? value, _) = await node.Node.Client.Context.Reads.AskAsync(SequenceState.KeyOf(id), readAt: null, default);
        return SequenceState.Read(id, start: 0, value);
    }

    private static async Task<string> InTurnsAsync(ShardForgeTestCluster cluster, string text, int count)
    {
        List<string> answers = [];
        for (int i = 0; i < count; i++)
            answers.Add(await cluster[i % cluster.Count].RunAsync(text));
        return string.Join(' ', answers);
    }

    private static async Task<ShardForgeTestCluster> StartAsync(string schema)
    {
        ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(new() { ShardCount = 2 });
        TestContext.Out.WriteLine($"seed {cluster.Seed}");
        await cluster[0].RunAsync(schema);
        return cluster;
    }

    [TestCase("increment -1 minvalue -9", "2 1")]
    [TestCase("maxvalue 3 cycle", "1 2")]
    public async Task A_rolled_back_alter_sequence_repeats_no_number(string options, string taken)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 2 });
        const string Altered = "select nextval('s') from generate_series(1, 2)";
        await node.RunAsync("create sequence s; select nextval('s') from generate_series(1, 3)");
        Assert.That(await node.RunAsync($"begin; alter sequence s {options}; {Altered}; rollback"), Is.EqualTo(taken));
        Assert.That(await node.RunAsync("select nextval('s'); select setval('s', 3)"), Is.EqualTo("4 3"));
        await node.RunAsync($"alter sequence s {options}");
        Assert.That(await node.RunAsync($"select last_value, is_called from s; {Altered}"), Is.EqualTo($"3|t {taken}"));
    }

    [Test]
    public async Task A_timeout_of_a_system_transaction_is_not_reported_as_the_timeout_of_the_user_transaction()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 2 });
        await using ShardForgeConnection connection = await node.Sql.OpenConnectionAsync();
        Task<int> run = connection.Session.Engine.Client.RunSystemTransactionAsync<int>(static async (transaction, cancellationToken) =>
        {
            while (true)
            {
                await transaction.GetAsync("key"u8.ToArray(), cancellationToken);
                await Task.Yield();
            }
        }, new TransactionOptions { Timeout = TimeSpan.FromMilliseconds(50) }, CancellationToken.None);
        await Assert.ThatAsync(() => run, Throws.TypeOf<ShardUnavailableException>());
    }
}
