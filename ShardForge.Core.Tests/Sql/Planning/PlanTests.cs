using System.Text.RegularExpressions;
using ShardForge.Sql;
using ShardForge.Tests.Cluster;
using ShardForge.Tests.Sql.Execution;

namespace ShardForge.Tests.Sql.Planning;

/// <summary>Tests how much work plans do on tables without statistics, and how they behave when memory is short.</summary>
public sealed partial class PlanTests
{
    private const int Rows = 3_000;

    private static readonly ShardForgeConfig s_limited =
        new() { Durable = false, Limits = new Limits { StatementBytesMax = 16 * 1024 * 1024 } };

    private ShardForgeCluster _node = null!;

    [OneTimeSetUp]
    public async Task OpenAsync()
    {
        _node = await ShardForgeCluster.OpenAsync(s_limited);
        await using System.Data.Common.DbCommand setup = _node.Sql.CreateCommand($"""
            create table a (id int primary key, k int, s text);
            create table b (id int primary key, k int, n numeric);
            create index on a (s);
            create table sparse (g int, id int, x int, y int, primary key (g, id));
            create index on sparse (x);
            create index on sparse (y desc);
            insert into sparse select i % 9, i, nullif(i % 99 = 0, false)::int, nullif(i < 9, false)::int from generate_series(1, {Rows}) i;
            create view sums as select a.id, sum(n) from a join b on b.id = a.k group by a.id;
            insert into a select i, nullif(i * 7 % 2000, 0), 's' || i from generate_series(1, {Rows}) i;
            insert into b select i, nullif(i * 11 % 2500, 0), i / 7.0 from generate_series(1, {Rows}) i
            """);
        await setup.ExecuteNonQueryAsync();
    }

    [OneTimeTearDown]
    public async Task CloseAsync() => await _node.DisposeAsync();

    [TestCase("select * from a where id in (select k from b where id = 5)")]
    [TestCase("select * from a where exists (select from b where b.k = a.id and b.id = 5)")]
    [TestCase("select * from a where id = (select max(id) from b)")]
    [TestCase("select * from a left join b on b.k = a.id where b.id = 5")]
    [TestCase("select * from b join sums using (id) where b.id = 5")]
    [TestCase("with w as (select id from a union all select id from b) select * from w where id = 5")]
    [TestCase("select * from a where id = 5 or s = 's7' or s like 's299%'")]
    [TestCase("select * from a where (s, id) > ('s5', 5) order by s, id limit 3")]
    [TestCase("select min(s), max(s) from a")]
    [TestCase("select s, count(*) from a group by s order by s desc limit 3")]
    [TestCase("select * from a order by s desc, k limit 3 offset 2")]
    [TestCase("select distinct on (s) * from a order by s, id limit 3")]
    [TestCase("select * from a where s is null")]
    [TestCase("select * from a where s is null or s = 's7' order by id limit 3")]
    [TestCase("select * from a where s ~ '^s299+[0-5]'")]
    [TestCase("select * from a where (s = 's7') = true")]
    [TestCase("select * from a, b where a.k = b.id and ((a.s = 's7' and b.n > 1) or (a.s = 's8' and b.k is null))")]
    [TestCase("select * from a where s is not distinct from 's7'")]
    [TestCase("select * from a where id < 9 and id not in (select id from b)")]
    [TestCase("select * from a where id < 9 and not exists (select from b where b.id = a.k and b.n > a.id)")]
    [TestCase("select * from sparse where x is not null")]
    [TestCase("select * from sparse where y is not null")]
    [TestCase("select * from sparse where (g, id) in ((1, 1), (2, 2), (3, 4))")]
    public async Task Selective_query_reads_few_rows(string query)
    {
        string plan = await AskAsync($"explain analyze {query}");
        Assert.That(plan, Does.Contain("actual").And.Not.Match(@"Seq Scan on.*actual|actual.* rows=\d{3}"));
    }

    [Test]
    public async Task A_prefix_that_a_hundredth_of_the_texts_share_is_not_taken_for_a_rare_one()
    {
        string plan = await AskAsync(
            "create table names as select left(md5((i % 80)::text), 8) || ' ' || i as name from generate_series(1, 2000) i",
            "analyze names", "explain select * from names where name like 'c4ca4238%'");
        Assert.That(plan, Does.Match(@"rows=[1-4]\d\b"));
    }

