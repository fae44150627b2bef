using ShardForge.Sql;
using ShardForge.Testing;
using ShardForge.Tests.Cluster;

namespace ShardForge.Tests.Sql.SchemaChanges;

/// <summary>Indexes and partition keys whose functions are declared immutable, but read a setting of the session.</summary>
public sealed class IndexSettingsTests
{
    private const string Berlin = "set timezone = 'Europe/Berlin'";

    private const string IsEarlier = """
        "2021-07-01".datetime() < "2021-06-30 23:00:00+00".datetime()
        """;

    private const string Reports = """
        create function day_of(timestamptz) returns date language sql immutable as 'select $1::date';
        create table t (id int primary key, made timestamptz)
        """;

    private const string Table = """
        create table t (id int primary key, at timestamptz, span interval, ratio float8, bytes bytea, words text, written text);
        insert into t select i, '2021-01-01 00:00Z'::timestamptz + i * interval '7 hours', i * interval '1 hour', i / 3.0, int4send(i),
            'running ' || i, '01/02/' || 2000 + i from generate_series(1, 300) i
        """;

    [TestCase(Berlin, "at", "select $1::date")]
    [TestCase("set time zone -9", "at", "select extract(hour from $1)")]
    [TestCase("set time zone interval '+05:30' hour to minute", "at", "select to_char($1, 'YYYY-MM-DD HH24')")]
    [TestCase(Berlin, "at", "select $1 - '2021-02-01'")]
    [TestCase(Berlin, "at", "begin return $1::date; end")]
    [TestCase(Berlin, "at", "begin return $1 - '2021-02-01'::timestamptz; end")]
    [TestCase(Berlin, "id", "begin return to_timestamp($1); end")]
    [TestCase(Berlin, "at", "select to_jsonb(x) from (select $1) s (x)")]
    [TestCase(Berlin, "written", $"select jsonb_path_match_tz('{{}}', '{IsEarlier}') || $1")]
    [TestCase("set datestyle = german", "at", "select ($1 at time zone 'UTC')::text")]
    [TestCase("set datestyle = 'iso, dmy'", "written", "select $1::date - date '2000-01-01'")]
    [TestCase("set intervalstyle = iso_8601", "span", "select concat($1)")]
    [TestCase("set extra_float_digits = -3", "ratio", "select $1::text")]
    [TestCase("set bytea_output = escape", "bytes", "select $1::text")]
    [TestCase("set default_text_search_config = simple", "words", "select to_tsvector($1)")]
    [TestCase("set default_text_search_config = simple", "words", "begin return to_tsvector($1); end")]
    [Category("Slow")]
    public async Task Every_session_gets_the_rows_of_its_own_settings(string setting, string column, string body)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await using ShardForgeConnection plain = await node.OpenAsync(Table), other = await node.OpenAsync(setting);
        string type = await plain.RunAsync($"select pg_typeof({column})::text from t limit 1");
        await plain.RunAsync(
            $"create function f({type}) returns text immutable language {(body[0] == 'b' ? "plpgsql" : "sql")} as $${body}$$");
        int next = 1_000;
        foreach ((ShardForgeConnection builder, ShardForgeConnection stranger) in new[] { (other, plain), (plain, other) })
        {
            await builder.RunAsync(builder == other ? $"create index computed on t (f({column}))" : "reindex index computed");
            await stranger.RunAsync($"insert into t select {next++}, at, span, ratio, bytes, words, written from t where id = 20");
            await stranger.RunAsync("reindex table t; delete from t where id = 21");
            foreach (ShardForgeConnection session in (ShardForgeConnection[])[builder, stranger])
            {
                string value = await session.RunAsync($"select quote_literal(f({column})) from t where id = 20");
                string query = $"select id from t where f({column}) = {value} order by id + 0";
                Assert.That(await session.RunAsync(query), Is.EqualTo(await session.RunAsync(query.Replace(") = ", ") || '' = "))));
                Assert.That((await session.RunAsync($"explain {query}")).Contains("computed"), Is.EqualTo(session == builder));
            }

            await node.AssertIndexesAgreeAsync();
        }
    }

    [TestCase("words", "select array_to_string(array[$1], ',')", true)]
    [TestCase("words", "begin return lower(trim($1)); end", true)]
    [TestCase("at", "select to_char($1 at time zone 'UTC', 'YYYY')", true)]
    [TestCase("at", "select extract(epoch from $1)::text", true)]
    [TestCase("words", "select current_user || $1", false)]
    [TestCase("words", "select $1 || now()::text", false)]
    [TestCase("words", "begin return $1 || current_date; end", false)]
    [Category("Slow")]
    public async Task An_index_serves_another_time_zone_unless_it_reads_the_session(string column, string body, bool isUsed)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await node.RunAsync($"""
            {Table}; create function f({(column == "at" ? "timestamptz" : "text")}) returns text immutable
            language {(body[0] == 'b' ? "plpgsql" : "sql")} as $${body}$$; create index computed on t (f({column}))
            """);
        await using ShardForgeConnection session = await node.OpenAsync(Berlin);
        Assert.That((await session.RunAsync($"explain select id from t where f({column}) = 'x'")).Contains("computed"), Is.EqualTo(isUsed));
    }

    [Test]
    public async Task An_index_is_not_read_if_the_search_path_gives_its_function_another_meaning()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await using ShardForgeConnection session = await node.OpenAsync("""
            create function rate() returns int immutable return 2; create schema tenant;
            create function tenant.rate() returns int immutable return 3; set search_path = tenant, public;
            create function gross(int) returns int immutable language sql as 'select $1 * rate()';
            create table t (id int primary key); insert into t select generate_series(1, 300); create index on t (gross(id))
            """);
        Assert.That(await session.RunAsync("select id from t where gross(id) = 6"), Is.EqualTo("2"));
    }

    [TestCase("create unique index daily on t (day_of(made))", "23505")]
    [TestCase("alter table t add constraint daily exclude using btree (day_of(made) with =)", "23P01")]
    [Category("Slow")]
    public async Task A_constraint_holds_in_its_zone_and_refuses_rows_that_mean_something_else_to_their_writer(string rule, string state)
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync();
        await cluster[0].RunAsync($"{Berlin}; {Reports}; {rule}");
        await using ShardForgeConnection local = await cluster[1].OpenAsync(Berlin), utc = await cluster[2].OpenAsync("select 1");

        await local.RunAsync("insert into t values (1, '2021-07-01 00:30')");
        Assert.That(await local.RunAsync("insert into t values (2, '2021-07-01 23:30')").StateAsync(), Is.EqualTo(state));
        Assert.That(await utc.RunAsync("insert into t values (2, '2021-07-01 12:00')").StateAsync(), Is.EqualTo(state));
        await utc.RunAsync("insert into t values (2, '2021-07-02 12:00'); update t set id = 0 where id = 1");
        Assert.That(await utc.RunAsync("update t set made = '2021-07-02 23:30' where id = 2").StateAsync(), Is.EqualTo("55000"));
        Assert.That(await utc.RunAsync("insert into t values (3, '2021-07-01 23:30') on conflict do nothing").StateAsync(),
            Is.EqualTo("55000"));
    }

    [Test]
    public async Task A_bulk_load_refuses_rows_that_mean_something_else_to_their_writer()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await using ShardForgeConnection session = await node.OpenAsync($"{Reports}; create unique index on t (day_of(made)); {Berlin}");
        Assert.That(await session.RunAsync("""
            create table twin (like t including indexes); insert into twin values (1, '2021-07-01 00:30'), (2, '2021-07-01 23:30')
            """).StateAsync(), Is.EqualTo("55000"));
    }

    [Test]
    public async Task An_index_records_the_zone_that_it_reads_after_a_change_of_type()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await using ShardForgeConnection session = await node.OpenAsync($"""
            {Berlin}; {Reports}; create function day_of(timestamp) returns date language sql immutable as 'select $1::date';
            create table local (made timestamp); create unique index on local (day_of(made));
            insert into local values ('2021-06-30 12:00'), ('2021-07-01 00:30')
            """);
        await session.RunAsync("alter table local alter made type timestamptz");
        Assert.That(await session.RunAsync("insert into local values ('2021-07-01 23:30')").StateAsync(), Is.EqualTo("23505"));
    }

    [Test]
    [Category("Slow")]
    public async Task An_index_of_an_earlier_release_is_reported_and_not_read_in_another_zone_until_it_is_rebuilt()
    {
        TestLog log = new();
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false, LoggerFactory = log });
        node.Hurry();
        await node.RunAsync($"{Reports}; create unique index daily on t (day_of(made))");
        await OutdatedIndexTests.ReplaceIndexesAsync(node, static index => index with { Settings = null });
        await using ShardForgeConnection session = await node.OpenAsync(Berlin);

        await node.RunAsync("reindex table t");
        await session.RunAsync("insert into t values (1, '2021-07-01 00:30')");
        Assert.That(await session.RunAsync("select id from t where day_of(made) = '2021-07-01'"), Is.EqualTo("1"));
        await SqlCalls.UntilAsync(() => Task.FromResult(log.Has("public.daily may depend")), "the warning");

        await session.RunAsync("reindex index daily");
        Assert.That(await session.RunAsync("insert into t values (2, '2021-07-01 23:30')").StateAsync(), Is.EqualTo("23505"));
    }

    [TestCase("insert into t values (3, '2021-07-01 23:30')", "23505")]
    [TestCase("update t set made = '2021-07-01 12:00' where id = 2", "23505")]
    [TestCase("insert into t values (3, '2021-08-01 00:30'), (4, '2021-08-01 23:30')", "23505")]
    [TestCase("truncate t; insert into t values (3, '2021-08-01 00:30'), (4, '2021-08-01 23:30')", "23505")]
    [TestCase("insert into t values (3, '2021-07-01 23:30') on conflict do nothing", "1 2")]
    [TestCase("insert into t values (3, '2021-07-01 23:30') on conflict (day_of(made)) do update set id = 7", "2 7")]
    [TestCase("update t set made = '2021-07-01 23:30' where id = 1", "1 2")]
    [TestCase("delete from t where id = 1; insert into t values (3, '2021-07-01 23:30')", "2 3")]
    public async Task A_unique_index_of_an_earlier_release_takes_no_duplicate_in_the_zone_of_its_writer(string write, string expected)
    {
        await using ShardForgeCluster node = await OpenWithUnrecordedIndexAsync();
        await using ShardForgeConnection session = await node.OpenAsync(Berlin);
        await session.RunAsync("insert into t values (1, '2021-07-01 00:30'), (2, '2021-07-09 00:30')");
        Task<string> writing = session.RunAsync($"{write}; select id from t order by id");
        Assert.That(expected == "23505" ? await writing.StateAsync() : await writing, Is.EqualTo(expected));
        await node.AssertIndexesAgreeAsync();
    }

    [Test]
    public async Task A_unique_index_of_an_earlier_release_makes_the_second_writer_of_a_day_wait()
    {
        await using ShardForgeCluster node = await OpenWithUnrecordedIndexAsync();
        await using ShardForgeConnection first = await node.OpenAsync($"{Berlin}; begin; insert into t values (1, '2021-07-01 00:30')");
        await using ShardForgeConnection second = await node.OpenAsync(Berlin);
        Task<string> writing = second.RunAsync("insert into t values (2, '2021-07-01 23:30')");
        await SqlCalls.UntilAsync(async () => await node.RunAsync("select count(*) from pg_locks where not granted") != "0", "the wait");
        await first.RunAsync("commit");
        Assert.That(await writing.StateAsync(), Is.EqualTo("23505"));
    }

    private static async Task<ShardForgeCluster> OpenWithUnrecordedIndexAsync()
    {
        ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false });
        await node.RunAsync($"{Reports}; create unique index daily on t (day_of(made))");
        await OutdatedIndexTests.ReplaceIndexesAsync(node, static index => index with { Settings = null });
        return node;
    }

    [Test]
    [Category("Slow")]
    public async Task Partitions_and_their_later_indexes_keep_the_zone_of_their_table()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await using ShardForgeConnection local = await node.OpenAsync($"""
            {Berlin}; {Reports}; create table days (made timestamptz) partition by range (day_of(made));
            create table june partition of days for values from ('2021-06-01') to ('2021-07-01')
            """);
        await node.RunAsync("create index by_day on days (day_of(made))");
        await local.RunAsync("reindex index by_day");
        await node.RunAsync("""
            create table july partition of days for values from ('2021-07-01') to ('2021-08-01');
            insert into days values ('2021-06-30 22:30')
            """);

        Assert.That(await local.RunAsync("select tableoid::regclass::text from days where day_of(made) = '2021-07-01'"),
            Is.EqualTo("july"));
        Assert.That(await local.RunAsync("explain select * from days where day_of(made) = '2021-07-01'"), Does.Contain("july_day_of_idx"));
        Assert.That(await node.RunAsync("select count(*) from days where day_of(made) = '2021-06-30'"), Is.EqualTo("1"));
    }
}
