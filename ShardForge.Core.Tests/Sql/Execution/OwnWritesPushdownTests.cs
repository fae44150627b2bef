using ShardForge.Sql;
using static ShardForge.Tests.Sql.Execution.SqlAnswers;

namespace ShardForge.Tests.Sql.Execution;

/// <summary>Tests pushdown over a large table to which the same transaction has written.</summary>
[Spread]
public sealed class OwnWritesPushdownTests
{
    private static readonly string[] s_queries =
    [
        "select count(*), sum(id), sum(n), min(n) from t",
        "select n % 3, sum(id) from t where id between 50 and 9000 group by 1 order by 1",
        "select id from t order by n, id limit 40", "select sum(a.id) from t a join t b on a.n = -b.n",
        "declare c cursor for select * from t where n < 0 or n % 500 = 0 order by id",
    ];

    [Category("Slow")]
    [Test]
    public async Task Pushdown_over_own_writes_matches_the_results_after_commit([Values("read committed", "serializable")] string level)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 3 });
        await using ShardForgeConnection connection = await node.Sql.OpenConnectionAsync();
        await AnswerAsync(connection, "create table t (id int primary key, n int)");
        await AnswerAsync(connection, "insert into t select i, i from generate_series(1, 10000) i");
        int[][] rounds = [[9_500], [1, 1_024, 1_025, 1_026, 9_000, 9_001, 10_000, 10_001], Spread(32), Spread(33)];
        foreach (int[] ids in rounds)
        {
            await AnswerAsync(connection, $"begin isolation level {level}");
            foreach (int id in ids)
            {
                await AnswerAsync(connection, id % 3 == 0 ? $"delete from t where id = {id}"
                    : $"insert into t values ({id}, -{id}) on conflict (id) do update set n = 1 - t.n");
            }

            List<string> inside = await AskAllAsync(connection);
            await AnswerAsync(connection, "commit; begin");
            Assert.That(inside, Is.EqualTo(await AskAllAsync(connection)).And.None.Contains("ERROR"), $"{ids.Length} writes");
            await AnswerAsync(connection, "rollback");
        }
    }

    private static int[] Spread(int count) => [.. Enumerable.Range(0, count).Select(i => count + (311 * i))];

    private static async Task<List<string>> AskAllAsync(ShardForgeConnection connection)
    {
        List<string> answers = [];
        foreach (string query in s_queries.Append("fetch all from c"))
            answers.Add(await AnswerAsync(connection, query));
        return answers;
    }
}
