using System.Globalization;
using ShardForge.Sql;
using ShardForge.Testing;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.Execution;

/// <summary>A repeated query for a few rows of one index takes a fast path, which must answer as the general path does.</summary>
[Spread]
public sealed class ShortScanTests
{
    private const int RowCount = 1_000;

    private const string ByCode = "select code, note from t where code >= $1 order by code limit 100";

    private const string Table = """
        create table t (id int primary key, code int, name text not null unique, grp int not null, price numeric, note text);
        insert into t select i, nullif(i * 7 % 1000, 500), 'a long beginning ' || i, i % 10, i % 50, 'n' || i
        from generate_series(0, 999) i;
        create index on t (code); create index on t (grp, price desc) include (code); analyze
        """;

    private static readonly string[] s_queries =
    [
        "select code, id, note from t where code >= $1 order by code limit 100",
        "select note, note || name from t where code < $1 order by code desc limit 40",
        "select code, id from t where code between $1 and $1 + 90 order by code",
        "select * from t where id > $1 order by id limit 64",
        "select note from t where id <= $1 order by id desc limit 30",
        "select name, note from t where name >= 'a long beginning ' || chr(49 + abs($1) % 9) order by name limit 50",
        "select price, note from t where grp = $1 % 10 order by price desc limit 25",
        "select price, code from t where grp = $1 % 10 order by price limit 25",
        "select id, note from t where code between $1 and $1 + 60 and note like '%1%' order by code",
    ];

    private static IEnumerable<int> Seeds() => Enumerable.Range(Tests.Sql.Concurrency.TestSettings.Number("SHARDFORGE_FIRST_SEED", 1),
        int.Parse(Environment.GetEnvironmentVariable("SHARDFORGE_SEEDS") ?? "1", CultureInfo.InvariantCulture));

