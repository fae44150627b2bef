using ShardForge.Sql;
using ShardForge.Tests.Sql.Execution;
using ShardForge.Tests.Sql.Robustness;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.Planning;

/// <summary>Tests that a statement of eight times the size does about eight times the work, measured in allocated bytes.</summary>
/// <remarks>The conditions convert a column to text, so that each evaluation allocates, and is counted.</remarks>
[Spread]
public sealed class GrowthTests
{
    private const int Factor = 8;

    private ShardForgeCluster _node = null!;

    [OneTimeSetUp]
    public async Task OpenAsync()
    {
        _node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 2 });
        await _node.RunAsync("create table t (a int, b int, c int, primary key (a, b));"
            + "insert into t select i, i % 2, i + 1000 from generate_series(1, 5000) i");
    }

    [OneTimeTearDown]
    public async Task CloseAsync() => await _node.DisposeAsync();

    [Category("Slow")]
    [TestCase("do $$ declare a int[]; begin for i in 1..# loop a := a || i; end loop; end $$", 1_000)]
    [TestCase("do $$ declare a int[] := '{0}'; begin for i in 1..# loop a := array_append(a, a[cardinality(a)]); end loop; end $$", 1_000)]
    [TestCase("do $$ declare a int[]; begin for i in 1..# loop a := a || array[i, i]; end loop; end $$", 1_000)]
    [TestCase("do $$ declare a int[]; begin for i in 1..# loop a[i] := i; end loop; end $$", 1_000)]
    [TestCase("do $$ declare a int[] := array_fill(0, array[#]); begin for i in 2..# loop a[i] := a[i - 1] + 1; end loop; end $$", 1_000)]
    [TestCase("do $$ declare a int[] := array_fill(0, array[2, #]); begin for i in 1..# loop a[2][i] := a[1][i]; end loop; end $$", 1_000)]
    [TestCase("do $$ declare s text := ''; begin for i in 1..# loop s := s || i || ', '; end loop; end $$", 1_000)]
    [TestCase("do $$ declare j jsonb := '[]'; begin for i in 1..# loop j := j || to_jsonb(i); end loop; end $$", 1_000)]
    [TestCase("select count(*) from t where (a, b) in ((0, 0)‖, (#, 1)‖)", 100)]
    [TestCase("select count(*) from t where a <= # and (c::text, b) in (('0', 0)‖, ('#', 1)‖)", 100)]
    [TestCase("select count(*) from t where a <= # and c::text in ('0'‖, $#‖)", 100)]
    [TestCase("select count(*) from t where a <= # and c::text <> all (array['0'‖, $#‖])", 100)]
    [TestCase("select sum(case c::text ‖when '#' then # ‖end) from t where a <= #", 100)]
    [TestCase("select count(*) from t where a in (0‖, #‖) and b in (0‖, #‖)", 100)]
    [TestCase("select 0, 'a'‖ union all select #, 'b'‖", 300)]
    [TestCase("select 0, 'a'‖ union select #, 'b'‖", 300)]
    [TestCase("with c0 as (select 0 n)‖, c# as (select n + 1 n from c§)‖ select * from c#", 20)]
    [TestCase("select * from t where a = 0‖ union all select * from t where a > # and a < # + 20‖", 50)]
    [TestCase("select count(*) from (values (0, 0)‖, (#, #.5)‖) v", 500)]
    [TestCase("select count(*) from t where a < 9‖ and c > -#‖", 200)]
    [TestCase("select case ‖when a = (select -#) then (select #) ‖end from t where a = 1", 50)]
    [TestCase("select count(*) from t where a = 1 and (a = 0‖ or c = (select -#)‖)", 50)]
    [TestCase("select 0‖, sum(c + #)‖ from t where a = 1", 150)]
    [TestCase("begin‖; savepoint s#; insert into t values (-#, 0, 0)‖; rollback", 100)]
    [TestCase("create temp table w# (id int primary key‖, c# int‖); insert into w# (id‖, c#‖) values (1‖, #‖);"
        + "update w# set id = 2‖, c# = c# + 1‖; select * from (select * from w#) v group by id‖, c#‖ order by 1", 150)]
    public async Task Work_grows_with_the_size_of_the_statement(string pattern, int size)
    {
        await using ShardForgeConnection connection = await _node.Sql.OpenConnectionAsync();
        await MeasureAsync(connection, pattern, size - 1);
        long small = await MeasureAsync(connection, pattern, size), large = await MeasureAsync(connection, pattern, Factor * size);
        TestContext.Out.WriteLine($"{small:N0} and {large:N0} bytes");
        Assert.That(large, Is.LessThan(2 * Factor * small));
    }

    // The subqueries of the branches after the one that is taken would divide by zero.
    [TestCase("select case ‖when a = (select #) then (select # / (# = a)::int) ‖end from t where a in (1, 17, 30) order by 1", "1 17 30")]
    [TestCase("select case ‖when a = (select # / (# <= a)::int) then a ‖end from t where a in (1, 17, 30) order by 1", "1 17 30")]
    [TestCase("select coalesce(null‖, (select a where # / (# <= a)::int = a)‖) from t where a in (2, 17, 31) order by 1", "2 17 ")]
    [TestCase("select count(*) from t where a <= 40 and (false‖ or a = (select # / (# <= a)::int)‖)", "30")]
    [TestCase("select case ‖when a = (select #) then (select # % 2) ‖end k, count(*) from t where a <= 40"
        + " group by rollup (1) order by 1, 2", "0|15 1|15 |10 |40")]
    [TestCase("with recursive r (n) as (select 29 union all select case ‖when n = (select # / (# <= n)::int) then n - 12 ‖end"
        + " from r where n > 9) select * from r", "29 17 5")]
    public async Task Subqueries_in_many_branches_run_only_when_their_branch_is_reached(string pattern, string rows) =>
        Assert.That(await _node.RunAsync(GeneratedSql.Expand(pattern, 30)), Is.EqualTo(rows));

    [TestCase("select count(*), sum(n) from (select 0 n‖ union all select #‖) u", "2001|2001000")]
    [TestCase("select count(*) from (select 0‖ union select # % 7‖ union all select 1‖ union all select null‖) u", "2008")]
    [TestCase("select count(*), max(n) from (select 0 n‖ union all select #‖ union all select 2000.5 except select 1) u", "2001|2000.5")]
    [TestCase("with recursive r (n) as (select 0‖ union all select #‖ union all select -1 from r where n = 7) select count(*) from r",
        "2002")]
    public async Task A_chain_of_unions_does_not_count_as_nesting(string pattern, string rows) =>
        Assert.That(await _node.RunAsync(GeneratedSql.Expand(pattern, 2_000)), Is.EqualTo(rows));

    // The table is large enough for the filter to be pushed down, with the values of the parameters.
    [TestCase("", "4001", "100")]
    [TestCase("", null, "99")]
    [TestCase("not", "4001", "4900")]
    [TestCase("not", null, "0")]
    public async Task A_long_list_of_parameters_filters_a_large_table(string negation, string? first, string count)
    {
        string list = GeneratedSql.Expand("$1‖, $#‖", 100), values = GeneratedSql.Expand("‖, 4000 + # + 1‖", 99);
        await using ShardForgeConnection connection = await _node.Sql.OpenConnectionAsync();
        await connection.RunAsync($"prepare p as select count(*) from t where c {negation} in ({list})");
        Assert.That(await connection.RunAsync($"execute p({first ?? "null"}{values})"), Is.EqualTo(count));
        await connection.RunAsync("deallocate p");
    }

    private static async Task<long> MeasureAsync(ShardForgeConnection connection, string pattern, int size)
    {
        string text = GeneratedSql.Expand(pattern, size);
        object[] values = pattern.Contains("$#", StringComparison.Ordinal) ? [.. Enumerable.Range(1, size).Select(static i => $"{i}")] : [];
        AllocationMeter meter = new();
        Assert.That(await meter.RunAsync(() => SqlAnswers.AnswerAsync(connection, text, values)), Does.Not.Match("^(ERROR|BUG)"));
        return meter.Bytes;
    }
}
