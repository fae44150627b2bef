using System.Collections.Concurrent;
using System.Text.Json;
using ShardForge.Network;
using ShardForge.Sql;
using ShardForge.Sql.Rows.Locks;
using ShardForge.Testing;
using ShardForge.Tests.Sql.SchemaChanges;
using ShardForge.Transactions.Locks;

namespace ShardForge.Tests.Sql.Concurrency;

/// <summary>Row, table and advisory locks between sessions on three healthy nodes. Each test has tables of its own.</summary>
[Spread]
public sealed class ClusterLockTests
{
    private ShardForgeTestCluster _cluster = null!;

    [OneTimeSetUp]
    public async Task StartAsync() => _cluster = await TestSettings.StartHealthyClusterAsync(nodes: 3);

    [OneTimeTearDown]
    public async Task StopAsync() => await _cluster.DisposeAsync();

    [SetUp]
    public void PrintSeed() => TestContext.Out.WriteLine($"seed {_cluster.Seed}");

    [TestCase("row exclusive")]
    [TestCase("share")]
    public async Task Lock_nowait_does_not_pass_a_waiter_that_waits_for_the_same_session(string mode)
    {
        string table = $"queued_{mode[0]}";
        await _cluster[0].RunAsync($"create table {table} (id int primary key)");
        await using ShardForgeConnection holder = await _cluster[0].OpenAsync($"begin; lock {table} in exclusive mode; savepoint held");
        await using ShardForgeConnection waiter = await _cluster[0].OpenAsync("begin");
        (int waiterId, int holderId) = (await waiter.PidAsync(), await holder.PidAsync());
        Task waiting = waiter.RunAsync($"lock {table} in exclusive mode");
        await _cluster[0].UntilBlockedAsync(waiterId, holderId);

        Assert.That(() => holder.RunAsync($"lock {table} in {mode} mode nowait"),
            Throws.TypeOf<ShardForgeSqlException>().With.Property(nameof(ShardForgeSqlException.SqlState)).EqualTo("55P03"));
        await holder.RunAsync($"rollback to held; lock {table} in {mode} mode; commit");
        await waiting;
    }

    [Test]
    public async Task Exactly_one_of_several_simultaneous_nowait_requests_gets_the_table()
    {
        await _cluster[0].RunAsync("create table contended (id int)");
        await using ShardForgeConnection a = await _cluster[0].OpenAsync("select 1"), b = await _cluster[1].OpenAsync("select 1");
        await using ShardForgeConnection c = await _cluster[2].OpenAsync("select 1");
        ShardForgeConnection[] sessions = [a, b, c];
        for (int round = 0; round < 30; round++)
        {
            string[] states =
                await Task.WhenAll(sessions.Select(static each => each.RunAsync("begin; lock contended nowait").StateAsync()));
            Assert.That(string.Join(' ', states.Order(StringComparer.Ordinal)), Is.EqualTo("55P03 55P03 done"));
            await Task.WhenAll(sessions.Select(static each => each.RunAsync("rollback")));
            await Task.WhenAll(sessions.Select(static each => each.Session.TableLocks.Released));
        }
    }

    [Test]
    public async Task Skip_locked_passes_a_thousand_locked_rows_with_one_request_for_each_shard()
    {
        Assert.That(await CountRequestsToSkipAsync(1_000), Is.InRange(1, _cluster[1].GetStatus().Shards.Count + 1),
            "one for each shard passes its locked rows, and one locks the free row");
    }

    [Test]
    public async Task Skip_locked_passes_one_locked_row_without_asking_the_other_shards() =>
        Assert.That(await CountRequestsToSkipAsync(1), Is.EqualTo(2));