    [TestCase("select * from a where $1 is null or s = $1")]
    [TestCase("select * from a where (id = $2 or $2 is null) and ($1 = '' or s = $1) order by k limit 5")]
    [TestCase("select count(*) from a where s = coalesce($1, s)")]
    [TestCase("select * from a where s like $1 || '%' order by id")]
    [TestCase("select * from a where $1 is not distinct from s")]
    [TestCase("select id from a union all select id from b order by id desc limit 5")]
    [TestCase("select * from (select s from a union all select $1 union all select s from a where k > 1) u order by s limit 5")]
    public async Task Prepared_query_reads_few_rows_where_its_values_allow_that(string query)
    {
        string plan = await AskAsync($"prepare p (text, int) as {query}", "explain analyze execute p ('s299', null)");
        Assert.That(plan, Does.Contain("actual").And.Not.Match(@"actual.* rows=\d{3}"));
        Assert.That(FullScans().Count(plan), plan.Contains("Merge Append", StringComparison.Ordinal) ? Is.LessThan(3) : Is.Zero, plan);
    }

    [TestCase("select (select sum(n) from b where b.k = a.k) from a")]
    [TestCase("select * from a where not exists (select from b where b.k = a.k and b.id <> a.id)")]
    [TestCase("select * from a where k = 1 or exists (select from b join a c on c.k = b.id where b.k = a.k)")]
    [TestCase("select * from a left join lateral (select * from b where b.k = a.k order by id limit 1) x on true")]
    [TestCase("select * from a, b where (a.k = b.k and a.id < 5) or (a.k = b.k and b.n > 7)")]
    [TestCase("select * from a, a c, b where a.k = b.k and c.k::bigint = b.id")]
    [TestCase("select * from a full join b using (k)")]
    [TestCase("with recursive r(i) as (select 1 union select a.id from r join a on a.k = r.i) select * from r")]
    public async Task Table_without_an_index_is_not_scanned_for_each_row(string query)
    {
        string plan = await AskAsync($"explain analyze {query}");
        Assert.That(FullScans().Matches(plan).Sum(static scan => int.Parse(scan.Groups[1].Value)), Is.InRange(1, 20), plan);
        Assert.That(plan, Does.Not.Contain("Materialized Loop"));
    }

    [TestCase("select s from (select * from a) v where s > 's998'", "Index Only Scan", 1)]
    [TestCase("select from b where id = 1 and exists (select * from a where s > b.n::text)", "Index Only Scan", 1)]
    [TestCase("select rank() over w, lag(s) over w, count(*) over (partition by k) from a window w as (partition by k order by s)",
        "Sort  ", 1)]
    [TestCase("select count(*) from a join b on b.k = a.k where a.id = 7", "Hash Join", 1)]
    [TestCase("select * from a where exists (select * from b where b.k = a.k and b.id <> a.id)", "Semi Join", 1)]
    [TestCase("select * from a where id < 99 and exists (select * from b where b.k = a.k and b.id <> a.id)", "Hash Right Semi Join", 1)]
    [TestCase("select * from a where id < 99 and not exists (select * from b where b.k = a.k)", "Hash Right Anti Join", 1)]
    [TestCase("select * from a where id < 9 and not exists (select * from b where b.id = a.k)", "Nested Loop Anti Join", 1)]
    [TestCase("select * from a where id not in (select k from b where k is not null)", "Anti Join", 1)]
    [TestCase("select * from a where id not in (select k from b)", "Anti Join", 0)]
    [TestCase("select * from sparse where (g, id) in ((1, 1), (2, 2), (3, 4))", "Key Lookup", 1)]
    [TestCase("select id from a union all select id from b union all select 1 union all select k from a", "Append", 1)]
    public async Task Plan_contains_an_operator_the_expected_number_of_times(string query, string step, int count)
    {
        string plan = await AskAsync($"explain {query}");
        Assert.That(plan.AsSpan().Count(step), Is.EqualTo(count), plan);
    }

