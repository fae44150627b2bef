using ShardForge.Sql;
using ShardForge.Testing;
using ShardForge.Tests.Sql.Concurrency;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.Sessions;

/// <summary>A failed statement skips only the sequence numbers of the rows that it has begun. The answers are PostgreSQL's.</summary>
[TestFixture(1)]
[TestFixture(3)]
[Spread]
public sealed class UnusedNumberTests(int nodes)
{
    private const string Values = "values (1), (2), (2), (4), (5)", Insert = "insert into t (n) values ($1)";

    private ShardForgeTestCluster _cluster = null!;

    [OneTimeSetUp]
    public async Task StartAsync()
    {
        _cluster = await ShardForgeTestCluster.StartAsync(new() { Nodes = nodes, ShardCount = 2 });
        await _cluster[0].RunAsync("""
            create table t (id serial, n int primary key check (n <> 0)); alter sequence t_id_seq rename to s;
            create table d (id int default nextval('s'), n int primary key);
            create table p (id serial, n int primary key) partition by range (n); create table p1 partition of p default;
            create table seen (id serial, n int primary key);
            create function show() returns trigger language plpgsql as 'begin raise notice ''%'', new.id; return new; end';
            create trigger showing before insert on seen for each row execute function show();
            create view checked as select * from t where n <> 3 with check option;
            create table quiet (like t including all); create table reading (like t including all);
            create function keep() returns trigger language plpgsql as 'begin return new; end';
            create function read() returns trigger language plpgsql as 'begin new.id := currval(''s''); return new; end';
            create trigger keeping before insert on quiet for each row execute function keep();
            create trigger reading before insert on reading for each row execute function read();
            create function loud(n int) returns int immutable language plpgsql as 'begin raise notice ''%'', n; return n; end';
            create function draw() returns int stable language plpgsql as 'begin raise notice ''%'', nextval(''s''); return 0; end';
            create operator @! (rightarg = int, function = loud); create table operated (like t including all);
            create function operate() returns trigger language plpgsql as 'begin new.id := @! new.id; return new; end';
            create trigger operating before insert on operated for each row execute function operate();
            create table first (id int); create table second (id int);
            create trigger showing after insert on first for each row execute function show();
            create trigger showing after insert on second for each row execute function show();
            create table whole (id int); create trigger showing after insert on whole execute function show()
            """);
    }

    [OneTimeTearDown]
    public async Task StopAsync() => await _cluster.DisposeAsync();

    [Test]
    public async Task A_new_column_with_a_check_on_its_own_sequence_is_refused() => Assert.That(
        await _cluster[0].RunAsync("alter table whole add n serial check (n <= currval('whole_n_seq'))").StateAsync(), Is.EqualTo("0A000"));

    [TestCase("s", $"insert into t (n) {Values}", 3)]
    [TestCase("s", "insert into t (n) values (1), (0), (3), (4)", 2)]
    [TestCase("s", "insert into t (n) values (1), (1), (0), (4)", 2)]
    [TestCase("s", "insert into t (n) select g - 1030 from generate_series(1, 3000) g", 1030)]
    [TestCase("s", $"insert into t (n) {Values} on conflict (n) do update set n = 9 + excluded.n / 0", 3)]
    [TestCase("s", $"insert into d (n) {Values}", 3)]
    [TestCase("s", "insert into d (n) select g % 2 from generate_series(1, 3000) g", 3)]
    [TestCase("s", "insert into d values (nextval('s'), 1), (nextval('s'), 1), (nextval('s'), 3)", 2)]
    [TestCase("s", "do 'begin for i in 1..9 loop insert into t (n) values (least(i, 2)); end loop; end'", 3)]
    [TestCase("s", "do 'begin for i in 1..9 loop insert into t (n) values (i - 4); end loop; end'", 4)]
    [TestCase("p_id_seq", $"insert into p (n) {Values}", 3)]
    [TestCase("s", "insert into t values (default, 1), (7, 2), (default, 2), (8, 4), (default, 5)", 2)]
    [TestCase("s", "insert into t select coalesce(nullif(g % 2, 1), nextval('s')), least(g, 1030) from generate_series(1, 3000) g", 516)]
    [TestCase("s", "insert into t select nextval('s'), 1 union all select 9, 1 union all select nextval('s'), 3", 1)]
    [TestCase("s", "insert into t select nextval('s'), 1 from generate_series(1, 9) order by 1 desc", 9)]
    [TestCase("p_id_seq", "insert into p (n) values (1), (2), (3) returning 1 / (n - 2)", 2)]
    [TestCase("s", "insert into t (n) select generate_series(1, 3000) returning 1 / (n - 1030)", 1030)]
    [TestCase("s", "insert into d select nextval('s'), g from generate_series(1, 3000) g returning (select 1 / (n - 3))", 3)]
    [TestCase("s", $"insert into t (n) {Values} returning 1 / (n - 1)", 1)]
    [TestCase("s", $"insert into t (n) {Values} returning 1 / (n - 4)", 3)]
    [TestCase("s", $"insert into t (n) {Values} on conflict do nothing returning 1 / (n - 4)", 4)]
    [TestCase("s", $"insert into t (n) {Values} returning currval('s')", 3)]
    [TestCase("s", $"insert into quiet (n) {Values}", 3)]
    [TestCase("s", "insert into reading select nextval('s'), g % 2 + 1 from generate_series(1, 9) g", 3)]
    [TestCase("s", $"merge into t using ({Values}) v (k) on false when not matched then insert (n) values (k)", 3)]
    public async Task R111_a_failed_insert_gives_back_the_numbers_of_rows_that_it_has_not_begun(string sequence, string insert, int last)
    {
        for (int node = 0; node < nodes; node++)
        {
            await using ShardForgeConnection session = await _cluster[node].OpenAsync($"select setval('{sequence}', 1, false)");

            Assert.That(await session.RunAsync(insert).StateAsync(), Does.StartWith("2"));
            Assert.That(await session.RunAsync($"select currval('{sequence}'), lastval(), last_value from {sequence}"),
                Is.EqualTo($"{last}|{last}|{last}"));
            Assert.That(await _cluster[(node + 1) % nodes].RunAsync($"select nextval('{sequence}')"), Is.EqualTo($"{last + 1}"));
        }
    }

