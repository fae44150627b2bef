using ShardForge.Sql;
using ShardForge.Testing;
using ShardForge.Tests.Sql.Concurrency;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.Sessions;

/// <summary>A failed statement skips only the sequence numbers of the rows that it has begun. The answers are PostgreSQL's.</summary>
[TestFixture(1)]
[TestFixture(3)]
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
            create trigger showing before insert on seen for each row execute function show()
            """);
    }

    [OneTimeTearDown]
    public async Task StopAsync() => await _cluster.DisposeAsync();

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