    [Test]
    public async Task Correlated_subquery_runs_once_for_the_same_outer_values()
    {
        string plan = await AskAsync(
            "explain analyze select (select max(n) from b where b.k < v.r) from (select id % 3 r from a offset 0) v");
        Assert.That(plan, Does.Match(@"Aggregate.*loops=\d\d?\)"));
    }

    [Test]
    public async Task Volatile_subquery_runs_for_each_row([Values("nextval('numbers')", "gen_random_uuid()")] string call) => Assert.That(
        await AskAsync("create sequence if not exists numbers",
            $"select count(distinct (select {call} from b where b.id = v.r)) from (select id % 3 + 1 r from a where id <= 99 offset 0) v"),
        Does.EndWith("\n99"));

    // The planner estimates one row for each lookup, but each reads hundreds.
    [Test]
    public async Task Repeated_lookup_switches_to_a_table_scan_when_it_costs_more_than_estimated()
    {
        string plan = await AskAsync("create table skewed (g int, id int, n int, primary key (g, id))",
            "insert into skewed select least(i, 2000), i, i from generate_series(1, 4000) i", "analyze skewed",
            "explain analyze select (select sum(n) from skewed where g = 2000 + a.id * 0 and n > a.id % 2) from a where id <= 50");
        Assert.That(plan, Does.Match(@"Key Range Scan on skewed.*loops=\d\)"));
    }

    [Category("Slow")]
    [Test]
    public async Task Aggregate_that_exceeds_the_session_memory_limit_spills_or_is_refused()
    {
        using TempFolder folder = new();
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(s_limited with { DataDirectory = folder, ShardCount = 1 });
        await using ShardForgeConnection connection = await node.Sql.OpenConnectionAsync();
        Task<string> OfAsync(string call) => SqlAnswers.AnswerAsync(
            connection, $"select {call} from generate_series(1, 3000) i, repeat((i % 2000)::text, 2000) s");

        Assert.That(await OfAsync("count(distinct s)"), Does.EndWith("\n2000"));
        Assert.That(await OfAsync("(array_agg(i order by s desc, i))[2]"), Does.EndWith("\n2999"));
        Assert.That(await OfAsync("cardinality(array_agg(s))"), Is.EqualTo("ERROR 53200"));
        Assert.That(await OfAsync("length(string_agg(s, ''))"), Is.EqualTo("ERROR 53200"));
        await SqlAnswers.AnswerAsync(connection, "set temp_file_limit = 8");
        Assert.That(await OfAsync("count(distinct s)"), Is.EqualTo("ERROR 53400"));
        Assert.That(await OfAsync("sum(i order by s)"), Is.EqualTo("ERROR 53400"));
    }

    [GeneratedRegex(@"Seq Scan.*loops=(\d+)")]
    private static partial Regex FullScans();

    [Category("Slow")]
    [TestCase("select *, to_jsonb(n), array[k, id], int4range(id, null), id * interval '1 day', row(n, k) from b offset 0")]
    [TestCase("select distinct on (k) k, id from a order by k, id desc")]
    [TestCase("select k from a except all select k from b")]
    [TestCase("select * from a where exists (select from b where b.k = a.k and b.id > a.id)")]
    [TestCase("select * from a where not exists (select from b where b.k = a.k and b.id > a.id)")]
    [TestCase("select * from a where id < 2000 and exists (select from b, generate_series(1, 3) g where b.k = a.k and b.id + g > a.id)")]
    [TestCase("select * from a where id < 2000 and not exists (select from b, generate_series(1, 3) g where b.k = a.k and b.n > g * 350)")]
    [TestCase("select k from a intersect select k from b")]
    [TestCase("select * from a join b using (k)")]
    [TestCase("select * from b left join (select a.id, k from a) v on v.k = b.k where b.id < 2500")]
    [TestCase("select k, count(*), avg(id), max(s) from a group by k")]
    [TestCase("select * from a full join b using (k)")]
    [TestCase("select * from a left join b on a.id = b.id and b.k > 5")]
    [TestCase("select k, count(*), string_agg(s, ',' order by s) from a group by k")]
    [TestCase("select k % 600, count(distinct id % 7), array_agg(distinct id % 3), sum(distinct id % 4) from a group by 1")]
    [TestCase("select k in (select k from b), (select sum(n) from b where b.k = a.k) from a")]
    [TestCase("with w as (select * from a) select w.s, rank() over (partition by v.k order by v.id) from w join w v on v.k = w.id")]
    public async Task Query_gives_the_same_rows_when_it_spills(string query)
    {
        string sorted = $"select * from ({query}) q order by q::text";
        string expected = await AskAsync(sorted);
        Assert.That(expected.Split('\n'), Has.Length.GreaterThan(500), expected);
        Assert.That(await AskAsync("set work_mem = 64", sorted), Is.EqualTo(expected));
        Assert.That(await AskAsync("set work_mem = 64", $"explain analyze {sorted}"), Does.Contain("Temporary Files"));
    }

