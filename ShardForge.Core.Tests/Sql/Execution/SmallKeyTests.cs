using ShardForge.Sql;
using static ShardForge.Tests.Sql.Execution.SqlAnswers;

namespace ShardForge.Tests.Sql.Execution;

/// <summary>Grouping, joins and sums that are specialised for integers must return the same results as the general code.</summary>
[Spread]
public sealed class SmallKeyTests
{
    private const string Tables = """
        create table facts (id int primary key, k bigint, large bigint);
        insert into facts select i, nullif(i * 7 % 900 - 300, 5), (9223372036854775807 - i) * (1 - 2 * (i / 700 % 2))
            from generate_series(1, 6000) i;
        create table kinds (id bigint primary key, twin numeric, n int, some_n int, nothing int, name text);
        insert into kinds select i, i, i * i, nullif(i % 3, 0), null, 'k' || i from generate_series(-200, 411) i
            where i % 5 <> 1 and i not between 100 and 250;
        analyze
        """;

    [TestCase("select min(k), count(*), count(k) from facts group by k{0} order by 1")]
    [TestCase("select min(k), count(*) from facts group by (k % 3 * 256){0} order by 1")]
    [TestCase("select sum(large), avg(large) from (select large{1} from facts) f")]
    [TestCase("select sum(large{1}) over (order by id rows 3 preceding) from facts where id between 690 and 710")]
    [TestCase("select f.id, d.* from facts f join kinds d on d.id{0} = f.k{0} order by f.id + 0")]
    [TestCase("select d.id, d.twin, d.n, d.some_n, d.nothing, d.name, sum(f.id) from facts f left join kinds d on d.id{0} = f.k{0} "
        + "group by 1, 2, 3, 4, 5, 6 order by 1")]
    public async Task Integer_grouping_joins_and_sums_match_the_same_queries_on_text_and_numeric(string query)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 2 });
        await using ShardForgeConnection connection = await node.Sql.OpenConnectionAsync();
        await AnswerAsync(connection, Tables);
        string expected = await AnswerAsync(connection, string.Format(null, query, "::text", "::numeric"));

        Assert.That(await AnswerAsync(connection, string.Format(null, query, "", "")), Is.EqualTo(expected).And.Not.Contains("ERROR"));
    }
}
