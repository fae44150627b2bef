using System.Text.Json;
using Npgsql;
using ShardForge.Admin;
using ShardForge.Sql;
using ShardForge.Testing;
using ShardForge.Tests.Cli;
using ShardForge.Tests.Cluster;
using ShardForge.Tests.Sql.Concurrency;
using ShardForge.Tests.Sql.SchemaChanges;
using static ShardForge.Tests.Sql.Monitoring.MonitoringCalls;

namespace ShardForge.Tests.Sql.Monitoring;

/// <summary>Tests <c>pg_stat_statements</c> and the slow statements.</summary>
public sealed class StatementStatisticsTests
{
    [Test]
    public async Task Statements_that_differ_only_in_constants_and_spelling_are_one_entry()
    {
        await using ShardForgeCluster db = await OpenNodeAsync();
        await using ShardForgeConnection session = await db.OpenAsync("create table t (id int primary key, name varchar(20) default 'x')");
        await session.RunAsync("insert into t values (1, 'a'); insert into t values (-2, 'b'); INSERT  INTO T /* c */ VALUES (3, $$c$$)");
        await session.RunAsync($"insert into t values {string.Join(", ", Enumerable.Range(10, 100).Select(static id => $"({id}, 'z')"))}");
        await session.RunAsync("select id - 1, name from t where id < 4 order by 1; select id - 2, name from t where id < 2 order by 1");
        await session.RunAsync("select id - 1, name from t where id < 4 order by 2");
        await session.RunAsync("prepare p as delete from t where id = $1 and name <> 'q'; execute p(10); execute p(10)");
        await session.RunAsync("do $$ begin delete from t where id = 11; end $$; create role ann password 'secret'");
        Assert.That(await session.RunAsync("select 1 / 0").StateAsync(), Is.EqualTo("22012"));

        Assert.That((await db.Admin.GetStatementsAsync()).Items.Select(static each => $"{each.Calls} {each.Rows} {each.Query}"),
            Is.EquivalentTo(new[]
            {
                "1 0 create table t (id int primary key, name varchar(20) default $1)",
                "3 3 insert into t values ($1, $2)",
                "1 100 insert into t values ($1, $2) /*, ... */",
                "2 5 select id - $1, name from t where id < $2 order by 1",
                "1 3 select id - $1, name from t where id < $2 order by 2",
                "1 0 prepare p as delete from t where id = $1 and name <> $2",
                "2 1 delete from t where id = $1 and name <> $2",
                "1 0 do $1",
                "1 0 create role ann password $1",
            }));
    }

    [Test]
    public async Task Every_call_of_a_fast_path_is_counted()
    {
        await using ShardForgeCluster db = await OpenNodeAsync();
        await db.RunAsync("create table t (id int primary key, n int); insert into t select i, i from generate_series(0, 99) i");
        await Task.WhenAll(Enumerable.Range(0, 4).Select(_ => Task.Run(async () =>
        {
            await using ShardForgeConnection session = await db.Sql.OpenConnectionAsync();
            await using ShardForgeCommand read = new("select n from t where id = @id and n < 50", session);
            for (int i = 0; i < 1_000; i++)
            {
                read.Parameters.Clear();
                read.Parameters.Add(new ShardForgeParameter { ParameterName = "id", Value = i % 200 });
                await read.ExecuteScalarAsync();
            }
        })));

        Assert.That(await db.RunAsync("select idx_scan, idx_tup_fetch from pg_stat_user_tables"), Is.EqualTo("4000|2000"));
        Assert.That(await db.RunAsync("""
            select query, calls, rows, rows_read, round_trips, min_exec_time <= max_exec_time, total_exec_time > 0, stddev_exec_time >= 0
            from pg_stat_statements where query like 'select n %'
            """), Is.EqualTo("select n from t where id = @id and n < $1|4000|1000|2000|0|t|t|t"));
    }