    [Test]
    public async Task Grouping_counts_the_values_that_min_and_max_hold() => Assert.That(
        await AskAsync("set work_mem = 64", "explain analyze select max(repeat('x', 2000) || i) from generate_series(1, 300) i group by i"),
        Does.Contain("Temporary Files"));

    [Test]
    public async Task Memory_and_temporary_file_limits_fail_the_statement_and_leave_the_session_usable()
    {
        const string Large = "select array(select repeat('x', 100000 + id) from a)";
        Assert.That(await AskAsync(Large), Is.EqualTo("ERROR 53200"));
        Assert.That(await AskAsync(Large, Large, "select count(*) from (select distinct s from a) x"), Does.EndWith($"{Rows}"));
        Assert.That(await AskAsync("set work_mem = 64", "set temp_file_limit = 8", "select * from a order by k"),
            Is.EqualTo("ERROR 53400"));
    }

    [TestCase("select count(*) from generate_series(1, 1e12::bigint)")]
    [TestCase("select count(*) from a, b, a c, b d where a.k + b.k + c.k + d.k < 0")]
    [TestCase("select count(*) from a, b where (select count(*) from a c where c.k + a.k < b.k) < 0")]
    public async Task CPU_bound_statement_can_be_cancelled_by_its_caller(string query)
    {
        using CancellationTokenSource cancellation = new(TimeSpan.FromMinutes(1));
        await using System.Data.Common.DbCommand command = _node.Sql.CreateCommand(query);
        Task running = command.ExecuteScalarAsync(cancellation.Token);
        Assert.That(cancellation.IsCancellationRequested, Is.False);
        await cancellation.CancelAsync();
        await Assert.ThatAsync(() => running, Throws.TypeOf<ShardForgeSqlException>().With.Property("SqlState").EqualTo("57014"));
    }

    [TestCase("update a set s = {0}")]
    [TestCase("alter table a add check ({0} <> '')")]
    [TestCase("alter table a alter s type text using {0}")]
    public async Task Statement_is_cancelled_between_the_function_calls_of_one_row(string statement)
    {
        // The slow row would raise an error if its evaluation finished.
        string slow = string.Join(" || ", Enumerable.Repeat("md5(repeat(s, case id when 5 then 5000000 else 1 end))", 100));
        string text = statement.Replace("{0}", $"({slow} || 1 / (id - 5))", StringComparison.Ordinal);
        Assert.That(await AskAsync("set statement_timeout = 500", text), Is.EqualTo("ERROR 57014"));
    }

    [TestCase(@"repeat('ab', 2000) || 'c' ~ '^(.*)(.*)(.*)(.*)\4\3\2\1$'")]
    [TestCase(@"count(*) from regexp_matches(repeat('a', 1000000), 'a*b|a', 'g')")]
    [TestCase("to_jsonb(array_fill(1, array[5000])) @? '$[*] ? (exists($[*] ? (exists($[*] ? (@ < 0)))))'")]
    public async Task Statement_is_cancelled_inside_a_slow_function_call(string query) =>
        Assert.That(await AskAsync("set statement_timeout = 100", $"select {query}"), Is.EqualTo("ERROR 57014"));

