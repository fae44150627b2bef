using ShardForge.Replication.Reads;
using ShardForge.Sql;
using ShardForge.Sql.Binder.Aggregates;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Executor;
using ShardForge.Sql.Executor.Joins;
using ShardForge.Sql.Executor.Operators;
using ShardForge.Sql.Executor.Pushdown;
using ShardForge.Sql.Rows.Encodings;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Overloads;
using ShardForge.Testing;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.Execution;

/// <summary>
/// Tests the pushdown of filters, aggregates, joins and top-N sorts to the shards' leaders, including those on other nodes.
/// </summary>
[Spread]
public sealed class PushdownTests
{
    private const string Rows = "select i as id, i % 7 as grp, nullif(i % 1500, 3) as many, (i * 1.25)::numeric(12, 2) as price, "
        + "'n' || i % 100 as name, 9223372036854775807 - i as big, to_timestamp(i * 60) as at from generate_series(1, 10000) i";

    private static readonly string[] s_queries =
    [
        "select grp, count(*), count(many), sum(price), avg(id), min(name), max(price), sum(big) from @ group by grp order by 1",
        "select count(*) filter (where many is null), sum(case when grp in (1, 2) then id else coalesce(many, 0) end) from @ where id > 5",
        "select count(*), sum(c * s) from (select count(*) c, sum(id) s from @ group by many) g",
        "select id, name from @ where name like 'n1%' and not grp = 3 order by price desc limit 5 offset 2",
        "select id, name from @ where many = 1000 or many = 900 or many = 901 order by id",
        "select k.x, count(*) from @ left join (values (1, 'a'), (1, 'b'), (2, 'c')) k (g, x) on g = grp and id > 9 group by 1 order by 1",
        "select o, (select max(id + o) from @ where grp < o) from (values (0), (3)) v (o)",
        "select sum(greatest(id, 70)) from @ where grp = any ('{1,5}')",
        "select distinct id, grp from @ order by id",
        "select distinct on (id) id, name from @ where grp > 0 order by id",
        "select id from (select id from @ order by id offset 0) o where id % 100 = 0",
        "select at::date, count(*) from @ group by 1 order by 1",
        "select count(*), min(id) from @ where date_part('hour', at) = 3",
        "select count(*), min(id) from @ where at::text like '02.01.1970%'",
        "select sum(1 / (id - 9000)) from @",
    ];

    // Query results cannot show that a pushdown is sent, because the fallback returns the same rows.
    [Test]
    public void A_pushdown_is_serialized_with_its_parameters_and_returns_partial_aggregates()
    {
        SqlType number = SqlTypes.Int4;
        SlotValue column = new(number, TypeModifier.None, 0);
        SqlFunction above = FunctionCatalog.BuiltIn.GetOperators(">").Single(each => each.Arguments.SequenceEqual([number, number]));
        SqlFunction sum = FunctionCatalog.BuiltIn.GetFunctions("sum").Single(each => each.Arguments[0] == number);
        PushdownProgram program = new(
            new RowDecoder(0, [], [new StoredField(2, number, 0, SqlValue.Null)]),
            [new FunctionValue(new(above, above.Arguments, above.Result), [column, new ParameterValue(number, 0)])],
            new PartialAggregateStage(
                [], [new() { Function = sum, Create = sum.BindAggregate!([number]), Arguments = [column], Slot = 1 }]),
            new SqlValue[2],
            new StatementRun { Parameters = [SqlValue.From(7L)], Context = EvaluationContext.Default, Store = null!, Width = 2 });

        IScanResult there = PushdownCodec.TryDecode(program.Encoded!, CancellationToken.None)!.Begin();
        for (long value = 1; value <= 10; value++)
            there.Add([], RowEncoding.Encode(0, [2], [number], [SqlValue.From(value)]));
        SqlValue[] partial = ((PushdownProgram.Page)program.Decode(there.TryEncode())).TakeRows().Single().Single();
        Assert.That((partial[2].Integer, partial[3].Numeric.ToString()), Is.EqualTo((3L, "27")));
        for (int length = 0; length < program.Encoded!.Length; length++)
            Assert.That(PushdownCodec.TryDecode(program.Encoded[..length], CancellationToken.None), Is.Null);
    }

    [Test]
    public async Task A_join_filter_is_pushed_down_so_that_other_nodes_send_only_matching_rows([Values] bool isOuter)
    {
        SlotValue column = new(SqlTypes.Int4, TypeModifier.None, 0), own = new(SqlTypes.Int8, TypeModifier.None, 1);
        StatementRun run = new() { Parameters = [], Context = EvaluationContext.Default, Store = null!, Width = 2 };
        JoinSide side = new(new ValuesNode([[new ConstantValue(SqlTypes.Int8, SqlValue.From(7L))]], [1]), [own], []);
        using JoinTable table = await JoinTable.BuildAsync(side, keepsNullKeys: false, keepsOrder: false, run, new SqlValue[2]);
        HashJoinNode join = new(new SingleRowNode(), [column], side, []) { KeepsProbe = isOuter };
        PushdownProgram program = new(new RowDecoder(0, [], [new StoredField(2, column.Type, 0, SqlValue.Null)]), [],
            new ProbeStage(join, table, side, new SqlValue[2], CollectStage.Instance), new SqlValue[2], run);

        IScanResult there = PushdownCodec.TryDecode(program.Encoded!, CancellationToken.None)!.Begin();
        for (long value = 1; value <= 10; value++)
            there.Add([], RowEncoding.Encode(0, [2], [column.Type], [SqlValue.From(value)]));
        Assert.That(PushdownCodec.DecodeRows(program, CollectStage.Instance, there.TryEncode()!).Select(static row => row[0].Integer),
            Is.EqualTo(isOuter ? Enumerable.Range(1, 10) : [7]));
    }

