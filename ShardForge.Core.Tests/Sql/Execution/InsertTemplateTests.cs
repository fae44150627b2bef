using ShardForge.Sql;
using ShardForge.Sql.Session;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.Execution;

/// <summary>Inserts that differ only in their literals share a plan, and behave as if each had its own.</summary>
[Parallelizable(ParallelScope.All)]
public sealed class InsertTemplateTests
{
    private static readonly string[] s_literals =
    [
        "7", "- 7", "-2147483648", "3000000000", "99999999999999999999", "1.50", "-0.0", "1e3", "0x1F", "'5'", "'it''s long'", "E'a\\n'",
        "$$t$$", "''", "'😀'", "'2024-02-29'", "'{1,2}'", "'-1'", "null", "default", "1 + 1", "'1'::int", "array[1, 2]", "-'1'", "(3)",
    ];

    [Test]
    public async Task Values_and_errors_are_those_of_the_text_that_was_sent()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 1 });
        await using ShardForgeConnection shared = await node.OpenAsync("create domain positive as int check (value > 0)");
        await using ShardForgeConnection alone = await node.OpenAsync("set enable_literal_rows = off");
        string[] types =
            ["int2", "float8", "numeric(4,1)", "text", "char(3)", "bool", "date", "interval day", "int[]", "positive", "jsonb"];
        await shared.RunAsync($"create table t (k text, {string.Join(", ", types.Select(static (type, i) => $"c{i} {type}"))})");

        for (int column = 0; column <= types.Length; column++)
        {
            Assert.That(IsShared(shared, TextOf("0")), Is.True);
            foreach (string text in s_literals.Select(TextOf))
                Assert.That(await AnswerAsync(shared, text), Is.EqualTo(await AnswerAsync(alone, text)), text);

            string TextOf(string literal) => $"insert into t (k, c{column}) values ('some key', {literal}) returning k, c{column}::text;";
        }
    }

    [Test]
    public async Task Only_the_items_of_the_list_become_parameters_and_statistics_count_the_sent_text()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 1 });
        await using ShardForgeConnection connection = await node.OpenAsync(
            "create table t (id int primary key, n numeric(9, 2), a int[]); create extension pg_stat_statements");
        for (int i = 0; i < 40; i++)
            await connection.RunAsync($"insert into t values ({i % 20}, {i}), (-1, 1) on conflict (id) do update set n = abs(t.n + 1)");

        Assert.That(await connection.RunAsync("select count(*), sum(n) from t"), Is.EqualTo("21|250.00"));
        Assert.That(await connection.RunAsync("select calls from pg_stat_statements where query like 'insert%'"), Is.EqualTo("40"));
        string[] others =
        [
            "insert into t values (1) union select 2", "insert into t values (1); select 1", "insert into t (a[1]) values (1)",
            "insert into t select * from (values (1)) v", "insert into t values (1, $1)", "insert into t values (1,", "insert",
        ];
        Assert.That(others.Where(text => IsShared(connection, text)), Is.Empty);
    }

    private static bool IsShared(ShardForgeConnection connection, string text)
    {
        InsertTemplates templates = connection.Session.Engine.InsertTemplates;
        return Enumerable.Range(0, 40).Any(_ => templates.Find(text, connection.Session, CancellationToken.None) is not null);
    }

    private static async Task<string> AnswerAsync(ShardForgeConnection connection, string text)
    {
        try
        {
            return await connection.RunAsync(text);
        }
        catch (ShardForgeSqlException error)
        {
            return $"{error.SqlState} at {error.Position}: {error.Message}";
        }
    }
}