    [TestCase("update chased0 set state = 'done' where id <= 600", 0)]
    [TestCase("delete from chased1 where id <= 600", 1)]
    public async Task Skip_locked_catches_up_with_faster_workers_and_keeps_no_lock_beyond_its_row(string finish, int number)
    {
        string jobs = $"chased{number}";
        await _cluster[0].RunAsync($"create table {jobs} (id int primary key, state text); "
            + $"insert into {jobs} select i, 'new' from generate_series(1, 3000) i");
        await using ShardForgeConnection gate = await _cluster[0].OpenAsync($"select pg_advisory_lock(70, {number})");
        await using ShardForgeConnection worker = await _cluster[1].OpenAsync("begin");
        (int workerId, int gateId) = (await worker.PidAsync(), await gate.PidAsync());
        Task<string> taking = worker.RunAsync($"select id from {jobs} where state = 'new' "
            + $"and (select pg_advisory_xact_lock(70, {number})::text) = '' order by id limit 1 for update skip locked");
        await _cluster[0].UntilBlockedAsync(workerId, gateId);
        await gate.RunAsync($"{finish}; commit");
        long before = _cluster[1].Node.Client.Context.RowLocks.RequestCount;
        await gate.RunAsync("select pg_advisory_unlock_all()");

        Assert.That(await taking, Is.EqualTo("601"));
        Assert.That(_cluster[1].Node.Client.Context.RowLocks.RequestCount - before, Is.LessThan(400));
        Assert.That(await gate.RunAsync($"select min(id), count(*) from (select id from {jobs} where id > 600 for update skip locked) s"),
            Does.Match("^602.2399$"));
    }

    [Test]
    public async Task Skip_locked_follows_a_row_to_its_new_key_while_it_catches_up()
    {
        await _cluster[0].RunAsync("create table renumbered (id int primary key); insert into renumbered select generate_series(1, 200)");
        await using ShardForgeConnection gate = await _cluster[0].OpenAsync("select pg_advisory_lock(75, 0)");
        await using ShardForgeConnection worker = await _cluster[1].OpenAsync("begin");
        (int workerId, int gateId) = (await worker.PidAsync(), await gate.PidAsync());
        Task<string> taking = worker.RunAsync(
            "select id from renumbered where (select pg_advisory_xact_lock(75, 0)::text) = '' order by id limit 1 for update skip locked");
        await _cluster[0].UntilBlockedAsync(workerId, gateId);
        await gate.RunAsync("delete from renumbered where id < 10; update renumbered set id = 1010 where id = 10");
        await gate.RunAsync("select pg_advisory_unlock_all()");

        Assert.That(await taking, Is.EqualTo("1010"));
    }

    [TestCase(0, "state = 'new' and owner <> current_user")]
    [TestCase(1, "random() >= 0 * id and state = 'new'")]
    public async Task Skip_locked_does_not_read_far_ahead_to_pass_a_few_finished_rows(int number, string condition)
    {
        string jobs = $"near{number}";
        await _cluster[0].RunAsync($"create table {jobs} (id int primary key, state text, owner text); "
            + $"insert into {jobs} select i, 'new', '' from generate_series(1, 5000) i");
        await using ShardForgeConnection gate = await _cluster[0].OpenAsync($"select pg_advisory_lock(73, {number})");
        await using ShardForgeConnection worker = await _cluster[1].OpenAsync("begin");
        (int workerId, int gateId) = (await worker.PidAsync(), await gate.PidAsync());
        Task<string> taking = worker.RunAsync($"select id from {jobs} where {condition} and 1 / (id - 3000) < 5 "
            + $"and (select pg_advisory_xact_lock(73, {number})::text) = '' order by id limit 1 for update skip locked");
        await _cluster[0].UntilBlockedAsync(workerId, gateId);
        await gate.RunAsync($"update {jobs} set state = 'done' where id <= 60");
        await gate.RunAsync("select pg_advisory_unlock_all()");

        Assert.That(await taking, Is.EqualTo("61"));
    }