    [Category("Slow")]
    [Test]
    public async Task Repeated_query_sees_every_kind_of_write([Range(0, 8)] int number, [ValueSource(nameof(Seeds))] int seed)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 4 });
        await using ShardForgeConnection reader = await node.OpenAsync(Table);
        await using ShardForgeConnection ordinary = await node.OpenAsync("set default_transaction_isolation = 'repeatable read'");
        Random random = new(seed);
        await WarmAsync(reader, s_queries[number]);

        for (int step = 0; step < 150; step++)
        {
            int id = random.Next(RowCount), value = random.Next(RowCount);
            await node.RunAsync(random.Next(7) switch
            {
                0 => $"update t set note = 'ü{step}' where id = {id}",
                1 => $"update t set code = nullif({value}, {value / 10 * 10}), price = {value % 50}.00 where id = {id}",
                2 => $"delete from t where id = {id}",
                3 => $"insert into t values ({id}, {value}, 'a long beginning {id}', {value % 10}, 7, 'new') on conflict do nothing",
                4 => $"update t set id = {-step - 1}, name = name || 'x' where id = {id}",
                5 => $"update t set note = note || '1', grp = (grp + 1) % 10 where id between {id} and {id + 3}",
                _ => $"begin; update t set note = 'never', code = {value} where id = {id}; rollback",
            });
            await ordinary.RunAsync("begin");
            foreach (int bound in (int[])[id - 5, id + 5, (id * 7 % RowCount) - 5, (id * 7 % RowCount) + 5, value, id])
            {
                Assert.That(await SqlAnswers.AnswerAsync(reader, s_queries[number], bound),
                    Is.EqualTo(await SqlAnswers.AnswerAsync(ordinary, s_queries[number], bound)),
                    $"seed {seed}, step {step}, $1 = {bound}");
            }

            await ordinary.RunAsync("commit");
        }
    }

    [Category("Slow")]
    [Test]
    public async Task Readers_see_each_commit_whole_and_as_soon_as_it_is_acknowledged([Values] bool reverse)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 4 });
        await using ShardForgeConnection first = await node.OpenAsync("""
            create table t (id int primary key, code int not null, balance int not null, round int not null);
            insert into t select i, 2 * i, 10, 0 from generate_series(0, 39) i; create index on t (code); set enable_seqscan = off
            """);
        string query = $"select balance, round from t where code >= $1 - 1000 order by code {(reverse ? "desc" : "")} limit 100";
        await WarmAsync(first, query);
        using SemaphoreSlim turns = new(0);
        int acknowledged = 0;

        Task writer = Task.Run(async () =>
        {
            for (int round = 1; round <= 300; round++)
            {
                await turns.WaitAsync();
                await node.RunAsync($"""
                    update t set balance = balance - 1, round = {round} where id = {round % 40};
                    update t set balance = balance + 1, code = {round * 13 % 80} where id = {round * 7 % 40}
                    """);
                Volatile.Write(ref acknowledged, round);
            }
        });
        await Task.WhenAll(Enumerable.Range(0, 3).Select(_ => Task.Run(async () =>
        {
            await using ShardForgeConnection reader = await node.OpenAsync("set enable_seqscan = off");
            for (int i = 0; !writer.IsCompleted; i++)
            {
                int before = Volatile.Read(ref acknowledged);
                int[][] rows = [.. (await SqlAnswers.AnswerAsync(reader, query, 0)).Split('\n').Skip(1)
                    .Select(static row => Array.ConvertAll(row.Split('|'), static cell => int.Parse(cell, CultureInfo.InvariantCulture)))];
                Assert.That((rows.Length, rows.Sum(static row => row[0])), Is.EqualTo((40, 400)));
                Assert.That(rows.Max(static row => row[1]), Is.AtLeast(before));
                if (i % 20 == 0)
                    turns.Release();
                await Task.Yield();
            }
        })).Append(writer));
    }

    [Test]
    public async Task Repeated_query_sees_schema_changes_and_the_writes_of_its_own_transaction()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await using ShardForgeConnection reader = await node.OpenAsync("""
            create type mood as enum ('a', 'c'); create table t (id int primary key, m mood, note text);
            insert into t select i, 'c', 'n' from generate_series(1, 500) i; create index on t (m, id); set enable_seqscan = off
            """);
        const string Query = "select * from t where m > 'a' order by m, id limit 20";
        await WarmAsync(reader, Query);
        (string Change, string FirstRow)[] steps =
        [
            ("begin", "1|c|n"),
            ("update t set note = 'own' where id = 1", "1|c|own"),
            ("rollback", "1|c|n"),
            ("alter type mood add value 'b' before 'c'", "1|c|n"),
            ("insert into t values (0, 'b', 'new')", "0|b|new"),
            ("alter table t add more int default 5", "0|b|new|5"),
            ("truncate t; insert into t values (9, 'c', 'only')", "9|c|only|5"),
        ];
        foreach ((string change, string firstRow) in steps)
        {
            await reader.RunAsync(change);
            for (int i = 0; i < 3; i++)
                Assert.That((await SqlAnswers.AnswerAsync(reader, Query)).Split('\n')[1], Is.EqualTo(firstRow), change);
        }
    }

    [TestCase("revoke select on t from clerk", "ERROR 42501")]
    [TestCase("alter table t rename code to number", "ERROR 42703")]
    public async Task Repeated_query_is_planned_again_after_a_schema_change_by_another_session(string change, string answer)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await using ShardForgeConnection reader =
            await node.OpenAsync($"{Table}; create role clerk; grant select on t to clerk; set role clerk");
        await WarmAsync(reader, ByCode);

        await node.RunAsync(change);

        Assert.That(await SqlAnswers.AnswerAsync(reader, ByCode, 0), Is.EqualTo(answer));
    }

    [Test]
    public async Task Writes_to_a_shard_that_was_split_off_are_seen()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 1 });
        await using ShardForgeConnection reader = await node.OpenAsync(Table);
        await WarmAsync(reader, ByCode);

        await node.SplitShardAsync(1);
        await SqlAnswers.AnswerAsync(reader, "select count(*) from t");
        await SqlAnswers.AnswerAsync(reader, ByCode, 0);

        await AssertEachUpdateIsSeenAsync(node, reader);
    }

    [Category("Slow")]
    [Test]
    public async Task Writes_to_a_shard_whose_leadership_moved_to_another_node_are_seen()
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(new() { Nodes = 1, ShardCount = 4 });
        await using ShardForgeConnection reader = await cluster[0].OpenAsync(Table);
        await WarmAsync(reader, ByCode);

        int added = await cluster.AddNodeAsync();
        await SqlCalls.UntilAsync(
            () => Task.FromResult(Enumerable.Range(0, 32).Any(key => cluster.LeaderOf($"{key}") == added)), "a shard on the new node");

        await AssertEachUpdateIsSeenAsync(cluster[added], reader);
    }

    // The fast path is taken only by a statement that has run before.
    private static async Task WarmAsync(ShardForgeConnection reader, string query)
    {
        for (int i = 0; i < 5; i++)
        {
            object?[] parameters = query.Contains('$', StringComparison.Ordinal) ? [i * 97] : [];
            Assert.That(await SqlAnswers.AnswerAsync(reader, query, parameters), Does.Not.StartWith("ERROR"));
        }
    }

    private static async Task AssertEachUpdateIsSeenAsync(ShardForgeCluster writer, ShardForgeConnection reader)
    {
        for (int code = 0; code < 400; code += 20)
        {
            await SqlAnswers.AnswerAsync(reader, ByCode, code);
            await writer.RunAsync($"update t set note = 'new' where code = {code}");
            Assert.That(await SqlAnswers.AnswerAsync(reader, ByCode, code), Does.Contain($"\n{code}|new\n"));
        }
    }
}