    [Test]
    public async Task A_check_option_fails_before_the_duplicate_of_a_later_row()
    {
        await using ShardForgeConnection session = await _cluster[nodes - 1].OpenAsync("select setval('s', 1, false)");

        Assert.That(await session.RunAsync("insert into checked (n) values (1), (3), (1), (4)").StateAsync(), Is.EqualTo("44000"));
        Assert.That(await session.RunAsync("select nextval('s')"), Is.EqualTo("3"));
    }

    [Test]
    public async Task A_failed_lock_wait_gives_back_the_numbers_of_later_rows(
        [Values("", "on conflict do nothing")] string clause, [Values] bool isCancelled)
    {
        await using ShardForgeConnection holder = await _cluster[0].OpenAsync("begin; insert into t values (0, 2)");
        await using ShardForgeConnection failing = await _cluster[nodes - 1].OpenAsync("select setval('s', 1, false)");
        (int waiting, int holding) = (await failing.PidAsync(), await holder.PidAsync());
        await failing.RunAsync($"set lock_timeout = {(isCancelled ? 0 : 100)}");
        Task<string> insert = failing.RunAsync($"insert into t (n) values (1), (2), (3), (4) {clause}").StateAsync();
        if (isCancelled)
        {
            await _cluster[0].UntilBlockedAsync(waiting, holding);
            await holder.RunAsync($"select pg_cancel_backend({waiting})");
        }

        Assert.That(await insert, Is.EqualTo(isCancelled ? "57014" : "55P03"));
        Assert.That(await holder.RunAsync("rollback; select nextval('s')"), Is.EqualTo("3"));
    }

    [TestCase($"insert into seen (n) {Values}", "1 2 3")]
    [TestCase($"insert into t (n) select loud(k) from ({Values}) v (k)", "1 2 2")]
    [TestCase("do 'begin for i in 1..5 loop insert into t (n) values (loud(least(i, 2))); end loop; end'", "1 2 2")]
    [TestCase("do 'declare x int; begin for i in 1..5 loop insert into t (n) values (least(i, 2)); x := loud(i); end loop; end'", "1 2")]
    [TestCase("with a as (insert into first values (1), (2) returning id) insert into second select -id from a", "1 -1 2 -2")]
    [TestCase("with a as (insert into whole values (1), (2) returning id) insert into second select id from a", "1 2 <NULL>")]
    public async Task Notices_come_as_if_each_row_were_finished_before_the_next(string insert, string notices)
    {
        await using ShardForgeConnection session = await _cluster[nodes - 1].OpenAsync("select setval('seen_id_seq', 1, false)");
        List<string> shown = [];
        session.Notice += (_, notice) => shown.Add(notice.Message);

        await session.RunAsync(insert).StateAsync();
        Assert.That(string.Join(' ', shown), Is.EqualTo(notices));
    }

    [TestCase("values (nextval('s'::text))", "1:2")]
    [TestCase("values (nextval('s'::text)), (nextval('s'::text))", "2:1 4:3")]
    [TestCase("select nextval(name) from (values ('s'), ('s')) v (name)", "2:1 4:3")]
    [TestCase("values (nextval('s'))", "1:2")]
    [TestCase("values (nextval('s')), (nextval('s'))", "2:1 4:3")]
    [TestCase("select nextval('s') from generate_series(1, 2)", "2:1 4:3")]
    public async Task A_serial_column_and_a_call_of_its_sequence_draw_in_the_order_of_PostgreSQL(string source, string rows)
    {
        await using ShardForgeConnection session = await _cluster[nodes - 1].OpenAsync("select setval('s', 1, false); begin");

        Assert.That(await session.RunAsync($"insert into t (n) {source} returning id || ':' || n"), Is.EqualTo(rows));
    }

