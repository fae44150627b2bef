using ShardForge.Sql;
using ShardForge.Testing;
using ShardForge.Tests.Sql.Execution;

namespace ShardForge.Tests.Sql.Definitions;

/// <summary>Races the insertion of referencing rows against the deletion of the referenced rows, on three nodes.</summary>
public sealed class ReferenceRaceTests
{
    private const int ParentCount = 6;
    private const int Rounds = 25;

    [Category("Slow")]
    [Test]
    public async Task No_row_references_a_row_that_was_deleted_concurrently(
        [Values("alone", "read committed", "repeatable read", "serializable")] string level,
        [Values("no action", "cascade")] string onDelete)
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync();
        await using ShardForgeConnection setup = await cluster[0].Sql.OpenConnectionAsync();
        await SqlAnswers.AnswerAsync(setup, "create table parents (id int primary key, a int)");
        await SqlAnswers.AnswerAsync(setup,
            $"create table children (id int primary key, parent int references parents on delete {onDelete})");
        await SqlAnswers.AnswerAsync(setup, $"insert into parents select i, 0 from generate_series(1, {ParentCount}) i");

        List<string>[] answers = await Task.WhenAll(Enumerable.Range(0, 6).Select(worker => worker % 2 == 0
            ? AddAsync(cluster[worker % 3], level, worker) : ReplaceAsync(cluster[worker % 3], level, worker)));

        Assert.That(await SqlAnswers.AnswerAsync(setup,
            "select count(*) from children c where not exists (select from parents p where p.id = c.parent)"), Is.EqualTo("count bigint\n0"));
        string[] allowed = level == "alone"
            ? ["done", "0 rows", "1 rows", "ERROR 23503", "ERROR 23505"]
            : ["done", "0 rows", "1 rows", "ERROR 23503", "ERROR 23505", "ERROR 25P02", "ERROR 40001", "ERROR 40P01"];
        Assert.That(answers.SelectMany(static each => each).Distinct(), Is.SubsetOf(allowed));
        Assert.That(answers.SelectMany(static each => each), Has.Some.EqualTo("1 rows"));
    }

    private static Task<List<string>> AddAsync(ShardForgeCluster node, string level, int worker) => RunAsync(node, level, worker,
        static (random, id) => [$"insert into children values ({id}, {random.Next(1, ParentCount + 1)})"]);

    private static Task<List<string>> ReplaceAsync(ShardForgeCluster node, string level, int worker) => RunAsync(node, level, worker,
        static (random, id) => (id % 2) switch
        {
            0 => [$"delete from parents where id = {random.Next(1, ParentCount + 1)}"],
            _ => [$"insert into parents values ({random.Next(1, ParentCount + 1)}, 0)", "update parents set a = a + 1 where id = 1"],
        });

    private static async Task<List<string>> RunAsync(ShardForgeCluster node, string level, int worker, Func<Random, int, string[]> choose)
    {
        Random random = new(worker);
        List<string> answers = [];
        await using ShardForgeConnection connection = await node.Sql.OpenConnectionAsync();
        for (int i = 0; i < Rounds; i++)
        {
            string[] statements = choose(random, (worker * 1_000) + i);
            if (level != "alone")
                statements = [$"begin isolation level {level}", .. statements, "commit"];
            foreach (string statement in statements)
                answers.Add(await SqlAnswers.AnswerAsync(connection, statement));
            if (level != "alone")
                await SqlAnswers.AnswerAsync(connection, "rollback");
        }

        return answers;
    }
}
