using ShardForge.Sql;

namespace ShardForge.Tests.Sql.Execution;

/// <summary>Tests FOR UPDATE with NOWAIT and SKIP LOCKED while other sessions hold locks.</summary>
public sealed class RowLockTests
{
    [Test]
    public async Task Only_rows_within_the_limit_are_locked_and_other_sessions_skip_them()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await using ShardForgeConnection first = await node.Sql.OpenConnectionAsync();
        await using ShardForgeConnection second = await node.Sql.OpenConnectionAsync();
        await using ShardForgeConnection third = await node.Sql.OpenConnectionAsync();
        await SqlAnswers.AnswerAsync(first, "create table jobs (id int primary key, done boolean not null default false)");
        await SqlAnswers.AnswerAsync(first, "insert into jobs select i from generate_series(1, 5) i");

        const string Take = "select id from jobs where not done order by id limit 1 for update";
        await SqlAnswers.AnswerAsync(first, "begin");
        Assert.That(await SqlAnswers.AnswerAsync(first, Take), Is.EqualTo("id integer\n1"));
        await SqlAnswers.AnswerAsync(second, "begin");
        Assert.That(await SqlAnswers.AnswerAsync(second, $"{Take} skip locked"), Is.EqualTo("id integer\n2"));
        Assert.That(await SqlAnswers.AnswerAsync(third, $"{Take} nowait"), Is.EqualTo("ERROR 55P03"));
        Assert.That(await SqlAnswers.AnswerAsync(third,
            "update jobs set done = true where id = (select id from jobs where not done order by id limit 1 for update skip locked) returning id"),
            Is.EqualTo("id integer\n3"));
        await SqlAnswers.AnswerAsync(first, "rollback");
        await SqlAnswers.AnswerAsync(second, "rollback");
    }

    [Test]
    public async Task Workers_share_a_queue_and_no_row_is_processed_twice()
    {
        const int JobCount = 40;
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await using ShardForgeConnection setup = await node.Sql.OpenConnectionAsync();
        await SqlAnswers.AnswerAsync(setup, "create table jobs (id int primary key)");
        await SqlAnswers.AnswerAsync(setup, $"insert into jobs select i from generate_series(1, {JobCount}) i");

        List<string>[] done = await Task.WhenAll(Enumerable.Range(0, 4).Select(_ => WorkAsync(node)));
        string[] expected = [.. Enumerable.Range(1, JobCount).Select(static id => $"id integer\n{id}")];
        Assert.That(done.SelectMany(static each => each), Is.EquivalentTo(expected));
    }

    private static async Task<List<string>> WorkAsync(ShardForgeCluster node)
    {
        List<string> done = [];
        await using ShardForgeConnection connection = await node.Sql.OpenConnectionAsync();
        while (await SqlAnswers.AnswerAsync(connection, "select count(*) from jobs") != "count bigint\n0")
        {
            await SqlAnswers.AnswerAsync(connection, "begin");
            string answer = await SqlAnswers.AnswerAsync(connection,
                "delete from jobs where id in (select id from jobs order by id limit 1 for update skip locked) returning id");
            string end = await SqlAnswers.AnswerAsync(connection, answer.StartsWith("ERROR", StringComparison.Ordinal) ? "rollback" : "commit");
            if (end == "done" && answer.StartsWith("id integer\n", StringComparison.Ordinal))
                done.Add(answer);
        }

        return done;
    }
}