    [Test]
    public async Task The_totals_cover_all_nodes_and_say_which_node_is_missing()
    {
        await using ShardForgeTestCluster cluster = await TestSettings.StartHealthyClusterAsync(nodes: 3);
        await cluster[0].RunAsync("create table t (id int primary key, n int); insert into t select i, i from generate_series(1, 12000) i");
        const string Count = "select count(*) from t where n < 11", Rare = "select id from t where n = 11999 order by id";
        for (int node = 0; node < 3; node++)
        {
            await using NpgsqlConnection client = await Wire.Connections.ConnectAsync(cluster[node]);
            Assert.That(await Wire.Connections.AskAsync(client, Count), Is.EqualTo(10));
            Assert.That(await cluster[node].RunAsync(Rare), Is.EqualTo("11999"));
        }

        await cluster[1].UntilAnswerAsync(
            "select calls, rows, rows_read, round_trips > 0 from pg_stat_statements where query like '% from t where n %'",
            "3|3|36000|t 3|3|36000|t");
        await cluster[2].UntilAnswerAsync("select seq_scan, seq_tup_read, n_tup_ins >= 12000 from pg_stat_user_tables", "6|72000|t");
        await cluster[2].UntilAnswerAsync("select n_live_tup between 10000 and 14000 from pg_stat_user_tables", "t");

        await cluster[0].UntilAnswerAsync("""
            select pg_stat_statements_reset(0, 0, queryid) from pg_stat_statements where query like 'select id from t%';
            select calls from pg_stat_statements where query like '% from t where n %'
            """, "3");

        string gone = cluster[2].GetStatus().NodeId;
        await cluster.KillAsync(2);
        await SqlCalls.UntilAsync(async () => await cluster[0].Admin.GetStatementsAsync() is { Warnings: [var only] } listing
            && only.Contains($"Node {gone} did not answer")
            && listing.Items.Single(static each => each.Query == "select count(*) from t where n < $1").Calls == 2,
            "the totals of two nodes");
        await SqlCalls.UntilAsync(async () => (await cluster[0].Admin.GetEventsAsync()).Items
            .Any(each => each.Kind == "node" && each.Text.EndsWith($"has lost its link to node {gone}.", StringComparison.Ordinal)),
            "the event");
    }

    [Test]
    public async Task A_statement_that_meets_a_conflict_counts_its_retry()
    {
        await using ShardForgeCluster db = await OpenNodeAsync();
        await db.RunAsync("create table t (id int primary key, n int); insert into t values (1, 0)");
        await using ShardForgeConnection holder = await db.OpenAsync("begin; select from t for update");
        await using ShardForgeConnection waiter = await db.Sql.OpenConnectionAsync();
        (int waiting, int holding) = (await waiter.PidAsync(), await holder.PidAsync());
        Task update = waiter.RunAsync("update t set n = n + 1 where id = 1");
        await db.UntilBlockedAsync(waiting, holding);
        await holder.RunAsync("commit");
        await update;
        Assert.That(await db.RunAsync("select calls, retries > 0 from pg_stat_statements where query like 'update%'"), Is.EqualTo("1|t"));
    }

    [Test]
    public async Task The_number_of_entries_and_the_length_of_their_texts_are_bounded()
    {
        await using ShardForgeCluster db = await OpenNodeAsync();
        await using ShardForgeConnection session = await db.Sql.OpenConnectionAsync();
        for (int i = 0; i < 2_100; i++)
            await session.RunAsync($"unlisten c{i}");
        await session.RunAsync($"select 1 /* {new string('x', 10_000)} */ as long");
        Assert.That(await session.RunAsync("select count(*), max(length(query)) from pg_stat_statements"), Is.EqualTo("1901|2048"));
        Assert.That(await session.RunAsync("select dealloc from pg_stat_statements_info"), Is.EqualTo("1"));
        await db.Admin.ResetStatementsAsync();
        Assert.That(await session.RunAsync("select dealloc, (select count(*) from pg_stat_statements) from pg_stat_statements_info"),
            Is.EqualTo("0|0"));
    }