    [TestCase(0, "update @ set id = id + 1000 where id between 5 and 9", "4")]
    [TestCase(1, "delete from @ where id = 5; update @ set id = 5 where id = 4", "5")]
    [TestCase(2, "update @ set id = 5000 where id = 5", "4")]
    [TestCase(3, "delete from @ where id = 4; update @ set id = 1005 where id = 5", "1005")]
    public async Task Skip_locked_locks_exactly_its_row_although_primary_keys_have_changed(int number, string change, string taken)
    {
        string jobs = $"moved{number}";
        await _cluster[0].RunAsync($"""
            create table {jobs} (id int primary key) partition by range (id);
            create table {jobs}_low partition of {jobs} for values from (0) to (2000); create table {jobs}_high partition of {jobs} default;
            insert into {jobs} select generate_series(1, 200)
            """);
        await using ShardForgeConnection gate = await _cluster[0].OpenAsync($"select pg_advisory_lock(71, {number})");
        await using ShardForgeConnection worker = await _cluster[1].OpenAsync("begin");
        (int workerId, int gateId) = (await worker.PidAsync(), await gate.PidAsync());
        Task<string> taking = worker.RunAsync($"select id from {jobs} where (select pg_advisory_xact_lock(71, {number})::text) = '' "
            + "order by id limit 1 for update skip locked");
        await _cluster[0].UntilBlockedAsync(workerId, gateId);
        await gate.RunAsync($"delete from {jobs} where id <= 3; {change.Replace("@", jobs, StringComparison.Ordinal)}");
        await gate.RunAsync("select pg_advisory_unlock_all()");

        Assert.That(await taking, Is.EqualTo(taken));
        Assert.That(await gate.RunAsync($"select id from {jobs} except select id from (select id from {jobs} for update skip locked) s"),
            Is.EqualTo(taken));
    }

    // The worker stops a second time while it checks the newer version of job 4, with all the locks that it has requested.
    [Test]
    public async Task Skip_locked_hides_no_job_of_a_short_queue_from_other_workers()
    {
        await _cluster[0].RunAsync("create table few (id int primary key, n int); insert into few select generate_series(1, 30), 0");
        await using ShardForgeConnection start = await _cluster[0].OpenAsync("select pg_advisory_lock(72, 0)");
        await using ShardForgeConnection recheck = await _cluster[0].OpenAsync("select pg_advisory_lock(72, 1)");
        await using ShardForgeConnection worker = await _cluster[1].OpenAsync("begin");
        (int workerId, int startId, int recheckId) = (await worker.PidAsync(), await start.PidAsync(), await recheck.PidAsync());
        Task<string> taking = worker.RunAsync(
            "select id from few where pg_advisory_xact_lock_shared(72, n)::text = '' order by id limit 1 for update skip locked");
        await _cluster[0].UntilBlockedAsync(workerId, startId);
        await start.RunAsync("delete from few where id <= 3; update few set n = 1 where id = 4");
        await start.RunAsync("select pg_advisory_unlock_all()");
        await _cluster[0].UntilBlockedAsync(workerId, recheckId);
        string free = await start.RunAsync("select count(*) from (select id from few for update skip locked) s");
        await recheck.RunAsync("select pg_advisory_unlock_all()");

        Assert.That(await taking, Is.EqualTo("4"));
        Assert.That(free, Is.EqualTo("26"));
    }

    [TestCase(0, "@ j where pg_try_advisory_xact_lock(74, j.id) and (select 1) = 1")]
    [TestCase(1, "@ j, lateral (select pg_try_advisory_xact_lock(74, j.id) as got) l where got")]
    public async Task A_limit_stops_the_advisory_locks_of_a_nested_loop(int number, string from)
    {
        string jobs = $"tried{number}";
        await _cluster[0].RunAsync($"create table {jobs} (id int primary key); insert into {jobs} select generate_series(1, 50)");
        await using ShardForgeConnection worker = await _cluster[0].OpenAsync("begin");

        Assert.That(await worker.RunAsync($"select id from {from.Replace("@", jobs, StringComparison.Ordinal)} order by id limit 1"),
            Is.EqualTo("1"));
        Assert.That(await worker.RunAsync("select count(*) from pg_locks where locktype = 'advisory' and classid = 74"), Is.EqualTo("1"));
        await worker.RunAsync("commit");
    }

