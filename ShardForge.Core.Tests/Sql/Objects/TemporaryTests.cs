using ShardForge.Sql;
using ShardForge.Testing;
using static ShardForge.Tests.Sql.Execution.SqlAnswers;

namespace ShardForge.Tests.Sql.Objects;

/// <summary>Temporary objects belong to one session, and are dropped when it ends.</summary>
public sealed class TemporaryTests
{
    [Category("Slow")]
    [Test]
    public async Task Temporary_tables_are_private_and_are_dropped_with_their_session_or_node()
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync();
        await using ShardForgeConnection staying = await cluster[0].Sql.OpenConnectionAsync();
        await using ShardForgeConnection closing = await cluster[0].Sql.OpenConnectionAsync();
        await using ShardForgeConnection dying = await cluster[2].Sql.OpenConnectionAsync();
        ShardForgeConnection[] all = [staying, closing, dying];
        await Task.WhenAll(all.Select((session, i) => AnswerAsync(session, $"create temp table t as select {i} as n")));
        foreach ((int index, ShardForgeConnection session) in all.Index())
            Assert.That(await AnswerAsync(session, "table t"), Is.EqualTo($"n integer\n{index}"));
        string schema = (await AnswerAsync(closing, "select pg_my_temp_schema()::regnamespace::text")).Split('\n')[1];
        Assert.That(await AnswerAsync(staying, $"table {schema}.t"), Is.EqualTo("ERROR 0A000"));

        await closing.CloseAsync();
        await WaitForTablesAsync(staying, 2);
        await cluster.KillAsync(2);
        await WaitForTablesAsync(staying, 1);

        Assert.That(await AnswerAsync(staying, "table t"), Is.EqualTo("n integer\n0"));
    }

    private static async Task WaitForTablesAsync(ShardForgeConnection session, int count)
    {
        using CancellationTokenSource deadline = new(TimeSpan.FromMinutes(2));
        while (await AnswerAsync(session, "select count(*) from pg_class where relname = 't'") != $"count bigint\n{count}")
            await Task.Delay(250, deadline.Token);
    }
}
