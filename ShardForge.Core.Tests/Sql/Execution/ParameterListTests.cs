using ShardForge.Sql;
using ShardForge.Sql.Executor.Operators;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.Execution;

/// <summary>A long IN list of parameters is bound as one array, and means what the list of their values means.</summary>
public sealed class ParameterListTests
{
    private const int Count = 70;

    private ShardForgeCluster _node = null!;

    [OneTimeSetUp]
    public async Task StartAsync()
    {
        _node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await _node.RunAsync($"""
            create type label as enum ({string.Join(", ", Enumerable.Range(0, 100).Select(static i => $"'{i}'"))});
            create domain small as int check (value < 5000);
            create table t (id int primary key, v varchar(9), c char(9), n numeric, r real, e label, d small) partition by hash (id);
            create table t0 partition of t for values with (modulus 2, remainder 0);
            create table t1 partition of t for values with (modulus 2, remainder 1);
            create index on t (v); create table plain (id int primary key);
            insert into t select i, i, i, nullif(i, 7), i, (i % 100)::text::label, i from generate_series(1, 3000) i
            """);
    }

    [OneTimeTearDown]
    public async Task StopAsync() => await _node.DisposeAsync();

    [Category("Slow")]
    [TestCase("id", "int")]
    [TestCase("id", "bigint")]
    [TestCase("id", "smallint")]
    [TestCase("id", "numeric")]
    [TestCase("id", "unknown")]
    [TestCase("id + 0 * random()", "int")]
    [TestCase("v", "text")]
    [TestCase("v", "unknown")]
    [TestCase("v collate \"C\"", "varchar")]
    [TestCase("c", "text")]
    [TestCase("c", "unknown")]
    [TestCase("n", "int")]
    [TestCase("r", "numeric")]
    [TestCase("e", "label")]
    [TestCase("d", "small")]
    public async Task The_rows_are_those_of_the_same_list_of_constants(string operand, string type)
    {
        await using ShardForgeConnection session = await _node.OpenAsync("select 1");
        foreach (string last in new[] { "'1'", "null" })
        {
            string values = string.Join(", ", Enumerable.Range(1, Count - 1).Select(static i => $"'{i}'").Append(last)
                .Select(value => type == "unknown" ? value : $"{value}::{type}"));
            foreach (string test in new[] { $"{operand} in (#)", $"{operand} not in (#)", $"({operand} in (#)) is null" })
            {
                string query = $"select count(*), sum(id) from t where {test}";
                string types = string.Join(", ", Enumerable.Repeat(type, Count));
                await session.RunAsync(
                    $"deallocate all; prepare p ({types}) as {query.Replace("#", ListOf(Count), StringComparison.Ordinal)}");
                Assert.That(await session.RunAsync($"execute p ({values})"),
                    Is.EqualTo(await session.RunAsync(query.Replace("#", values, StringComparison.Ordinal))), test);
            }
        }
    }

    [Test]
    public async Task The_plan_looks_up_the_keys_of_one_array()
    {
        string text = $"select id from plain where id in ({ListOf(Count)})";
        await using ShardForgeConnection session = await _node.OpenAsync("insert into plain values (5), (500)");
        await using ShardForgeCommand command = new(text, session);
        for (int i = 0; i < Count; i++)
            command.Parameters.Add(new ShardForgeParameter { Value = i });
        Assert.That(await command.ExecuteScalarAsync(), Is.EqualTo(5));

        TableScanNode scan = CachedPlans.Of(session, text).Rows.Node.AndAllBelow()
            .OfType<TableScanNode>().Single();
        Assert.That((scan.IsKeyLookup, scan.Reads.Count(static read => read is not null)), Is.EqualTo((true, 1)));
    }

    private static string ListOf(int count) => string.Join(", ", Enumerable.Range(1, count).Select(static i => $"${i}"));
}
