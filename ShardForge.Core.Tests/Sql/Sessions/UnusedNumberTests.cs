using ShardForge.Sql;
using ShardForge.Testing;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.Sessions;

/// <summary>An insert draws its numbers in batches. That may leave a gap after a failure, and shows in no other way.</summary>
[TestFixture(1)]
[TestFixture(3)]
[Spread]
public sealed class UnusedNumberTests(int nodes)
{
    private const string Values = "values (1), (2), (2), (4), (5)";

    private ShardForgeTestCluster _cluster = null!;

    [OneTimeSetUp]
    public async Task StartAsync()
    {
        _cluster = await ShardForgeTestCluster.StartAsync(new() { Nodes = nodes, ShardCount = 2 });
        await _cluster[0].RunAsync("""
            create table t (id serial, n int primary key check (n <> 0)); alter sequence t_id_seq rename to s;
            create table seen (id serial, n int primary key);
            create function show() returns trigger language plpgsql as 'begin raise notice ''%'', new.id; return new; end';
            create trigger showing before insert on seen for each row execute function show();
            create view checked as select * from t where n <> 3 with check option;
            create function loud(n int) returns int immutable language plpgsql as 'begin raise notice ''%'', n; return n; end';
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

    [TestCase($"insert into t (n) {Values}")]
    [TestCase("do 'begin for i in 1..9 loop insert into t (n) values (least(i, 2)); end loop; end'")]
    public async Task The_numbers_of_a_failed_insert_are_not_issued_again(string insert)
    {
        await using ShardForgeConnection session = await _cluster[nodes - 1].OpenAsync("select setval('s', 1, false)");

        Assert.That(await session.RunAsync(insert).StateAsync(), Is.EqualTo("23505"));
        string last = await session.RunAsync("select currval('s')");
        Assert.That(await _cluster[0].RunAsync($"select nextval('s') > {last}"), Is.EqualTo("t"));
    }

    [Test]
    public async Task A_check_option_fails_before_the_duplicate_of_a_later_row()
    {
        await using ShardForgeConnection session = await _cluster[nodes - 1].OpenAsync("select setval('s', 1, false)");

        Assert.That(await session.RunAsync("insert into checked (n) values (1), (3), (1), (4)").StateAsync(), Is.EqualTo("44000"));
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
    public async Task An_insert_fails_before_a_reader_gets_any_of_its_numbers([Values("id", "id + 0")] string item)
    {
        await using ShardForgeConnection session = await _cluster[nodes - 1].OpenAsync("select setval('s', 1, false)");
        await using ShardForgeCommand insert = session.CreateCommand();
        insert.CommandText = $"insert into t (n) select least(g, 2500) from generate_series(1, 3000) g returning {item}";

        Assert.That(await insert.ExecuteReaderAsync().StateAsync(), Is.EqualTo("23505"));
    }
}