    [Test]
    public async Task A_role_sees_only_its_own_texts_and_cannot_reset()
    {
        await using ShardForgeCluster db = await OpenNodeAsync();
        await db.RunAsync("create role ann; create schema tools; grant usage on schema tools to ann");
        await using ShardForgeConnection admin = await db.OpenAsync("set log_min_duration_statement = 0; select 'hidden' as word");
        await using ShardForgeConnection ann = await db.OpenAsync("set role ann; select 1 as own");
        Assert.That(await ann.RunAsync("create extension pg_stat_statements").StateAsync(), Is.EqualTo("42501"));
        await db.RunAsync("create extension pg_stat_statements schema tools; create extension if not exists pg_stat_statements");

        Assert.That(await ann.RunAsync("select distinct query, queryid is null from tools.pg_stat_statements order by 1"),
            Is.EqualTo("<insufficient privilege>|t select $1 as own|f"));
        Assert.That(await ann.RunAsync("select distinct query from shardforge_slow_statements where usename <> 'ann'"),
            Is.EqualTo("<insufficient privilege>"));
        Assert.That(await ann.RunAsync("select pg_stat_statements_reset()").StateAsync(), Is.EqualTo("42501"));
        Assert.That(await ann.RunAsync("select * from shardforge_events").StateAsync(), Is.EqualTo("42501"));
        await admin.RunAsync("grant pg_read_all_stats to ann");
        Assert.That(await ann.RunAsync("select query from pg_stat_statements where query like '%word'"), Is.EqualTo("select $1 as word"));
        await SqlCalls.UntilAsync(async () => await ann.RunAsync("select count(*) > 0 from shardforge_events") == "t", "the events");
    }

    [TestCase("log_statement", "all")]
    [TestCase("log_min_duration_statement", "5s")]
    [TestCase("log_parameter_max_length", "1kB")]
    [TestCase("deadlock_timeout", "2s")]
    [TestCase("temp_file_limit", "1MB")]
    public async Task Only_a_superuser_changes_a_privileged_setting(string name, string value)
    {
        await using Wire.WireNode node = await Wire.WireNode.OpenAsync();
        await using ShardForgeConnection session = await node.Cluster.OpenAsync("create role ann superuser; set role ann");
        Assert.That(await session.RunAsync($"set {name} = '{value}'; show {name}"), Is.EqualTo(value));
        await node.ExecuteAsync("alter role ann nosuperuser login");
        foreach (string text in new[] { $"set {name} = '{value}'", $"reset {name}", $"select set_config('{name}', '{value}', true)" })
            Assert.That(await session.RunAsync(text).StateAsync(), Is.EqualTo("42501"), text);
        Task login = Wire.Connections.ConnectAsync(node.Cluster, $"Username=ann;Options=-c {name}={value}");
        Assert.That(await Wire.Connections.StateAsync(login), Is.EqualTo("42501"));
    }

    [Test]
    public async Task Slow_statements_are_logged_without_passwords_and_with_parameters_only_on_request()
    {
        using TestLog log = new();
        await using ShardForgeCluster db = await OpenNodeAsync(config => config with { LoggerFactory = log });
        await using ShardForgeConnection session = await db.OpenAsync("select 'before'");
        await db.Settings.SetAsync("sql.log-min-duration", "00:00:00");
        await SqlCalls.UntilAsync(async () => await session.RunAsync("select 'on'") == "on" && log.Has("select 'on'"), "the setting");
        await RunWithAsync("select $1", "first");
        await session.RunAsync("set log_parameter_max_length = 4");
        await RunWithAsync("select $1", "second");
        await RunWithAsync("select $1 as password", "secret");
        await session.RunAsync("create role ann password 'secret'; do $$ begin alter role ann password 'secret'; end $$");
        await session.RunAsync("select 1 / 0").StateAsync();
        await session.RunAsync("-- orders\nselect 2 /* route=/cart */ ; select 3; -- last");

        ClusterListing<SlowStatement> slow = await db.Admin.GetSlowStatementsAsync();
        Assert.That(slow.Items.Select(static each => $"{each.Query}|{each.Parameters}|{each.SqlState}"),
            Is.SupersetOf(new[]
            {
                "select $1||", "select $1|$1 = 'seco...'|", "select $1 as password||", "create role ann password '***'||", "do '***'||",
                "select 1 / 0||22012", "-- orders\nselect 2 /* route=/cart */||", "select 3; -- last||",
            }));
        await session.RunAsync("set log_min_duration_statement = '1h'");
        await session.RunAsync("select 'after'");
        Assert.That(new[] { "before", "first", "seco...", "secr", "after" }.Where(word => log.Has($"'{word}")),
            Is.EqualTo(new[] { "seco..." }));

        async Task RunWithAsync(string text, string value)
        {
            await using ShardForgeCommand command = new(text, session);
            command.Parameters.Add(new ShardForgeParameter { Value = value });
            await command.ExecuteScalarAsync();
        }
    }