    // With few locks the statement passes those that a shard has listed, and with many it probes all shards.
    [Test]
    public async Task A_cursor_with_skip_locked_returns_the_rows_that_were_released_since_its_last_fetch([Values(9, 40)] int last)
    {
        string chore = $"chore{last}";
        await _cluster[0].RunAsync($"create table {chore} (id int primary key); insert into {chore} select generate_series(1, {last})");
        await using ShardForgeConnection holder = await _cluster[0].OpenAsync($"begin; select from {chore} where id <> 2 for update");
        await using ShardForgeConnection worker =
            await _cluster[1].OpenAsync($"begin; declare c cursor for select id from {chore} order by id limit 50 for update skip locked");
        Assert.That(await worker.RunAsync("fetch c"), Is.EqualTo("2"));
        await holder.RunAsync("commit");

        Assert.That(await worker.RunAsync("fetch all c"), Is.EqualTo(string.Join(' ', Enumerable.Range(3, last - 2))));
    }

    [Test]
    public async Task The_table_lock_of_a_data_change_sends_no_message()
    {
        await _cluster[0].RunAsync("create table quiet (id int primary key, n int)");
        ConcurrentQueue<int?> senders = [];
        for (int i = 1; i < _cluster.Count; i++)
        {
            ClusterLocks locks = _cluster[i].Node.Sql.Locks;
            _cluster[i].Node.Network.Register(PeerService.TableLocks, new Recorder(locks, senders));
            _cluster[i].Node.Transactions.RollCall!.Register(RollCallTopic.TableLocks, question =>
            {
                senders.Enqueue(JsonSerializer.Deserialize(question, LockJson.Default.LockRequest)!.Message?.ProcessId);
                return locks.AnswerRollCallAsync(question);
            });
        }

        await using ShardForgeConnection session = await _cluster[0].OpenAsync("insert into quiet values (1, 0), (2, 0)");
        int pid = await session.PidAsync();
        await session.RunAsync("""
            begin; insert into quiet values (3, 0); update quiet set n = 1; delete from quiet where id = 1; select from quiet for update;
            insert into quiet values (2, 0) on conflict (id) do update set n = 2; lock table quiet in row exclusive mode; commit
            """);
        Assert.That(senders, Does.Not.Contain(pid));

        await session.RunAsync("begin; lock table quiet in share mode; commit");
        Assert.That(senders, Does.Contain(pid), "a strong lock is recorded");
    }

    [Category("Slow")]
    [Test]
    public async Task A_node_that_has_seen_a_deadlock_ends_later_ones_early_and_each_has_one_victim()
    {
        await _cluster[0].RunAsync("create table crossed (id int primary key, n int); insert into crossed values (1, 0), (2, 0)");
        await using ShardForgeConnection a = await _cluster[0].OpenAsync("select 1"), b = await _cluster[1].OpenAsync("select 1");
        int rounds = 0;
        for (; _cluster[0].Node.Sql.Locks.EarlyChecks.Ended + _cluster[1].Node.Sql.Locks.EarlyChecks.Ended == 0; rounds++)
        {
            Assert.That(rounds, Is.LessThan(40));
            await a.RunAsync("begin; update crossed set n = n + 1 where id = 1");
            await b.RunAsync("begin; update crossed set n = n + 1 where id = 2");
            string[] states = await Task.WhenAll(
                a.RunAsync("update crossed set n = n + 1 where id = 2").StateAsync(),
                b.RunAsync("update crossed set n = n + 1 where id = 1").StateAsync());
            Assert.That(string.Join(' ', states.Order(StringComparer.Ordinal)), Is.EqualTo("40P01 done"));
            await Task.WhenAll(a.RunAsync("commit"), b.RunAsync("commit"));
        }

        Assert.That(await _cluster[2].RunAsync("select n from crossed"), Is.EqualTo($"{rounds} {rounds}"));
    }

