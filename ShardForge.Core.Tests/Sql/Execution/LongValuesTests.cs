using ShardForge.Sql;
using static ShardForge.Tests.Sql.Execution.SqlAnswers;

namespace ShardForge.Tests.Sql.Execution;

/// <summary>A long VALUES list of plain literals is parsed without a syntax tree, and must mean the same as with one.</summary>
public sealed class LongValuesTests
{
    private static readonly string[] s_literals =
    [
        "0", "-7", "007", "32768", "-2147483648", "2147483648", "9223372036854775807", "-9223372036854775808", "9223372036854775808",
        "1.5", "-0.0", "1e3", "null", "NULL", "true", "''", "'12'", "' 1 '", "'it''s'", "'é),('", "'abc  '", "'a'\n'b'", "1 + 1", "1 --\n",
    ];

    [Category("Slow")]
    [Test]
    public async Task Bare_literals_in_a_long_values_list_behave_like_parenthesized_ones(
        [Values("smallint", "int", "bigint", "numeric(5, 1)", "float8", "text", "varchar(3)", "char(3)", "positive")] string type)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 1 });
        await using ShardForgeConnection connection = await node.Sql.OpenConnectionAsync();
        await AnswerAsync(connection, "create domain positive as int not null check (value > 0)");
        Assert.That(await AnswerAsync(connection, $"create table t (id int, v {type})"), Does.Not.Contain("ERROR"));

        foreach (string literal in s_literals)
        {
            string expected = await InsertAsync(i => i == 30 ? $"({literal})" : "(1)");
            Assert.That(await InsertAsync(i => i == 30 ? literal : "1"), Is.EqualTo(expected), literal);
        }

        Task<string> InsertAsync(Func<int, string> value) => AnswerAsync(
            connection, $"insert into t values {string.Join(", ", Enumerable.Range(0, 40).Select(i => $"({i}, {value(i)})"))} returning *");
    }

    [TestCase("select count(*), sum(a) from (values #) v (a, b)", "count bigint")]
    [TestCase("select (39, 'x') in (#) as is_in", "is_in boolean")]
    [TestCase("values # order by 1 desc limit 1", "column1 integer")]
    [TestCase("values #, (1)", "ERROR 42601")]
    [TestCase("values #,", "ERROR 42601")]
    public async Task Long_values_lists_outside_an_insert_behave_like_parenthesized_ones(string text, string start)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 1 });
        await using ShardForgeConnection connection = await node.Sql.OpenConnectionAsync();

        Assert.That(await WithAsync("'x'"), Is.EqualTo(await WithAsync("('x')")).And.StartsWith(start));

        Task<string> WithAsync(string value) => AnswerAsync(
            connection,
            text.Replace("#", string.Join(",", Enumerable.Range(0, 40).Select(i => $"({i},{value})")), StringComparison.Ordinal));
    }
}