    [Test]
    public async Task A_join_returns_the_many_matches_of_one_row_in_batches()
    {
        StatementRun run = new() { Parameters = [], Context = EvaluationContext.Default, Store = null!, Width = 1 };
        BoundExpression[] one = [new ConstantValue(SqlTypes.Int8, SqlValue.From(1L))];
        HashJoinNode join = new(new SingleRowNode(), [], new JoinSide(new ValuesNode([.. Enumerable.Repeat(one, 5_000)], [0]), [], []), []);
        int[] counts = await join.ReadAsync(run, new SqlValue[1]).Select(static rows => rows.Count).ToArrayAsync();
        Assert.That(counts, Has.All.AtMost(1_024));
        Assert.That(counts.Sum(), Is.EqualTo(5_000));
    }

    // The statement's memory limit does not cover pages, and every shard holds one.
    [Test]
    public void A_page_of_large_values_ends_early_without_losing_rows([Values] bool isTop)
    {
        SlotValue column = new(SqlTypes.Text, TypeModifier.None, 0);
        StatementRun run = new() { Parameters = [], Context = EvaluationContext.Default, Store = null!, Width = 1 };
        RowStage stage = isTop ? new TopNStage([SortKey.OfSlot(column.Type, 0)], 300) : new PartialAggregateStage([column], []);
        List<SqlValue[]>[] pages =
            [.. stage.Apply(Enumerable.Range(0, 300).Select(static i => new[] { SqlValue.From(new string('x', 50_000) + i) }), run)];

        Assert.That(pages.Select(static page => page.Sum(StatementMemory.SizeOf)), Has.All.LessThan(5 * 1024 * 1024));
        Assert.That(pages.SelectMany(static page => page).Select(static row => row[0].Text[50_000..]),
            Is.EquivalentTo(Enumerable.Range(0, 300).Select(static i => $"{i}")));
    }

    [TestCase("select id from t order by repeat(id::text, 10000) desc limit 150", "150|32014")]
    [TestCase("select min(id) id from t group by repeat((id % 200)::text, 10000)", "200|20100")]
    public async Task A_scan_continues_after_a_page_of_large_values(string query, string expected)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 1 });
        await node.RunAsync("create table t (id int primary key); insert into t select generate_series(1, 400)");
        Assert.That(await node.RunAsync($"select count(*), sum(id) from ({query}) q"), Is.EqualTo(expected));
    }

    [Category("Slow")]
    [TestCase(1, 1)]
    [TestCase(3, 1)]
    [TestCase(3, 3)]
    public async Task Pages_that_span_many_time_slices_return_the_same_rows_during_concurrent_writes(int nodes, int replicas)
    {
        await using ShardForgeTestCluster cluster =
            await ShardForgeTestCluster.StartAsync(new() { Nodes = nodes, ShardCount = 3, ReplicationFactor = replicas });
        await using ShardForgeConnection reader = await cluster[0].OpenAsync(
            "create table t (id int primary key, a int); insert into t select i, i from generate_series(1, 4000) i");
        await reader.RunAsync("begin isolation level repeatable read");
        const string Query = "select id, a, (select sum(a) from t where id < 3900 and {0}) from t where id % 5 > 0 and {0}";
        string[] quick = (await reader.RunAsync(Query.Replace("{0}", "md5(id::text) <> ''", StringComparison.Ordinal))).Split(' ');
        Task<string> slow = reader.RunAsync(
            Query.Replace("{0}", "md5(repeat('x', case id % 100 when 1 then 2000000 else 1 end)) <> ''", StringComparison.Ordinal));
        for (int i = 0; !slow.IsCompleted; i++)
            await cluster[0].RunAsync($"update t set a = -a where id in ({1500 + i}, {2500 + i}, {3500 + i})");

        // A remote node also ends a page by elapsed time, so the order may differ.
        Assert.That((await slow).Split(' '), nodes == 1 ? Is.EqualTo(quick) : Is.EquivalentTo(quick));
        Assert.That(quick, Has.Length.EqualTo(3200).And.All.EndWith("|7603050"));
    }

    [Category("Slow")]
    [Test]
    public async Task Queries_on_a_sharded_table_match_the_same_queries_on_a_subquery_of_its_rows([Values(1, 3)] int replicas)
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(new() { ReplicationFactor = replicas });
        await using ShardForgeConnection connection = await cluster[1].Sql.OpenConnectionAsync();
        await SqlAnswers.AnswerAsync(
            connection,
            "create table t (id int primary key, grp int, many int, price numeric(12, 2), name text, big bigint, at timestamptz)");
        Assert.That(await SqlAnswers.AnswerAsync(connection, $"insert into t {Rows}"), Is.EqualTo("10000 rows"));
        Assert.That(await SqlAnswers.AnswerAsync(connection, "set work_mem = '64kB'"), Is.EqualTo("done"));
        Assert.That(await SqlAnswers.AnswerAsync(connection, "set time zone 'Asia/Tokyo'; set datestyle = German"), Is.EqualTo("done"));
        foreach (string query in s_queries)
        {
            string expected = await SqlAnswers.AnswerAsync(connection, query.Replace("@", $"({Rows}) t", StringComparison.Ordinal));
            Assert.That(expected, query == s_queries[^1] ? Is.EqualTo("ERROR 22012") : Does.Not.StartWith("ERROR"), query);
            Assert.That(await SqlAnswers.AnswerAsync(connection, query.Replace('@', 't')), Is.EqualTo(expected), query);
        }
    }
}
