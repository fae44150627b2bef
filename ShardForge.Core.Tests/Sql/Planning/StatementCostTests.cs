using ShardForge.Sql;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.Planning;

/// <summary>Bounds the bytes that a statement allocates on one node, once it is planned.</summary>
public sealed class StatementCostTests
{
    private ShardForgeCluster _node = null!;

    [OneTimeSetUp]
    public async Task OpenAsync()
    {
        _node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 1 });
        await _node.RunAsync("""
            create table parent (id int primary key, n int, note text) with (autovacuum_enabled = false);
            create table child (id int primary key, a int references parent, b int references parent, n int)
                with (autovacuum_enabled = false);
            insert into parent select i, i % 3, repeat('x', 1000) from generate_series(1, 4000) i;
            insert into child select i, i, i, 0 from generate_series(1, 200) i
            """);
    }

    [OneTimeTearDown]
    public async Task CloseAsync() => await _node.DisposeAsync();

    [TestCase("insert into child values (1000 + $1, $1, 1, 0)", 7_600)]
    [TestCase("update child set n = n + 1 where id = $1", 4_300)]
    [TestCase("update parent set n = n + 1 where id = $1", 8_800)]
    [TestCase("select n from child where id = $1 for update", 3_400)]
    public async Task A_statement_for_one_row_in_a_transaction_allocates_little(string text, int bytesMax)
    {
        const int Runs = 50;
        await using ShardForgeConnection session = await _node.OpenAsync("begin");
        await using ShardForgeCommand command = new(text, session);
        command.Parameters.Add(new ShardForgeParameter());
        long least = long.MaxValue;
        for (int round = 0, id = 1; round < 4; round++)
        {
            AllocationMeter meter = new();
            await meter.RunAsync(async () =>
            {
                for (int i = 0; i < Runs; i++)
                {
                    command.Parameters[0].Value = id++;
                    await command.ExecuteNonQueryAsync();
                }

                return "";
            });
            least = Math.Min(least, meter.Bytes / Runs);
        }

        await session.RunAsync("rollback");
        Assert.That(least, Is.LessThan(bytesMax));
    }

    [Test]
    public async Task A_page_with_its_total_does_not_copy_the_columns_that_it_leaves_out()
    {
        AllocationMeter meter = new();
        string page = await meter.RunAsync(
            () => _node.RunAsync("select id, count(*) over (), sum(id) over () from parent where n = 1 order by -id limit 2"));

        Assert.That(page, Is.EqualTo("4000|1334|2668667 3997|1334|2668667"));
        Assert.That(meter.Bytes, Is.LessThan(2_000_000), "the rows have 4 MB");
    }

    [Test]
    public async Task A_call_of_nextval_builds_no_row()
    {
        await _node.RunAsync("create sequence numbers");
        AllocationMeter meter = new();
        string last = await meter.RunAsync(() => _node.RunAsync("select max(nextval('numbers')) from generate_series(1, 20000)"));

        Assert.That(last, Is.EqualTo("20000"));
        Assert.That(meter.Bytes / 20_000, Is.LessThan(200));
    }

    [Test]
    public async Task Storing_an_array_takes_no_buffer_for_each_element()
    {
        await _node.RunAsync("create table lists (a int[])");
        AllocationMeter meter = new();
        await meter.RunAsync(() => _node.RunAsync("insert into lists values (array_fill(7, array[20000]))"));

        Assert.That(await _node.RunAsync("select sum(e) from lists, unnest(a) e"), Is.EqualTo("140000"));
        Assert.That(meter.Bytes / 20_000, Is.LessThan(200));
    }

    [TestCase("row_number() over ()", "4000")]
    [TestCase("count(*) over (rows unbounded preceding)", "4000")]
    public async Task A_window_that_shows_the_order_of_its_input_reads_in_key_order(string call, string last) =>
        Assert.That(await _node.RunAsync($"select {call} from parent order by -id limit 1"), Is.EqualTo(last));
}