    [Test]
    public async Task A_deadlock_of_a_row_lock_a_table_lock_and_an_advisory_lock_has_one_victim()
    {
        const string Begin = "set deadlock_timeout = '100ms'; begin";
        await _cluster[0].RunAsync("create table a (id int primary key, n int); insert into a values (1, 0); create table b (id int)");
        await using ShardForgeConnection row = await _cluster[0].OpenAsync($"{Begin}; update a set n = n + 1");
        await using ShardForgeConnection table = await _cluster[1].OpenAsync($"{Begin}; lock table b; insert into b values (1)");
        await using ShardForgeConnection advisory = await _cluster[2].OpenAsync($"{Begin}; select pg_advisory_xact_lock(7)");
        string[] states = await Task.WhenAll(
            row.RunAsync("insert into b values (0); commit").StateAsync(),
            table.RunAsync("select pg_advisory_xact_lock(7); commit").StateAsync(),
            advisory.RunAsync("update a set n = n + 10; commit").StateAsync());

        Assert.That(string.Join(' ', states.Order(StringComparer.Ordinal)), Is.EqualTo("40P01 done done"));
        string left = Array.IndexOf(states, "40P01") switch { 0 => "10 1", 1 => "11 0", _ => "1 0 1" };
        Assert.That(await _cluster[0].RunAsync("select n from a; select id from b order by id"), Is.EqualTo(left));
    }

    [Category("Slow")]
    [Test]
    public async Task A_large_update_concurrent_with_single_row_writers_finishes_and_loses_no_update()
    {
        const int Rows = 20_000;
        await _cluster[0].RunAsync($"""
            create table large (id int primary key, swept int, n int); insert into large select generate_series(1, {Rows}), 0, 0
            """);
        int written = 0;
        using CancellationTokenSource swept = new();
        Task[] writers = [.. Enumerable.Range(0, 3).Select(WriteAsync)];
        try
        {
            await SqlCalls.UntilAsync(() => Task.FromResult(Volatile.Read(ref written) >= 10), "the writers");

            // In a transaction block, a serialization failure would not be hidden by a retry.
            await _cluster[0].RunAsync("begin; update large set swept = swept + 1, n = n + 1; commit");
        }
        finally
        {
            await swept.CancelAsync();
            await Task.WhenAll(writers);
        }

        Assert.That(await _cluster[1].RunAsync("select min(swept), max(swept), sum(n) from large"), Is.EqualTo($"1|1|{Rows + written}"));

        async Task WriteAsync(int node)
        {
            Random random = new(_cluster.Seed ^ node);
            await using ShardForgeConnection session = await _cluster[node].Sql.OpenConnectionAsync();
            while (!swept.IsCancellationRequested)
            {
                string update = $"update large set n = n + 1 where id = {random.Next(1, Rows + 1)}";
                await session.RunAsync(random.Next(2) == 0 ? update : $"begin; {update}; commit");
                Interlocked.Increment(ref written);
            }
        }
    }

    [TestCase("moved_found", "name = 'Ada'", "1000|11", "2|0 1000|11")]
    [TestCase("moved_away", "id = 1", "", "2|0 1000|1")]
    public async Task An_update_that_waited_follows_a_row_whose_key_was_changed(string table, string where, string returned, string left)
    {
        await _cluster[0].RunAsync($"""
            create table {table} (id int primary key, name text, n int); insert into {table} values (1, 'Ada', 0), (2, 'Bob', 0)
            """);
        await using ShardForgeConnection mover = await _cluster[1].OpenAsync($"begin; update {table} set id = 1000, n = 1 where id = 1");
        await using ShardForgeConnection waiter = await _cluster[2].OpenAsync("begin");
        int pid = await waiter.PidAsync();
        Task<string> waiting = waiter.RunAsync($"update {table} set n = n + 10 where {where} returning id, n; commit");
        await _cluster[0].UntilBlockedAsync(pid, await mover.PidAsync());
        await mover.RunAsync("commit");

        Assert.That(await waiting, Is.EqualTo(returned));
        Assert.That(await _cluster[0].RunAsync($"select id, n from {table} order by id"), Is.EqualTo(left));
    }

