using ShardForge.Sql;
using ShardForge.Testing;
using ShardForge.Tests.Sql.Execution;

namespace ShardForge.Tests.Sql.SystemCatalog;

/// <summary>
/// Tools copy schema objects from the text that the catalog shows, so a deparsed expression must mean the same as the original.
/// </summary>
public sealed class PrintedExpressionTests
{
    private static readonly string[] s_expressions =
    [
        "a - (b - 2)", "a / (b * 2)", "(a + b) * 2", "a * (b / 2)", "a % (b % 2)", "-(a + b)", "-(-a)", "(-a) ^ 2", "@ (a - 7)",
        "(a + b)::numeric / 3", "(a + b)::text || 'x'", "(a << 1) + 1", "t like 'a%'", "(yes or no) is null", "(yes and no) = no",
        "not (yes and no)", "(not yes) = no", "(not yes) is null", "(yes or yes) and no", "(a is null) = no", "(a = 5) = any (array[yes])",
        "(a = any (array[1, 5])) = no", "(a in (5, 6))::int", "not (a in (5, 6))", "t::bpchar", "a::bit(4) & B'0111'",
        "(array[a, b])[2] + 1",
    ];

    [Category("Slow")]
    [Test]
    public async Task A_deparsed_condition_evaluates_like_the_original([Values] bool isPretty)
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync();
        await using ShardForgeConnection connection = await cluster[0].Sql.OpenConnectionAsync();
        await AnswerAsync("create table one as select 5 as a, 3 as b, 'abc'::text as t, true as yes, false as no");

        foreach (string expression in s_expressions)
        {
            string value = await AnswerAsync($"select quote_literal(({expression})::text) from one");
            await AnswerAsync($"alter table one add constraint it check (({expression})::text = {value})");
            string shown = await AnswerAsync($"select pg_get_expr(conbin, conrelid, {isPretty}) from pg_constraint where conname = 'it'");
            await AnswerAsync("alter table one drop constraint it");

            Assert.That(await AnswerAsync($"select ({shown})::text from one"), Is.EqualTo("true"), shown);
        }

        async Task<string> AnswerAsync(string text) => (await SqlAnswers.AnswerAsync(connection, text)).Split('\n')[^1];
    }
}