    [Test]
    public async Task A_failed_batch_gives_back_the_numbers_of_the_statements_that_did_not_run()
    {
        for (int node = 0; node < nodes; node++)
        {
            await using ShardForgeConnection session = await _cluster[node].OpenAsync("select 1");

            // The statements are drawn for together once their plan is known.
            for (int round = 0; round < 4; round++)
            {
                await session.RunAsync("select setval('s', 1, false)");
                await using ShardForgeBatch batch = session.CreateBatch();
                foreach (int n in (int[])[1, 1, 3, 4])
                    batch.BatchCommands.Add(new ShardForgeBatchCommand(Insert) { Parameters = { new ShardForgeParameter(null, n) } });

                Assert.That(await batch.ExecuteNonQueryAsync().StateAsync(), Is.EqualTo("23505"));
                Assert.That(await session.RunAsync("select currval('s'), nextval('s')"), Is.EqualTo("2|3"));
            }
        }
    }

    [TestCase("with a as (insert into t (n) values (1), (2), (0), (4), (5), (6) returning -n) select draw() from a", "23514")]
    [TestCase($"insert into operated (n) {Values}", "23505")]
    public async Task R111_a_number_that_a_notice_has_shown_is_not_issued_again(string insert, string state)
    {
        await using ShardForgeConnection session = await _cluster[nodes - 1].OpenAsync("select setval('s', 1, false)");
        List<string> shown = [];
        session.Notice += (_, notice) => shown.Add(notice.Message);

        Assert.That(await session.RunAsync(insert).StateAsync(), Is.EqualTo(state));
        Assert.That(shown, Is.Not.Empty.And.No.Member(await session.RunAsync("select nextval('s')")));
    }

    [Test]
    public async Task R111_an_insert_fails_before_a_reader_gets_any_of_its_numbers([Values("id", "id + 0")] string item)
    {
        await using ShardForgeConnection session = await _cluster[nodes - 1].OpenAsync("select setval('s', 1, false)");
        await using ShardForgeCommand insert = session.CreateCommand();
        insert.CommandText = $"insert into t (n) select least(g, 2500) from generate_series(1, 3000) g returning {item}";

        Assert.That(await insert.ExecuteReaderAsync().StateAsync(), Is.EqualTo("23505"));
        Assert.That(await session.RunAsync("select nextval('s')"), Is.EqualTo("2502"));
    }

    [Test]
    public async Task A_copy_that_meets_a_duplicate_has_begun_all_rows_of_its_batch()
    {
        await using ShardForgeConnection session = await _cluster[0].OpenAsync("select setval('s', 1, false)");
        await using MemoryStream rows = new("1\n1\n3\n"u8.ToArray());

        Assert.That(await session.CopyFromAsync("copy t (n) from stdin", rows).StateAsync(), Is.EqualTo("23505"));
        Assert.That(await session.RunAsync("select nextval('s')"), Is.EqualTo("4"));
    }

    [Test]
    public async Task Numbers_that_a_trigger_has_seen_are_not_issued_again()
    {
        await using ShardForgeConnection session = await _cluster[0].OpenAsync("select 1");
        List<string> shown = [];
        session.Notice += (_, notice) => shown.Add(notice.Message);

        Assert.That(await session.RunAsync($"insert into seen (n) {Values}").StateAsync(), Is.EqualTo("23505"));
        Assert.That(shown, Is.Not.Empty.And.No.Member(await session.RunAsync("select nextval('seen_id_seq')")));
    }

    [Test]
    public async Task Numbers_are_not_taken_back_after_another_session_has_drawn([Values] bool rewinds)
    {
        await _cluster[0].RunAsync("select setval('s', 1, false)");
        await using ShardForgeConnection holder = await _cluster[0].OpenAsync("begin; insert into t values (0, 1)");
        await using ShardForgeConnection failing = await _cluster[nodes - 1].OpenAsync("select 1");
        (int waiting, int holding) = (await failing.PidAsync(), await holder.PidAsync());
        Task<string> insert = failing.RunAsync("insert into t (n) values (1), (2), (3)").StateAsync();
        await _cluster[0].UntilBlockedAsync(waiting, holding);

        // After the rewind, the sequence stands where the failing statement left it, but 3 belongs to the other session.
        await holder.RunAsync($"{(rewinds ? "select setval('s', 2);" : "")} select nextval('s'); commit");

        Assert.That(await insert, Is.EqualTo("23505"));
        Assert.That(await holder.RunAsync("delete from t; select nextval('s')"), Is.EqualTo(rewinds ? "4" : "5"));
    }
}