    [Test]
    public async Task Two_open_transactions_change_different_tables_and_both_commit()
    {
        await _cluster[0].RunAsync("""
            create table x (id int primary key); insert into x values (1); create table y (id int primary key); insert into y values (2)
            """);
        await using ShardForgeConnection one = await _cluster[1].OpenAsync("begin"), other = await _cluster[2].OpenAsync("begin");
        foreach (string step in new[]
        {
            "alter table # add column n int default 5", "create index #_n on # (n)", "create table #_new (id serial primary key, v text)",
            "insert into #_new (v) values ('#')", "commit",
        })
        {
            await one.RunAsync(step.Replace('#', 'x'));
            await other.RunAsync(step.Replace('#', 'y'));
        }

        Assert.That(await _cluster[0].RunAsync("table x; table y; table x_new; table y_new"), Is.EqualTo("1|5 2|5 1|x 1|y"));
        Assert.That(await _cluster[0].RunAsync("select indexname from pg_indexes where indexname in ('x_n', 'y_n') order by 1"),
            Is.EqualTo("x_n y_n"));
        await _cluster[0].AssertIndexesAgreeAsync();
    }

    private async Task<long> CountRequestsToSkipAsync(int locked)
    {
        string job = $"job{locked}";
        await _cluster[0].RunAsync($"create table {job} (id int primary key); insert into {job} select generate_series(1, 1100)");
        await using ShardForgeConnection holder = await _cluster[0].OpenAsync($"begin; select from {job} where id <= {locked} for update");

        // Heartbeats are counted too, and a slow run has some, so the fastest of several counts.
        List<long> counts = [];
        for (int run = 0; run < 5; run++)
        {
            await using ShardForgeConnection worker = await _cluster[1].OpenAsync("begin");
            long before = _cluster[1].Node.Client.Context.RowLocks.RequestCount;
            Assert.That(await worker.RunAsync($"select id from {job} order by id limit 1 for update skip locked"),
                Is.EqualTo($"{locked + 1}"));
            counts.Add(_cluster[1].Node.Client.Context.RowLocks.RequestCount - before);
            await worker.RunAsync("commit");
        }

        TestContext.Out.WriteLine($"requests: {string.Join(' ', counts)}");
        return counts.Min();
    }

    /// <summary>Notes which sessions tell a node of their table locks.</summary>
    private sealed class Recorder(IPeerRequestHandler inner, ConcurrentQueue<int?> senders) : IPeerRequestHandler
    {
        public ValueTask<PeerReply> HandleAsync(PeerRequest request, CancellationToken cancellationToken)
        {
            senders.Enqueue(JsonSerializer.Deserialize(request.Payload.Span, LockJson.Default.LockRequest)!.Message?.ProcessId);
            return inner.HandleAsync(request, cancellationToken);
        }
    }

    [TestCase("create table t (a text default nextval('s') || '')", "insert into t default values returning a")]
    [TestCase("create view v as select nextval('s')", "table v")]
    [TestCase("create function f() returns bigint return nextval('s')", "select f()")]
    public async Task A_definition_follows_a_sequence_that_is_renamed_before_the_definition_commits(string create, string query)
    {
        string path = await CreateSchemaAsync("create sequence s");
        Assert.That(await RaceAsync(path, create, "alter sequence s rename to old; create sequence s start 100"), Is.EqualTo("done"));
        Assert.That(await _cluster[2].RunAsync(path + query), Is.EqualTo("1"));
    }