    [Category("Slow")]
    [Test]
    public async Task The_commands_show_statements_tables_and_events()
    {
        using TempFolder data = new();
        await using ShardForgeCluster db = await OpenNodeAsync(config => config with { DataDirectory = data, NodeId = "n1" });
        await db.RunAsync("create table small (id int); create table large\n(id int); insert into large select generate_series(1, 50)");
        await db.RunAsync("select pg_sleep(1.1)");

        Assert.That(await ToolRun.ReadAsync("statements", "list", "--data", data), Does.Contain("\tshardforge\tselect pg_sleep($1)"));
        Assert.That(await ToolRun.ReadAsync("statements", "slow", "--data", data), Does.Contain("\tselect pg_sleep(1.1)\t"));
        await SqlCalls.UntilAsync(async () => (await db.Admin.GetTablesAsync()).Any(static table => table.Rows == 50),
            "the commit to reach the engines");
        Assert.That(await ToolRun.ReadAsync("tables", "--data", data),
            Does.Match(@"^public\tlarge\t50\t\d{3,}\t0\s+public\tsmall\t0\t0\t0"));
        ToolRun events = null!;
        await SqlCalls.UntilAsync(async () => (events = await ToolRun.CallAsync("events", "--data", data)).Code == 0, "all events");
        Assert.That(events.Output, Does.Match(@"\tddl\tshardforge\tn1\tshardforge\t[\d.]+\tcreate table large \(id"));
        using JsonDocument one =
            JsonDocument.Parse(await ToolRun.ReadAsync("statements", "list", "--limit", "1", "--json", "--data", data));
        Assert.That(one.RootElement.EnumerateArray().Single().GetProperty("calls").GetInt64(), Is.EqualTo(1));
        Assert.That((await ToolRun.CallAsync("events", "--limit", "0", "--data", data)).Code, Is.EqualTo(64));
        Assert.That(await ToolRun.ReadAsync("statements", "reset", "--data", data), Does.Contain("1 of 1 nodes"));
        Assert.That(await ToolRun.ReadAsync("statements", "list", "--data", data), Is.Empty);

        await using ShardForgeConnection session = await db.Sql.OpenConnectionAsync();
        string pid = $"{await session.PidAsync()}";
        Task<string> sleep = session.RunAsync("select pg_sleep(600)").StateAsync();
        await SqlCalls.UntilAsync(async () => (await ToolRun.CallAsync("sessions", "list", "--data", data)).Output.Contains("(600)"),
            "the sleep");
        Assert.That((await ToolRun.CallAsync("sessions", "terminate", pid, "--data", data)).Error, Does.Contain("cannot be terminated"));
        await ToolRun.ReadAsync("sessions", "cancel", pid, "--data", data);
        Assert.That(await sleep, Is.EqualTo("57014"));

        await using AdminConnection admin = (await AdminConnection.TryOpenAsync(data))!;
        await admin.RecordActionAsync("Version 2 was deployed.", "ann");
        await SqlCalls.UntilAsync(async () => (await admin.GetEventsAsync()).Items
            .Any(static each => each is { Kind: "action", User: "ann", Text: "Version 2 was deployed." }), "the action");
    }
}