    [Category("Slow")]
    [Test]
    public async Task Call_that_is_too_slow_for_constant_folding_is_evaluated_at_execution() =>
        Assert.That(await AskAsync("select regexp_count(repeat('ab', 500000), 'b')"), Does.EndWith("500000"));

    [Test]
    public async Task Index_build_with_a_slow_expression_is_cancelled_between_entries() => Assert.That(
        await AskAsync("set statement_timeout = 500", "create index on a (md5(repeat(s, 5000000)))"), Is.EqualTo("ERROR 57014"));

    [TestCase("begin; declare c cursor for select count(*) from generate_series(1, 1e12::bigint)", "fetch c")]
    [TestCase("begin; declare c cursor for select generate_series(1, 1e12::bigint)", "move all in c")]
    [TestCase("begin", "declare c cursor with hold for select count(*) from generate_series(1, 1e12::bigint)")]
    public async Task Cursor_query_obeys_the_timeout_of_the_statement_that_runs_it(string before, string endless) =>
        Assert.That(await AskAsync(before, "set local statement_timeout = 50", endless), Is.EqualTo("ERROR 57014"));

    [Test]
    public async Task Cursor_can_move_past_more_rows_than_fit_in_memory_but_cannot_fetch_them_at_once()
    {
        const string Wide = "select id, repeat('x', 10000 + id) from a order by id";
        Assert.That(await AskAsync("begin", $"declare c cursor for {Wide}", "move 2999 in c", "fetch c"), Does.Contain("\n3000|x"));
        Assert.That(await AskAsync("begin", $"declare c cursor for {Wide}", "fetch all from c"), Is.EqualTo("ERROR 53200"));
    }

    [Test]
    public async Task Rolled_back_cursors_release_their_memory([Values("rollback; begin", "rollback to s")] string back)
    {
        string[] rounds = [.. Enumerable.Range(0, 12).Select(i =>
            $"savepoint s; declare c{i} cursor for select repeat('x', 10000 + id) from a where id <= 150; move all in c{i}; {back}")];
        Assert.That(await AskAsync(["begin", .. rounds, "select 1"]), Does.EndWith("\n1"));
    }

    [Category("Slow")]
    [Test]
    public async Task Cursor_with_hold_keeps_its_rows_in_a_file()
    {
        using TempFolder folder = new();
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(s_limited with { DataDirectory = folder, ShardCount = 1 });
        await using ShardForgeConnection connection = await node.Sql.OpenConnectionAsync();
        await SqlAnswers.AnswerAsync(connection, "declare c cursor with hold for select n, repeat('x', 10000 + n) from generate_series(1, 3000) n");
        Assert.That(await SqlAnswers.AnswerAsync(connection, "fetch last from c"), Does.Contain("\n3000|x"));
        await SqlAnswers.AnswerAsync(connection, "set temp_file_limit = 8");
        Assert.That(await SqlAnswers.AnswerAsync(connection, "declare d cursor with hold for select repeat('x', n) from generate_series(1, 5000) n"),
            Is.EqualTo("ERROR 53400"));
    }

    [Test]
    public async Task Concurrent_merges_choose_their_branch_by_the_latest_row_version([Values("begin", "select")] string first)
    {
        string table = $"counter_{first}";
        await AskAsync($"create table {table} (id int primary key, n int, laps int)", $"insert into {table} values (1, 0, 0)");
        string merge = $"merge into {table} using (values (1)) v(k) on id = k "
            + "when matched and n = 2 then update set n = 0, laps = laps + 1 when matched then update set n = n + 1";
        await Task.WhenAll(Enumerable.Range(0, 16).Select(_ => Task.Run(() => AskAsync(first, merge, "commit"))));
        Assert.That(await AskAsync($"select n, laps from {table}"), Does.EndWith("\n1|5"));
    }

    /// <summary>Runs the statements in a session of their own, and gives the last answer.</summary>
    private async Task<string> AskAsync(params string[] statements)
    {
        await using ShardForgeConnection connection = await _node.Sql.OpenConnectionAsync();
        string answer = "";
        foreach (string statement in statements)
            answer = await SqlAnswers.AnswerAsync(connection, statement);
        return answer;
    }
}
