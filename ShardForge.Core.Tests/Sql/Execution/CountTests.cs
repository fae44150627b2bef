using ShardForge.Sql;
using ShardForge.Testing;
using ShardForge.Tests.Sql.SchemaChanges;
using static ShardForge.Tests.Sql.Execution.SqlAnswers;

namespace ShardForge.Tests.Sql.Execution;

/// <summary>Tests <c>count(*)</c> where the shards count runs of entries, of a table or of an index.</summary>
[Category("Slow")]
[Spread]
public sealed class CountTests
{
    [TestCase(1)]
    [TestCase(3)]
    public async Task A_count_sees_its_snapshot_and_its_own_writes_through_any_index(int nodes)
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(
            new() { Nodes = nodes, ShardCount = 3, ReplicationFactor = 1, OperationTimeout = SqlCalls.Limit });
        await TestContext.Out.WriteLineAsync($"seed {cluster.Seed}");
        await using ShardForgeConnection writer = await cluster[0].Sql.OpenConnectionAsync();
        await using ShardForgeConnection reader = await cluster[nodes - 1].Sql.OpenConnectionAsync();
        await AnswerAsync(writer, """
            create table wide (id int primary key, code int unique, kind text, pad text); create index on wide (kind, pad);
            create index on wide (id) where id < 10; create table narrow (id int primary key, kind text); create index on narrow (kind);
            insert into wide select i, nullif(i, 7), i % 2, repeat('x', 300) from generate_series(1, 12000) i;
            insert into narrow select id, kind from wide; analyze
            """);
        Assert.That(await AnswerAsync(reader, "explain select count(*) from wide"), Does.Contain("Index Only Scan using wide_code_key"));
        Assert.That(await AnswerAsync(reader, "explain select count(pad) from wide"), Does.Contain("Seq Scan"));
        Assert.That(await AnswerAsync(reader, "explain select count(*) from narrow"), Does.Contain("Seq Scan"));

        await AnswerAsync(reader, "begin isolation level repeatable read");
        await RequireAsync(all: 12_000, odd: 6_000);
        await ChangeAsync(writer, "delete from {0} where id % 10 = 1 or id > 11000; update {0} set kind = '1' where id % 10 = 2");
        await RequireAsync(all: 12_000, odd: 6_000);
        await AnswerAsync(reader, "commit; begin");
        await RequireAsync(all: 9_900, odd: 5_500);
        await ChangeAsync(reader, "delete from {0} where id = 5003; insert into {0} (id, kind) values (0, '0'), (-1, '0')");
        await RequireAsync(all: 9_901, odd: 5_499);
        await ChangeAsync(reader, "delete from {0} where id % 10 = 4");
        await RequireAsync(all: 8_801, odd: 5_499);

        static Task ChangeAsync(ShardForgeConnection session, string text) =>
            AnswerAsync(session, $"{text.Replace("{0}", "wide")}; {text.Replace("{0}", "narrow")}");

        async Task RequireAsync(int all, int odd)
        {
            foreach (string table in (string[])["wide", "narrow"])
            {
                Assert.That(await AnswerAsync(reader, $"select count(*), count(*) + 1 from {table}"), Does.EndWith($"\n{all}|{all + 1}"));
                Assert.That(await AnswerAsync(reader, $"select count(*) from {table} where kind = '1'"), Does.EndWith($"\n{odd}"));
                Assert.That(await AnswerAsync(reader, $"select count(*), sum(2) from {table}"), Does.EndWith($"\n{all}|{2 * all}"));
            }
        }
    }
}