    [TestCase("create view v as select f(1)", "table v")]
    [TestCase("create table t (a text default f(1))", "insert into t default values returning a")]
    [TestCase("create table t (a int); create index on t (f(a))",
        "drop function f(int); insert into t values (1); select f(a) from t where f(a) = 'old'")]
    public async Task An_overload_does_not_take_the_calls_of_an_uncommitted_definition(string create, string query)
    {
        string path = await CreateSchemaAsync("create function f(numeric) returns text immutable return 'old'");
        Assert.That(await RaceAsync(path, create, "create function f(int) returns text immutable return 'new'"), Is.EqualTo("done"));
        Assert.That(await _cluster[2].RunAsync(path + query), Is.EqualTo("old"));
    }

    [Test]
    public async Task A_function_body_follows_a_table_that_is_renamed_before_the_function_commits()
    {
        string path = await CreateSchemaAsync("create table t as select 1 a");
        Assert.That(await RaceAsync(path, "create function f() returns int return (select a from t)",
            "alter table t rename to old; create table t as select 2 a"), Is.EqualTo("done"));
        Assert.That(await _cluster[2].RunAsync(path + "select f()"), Is.EqualTo("1"));
    }

    [Test]
    public async Task A_sequence_is_not_dropped_under_an_uncommitted_default()
    {
        string path = await CreateSchemaAsync("create sequence s");
        Assert.That(await RaceAsync(path, "create table t (a int default nextval('s'))", "drop sequence s"), Is.EqualTo("2BP01"));
    }

    [Category("Slow")]
    [Test]
    public async Task A_deadlock_is_found_between_two_nodes_whose_link_is_down()
    {
        await using ShardForgeTestCluster cluster = await TestSettings.StartHealthyClusterAsync(nodes: 3);
        await cluster[0].RunAsync("create table a (id int); create table b (id int)");
        await using ShardForgeConnection first = await cluster[0].OpenAsync("set deadlock_timeout = '3s'; begin; lock a");
        await using ShardForgeConnection second = await cluster[2].OpenAsync("set deadlock_timeout = '3s'; begin; lock b");
        (int firstId, int secondId) = (await first.PidAsync(), await second.PidAsync());
        Task<string> one = first.RunAsync("lock b").StateAsync();
        await cluster[1].UntilBlockedAsync(firstId, secondId);
        Task<string> other = second.RunAsync("lock a").StateAsync();
        await SqlCalls.UntilAsync(
            () => Task.FromResult(second.Session.TableLocks.Shared.Wait is not null || other.IsCompleted), "the second wait");
        cluster.BlockLink(2, 0);

        await Task.WhenAny(one, other);
        cluster.Heal();
        Assert.That(await Task.WhenAll(one, other), Has.One.EqualTo("40P01"));
    }

    /// <returns>The statement that selects the new schema.</returns>
    private async Task<string> CreateSchemaAsync(string content)
    {
        string schema = $"s{Guid.NewGuid():N}", path = $"set search_path = {schema}; ";
        await _cluster[0].RunAsync($"create schema {schema}; {path}{content}");
        return path;
    }

    /// <summary>Commits the first text while the second one waits for it, and returns the outcome of the second one.</summary>
    private async Task<string> RaceAsync(string path, string first, string second)
    {
        await using ShardForgeConnection holder = await _cluster[0].OpenAsync($"{path}begin; {first}");
        await using ShardForgeConnection waiter = await _cluster[1].OpenAsync(path);
        (int holding, int waiting) = (await holder.PidAsync(), await waiter.PidAsync());
        Task<string> outcome = waiter.RunAsync(second).StateAsync();
        await _cluster[2].UntilBlockedAsync(waiting, holding);
        await holder.RunAsync("commit");
        return await outcome;
    }
}
