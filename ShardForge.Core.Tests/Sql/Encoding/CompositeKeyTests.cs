using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.Encodings;

/// <summary>Keys that have several fields, or a text with bytes that need an escape.</summary>
public sealed class CompositeKeyTests
{
    /// <summary>The values ascend as in PostgreSQL.</summary>
    [TestCase("pair", "(-1,b)|(1,\"\")|(1,a)|(1,ab)|(1,)|(2,a)|(,a)|(,b)|(,)")]
    [TestCase("twice", "(1,1)|(1,2)|(1,)|(2,1)|(,1)|(,)")]
    [TestCase("twice[]", "{\"(1,1)\"}|{\"(1,)\"}|{\"(1,)\",\"(,1)\"}|{\"(,1)\"}|{\"(,)\"}|{\"(,)\",\"(1,1)\"}")]
    [TestCase("text", "a|a\u0001|a\u0001\u0001|a\u0001b|a\u0002|a\u0002\u0001|a\u0003|b\u0001")]
    public async Task A_primary_key_keeps_its_values_apart_and_in_order(string type, string ascending)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 1 });
        string[] values = ascending.Split('|');
        string rows = string.Join(", ", values.Select(static (value, i) => $"(7, '{value}', {i})"));
        await node.RunAsync($"""
            create type pair as (a int, b text); create type twice as (a int, b int);
            create table t (g int, k {type}, n int, primary key (g, k)); insert into t values {rows}
            """);

        Assert.That(await node.RunAsync("select n from t order by g, k"),
            Is.EqualTo(string.Join(' ', Enumerable.Range(0, values.Length))));
        for (int i = 0; i < values.Length; i++)
        {
            Assert.That(await node.RunAsync($"select n from t where g = 7 and k = '{values[i]}'::{type}"), Is.EqualTo($"{i}"));
            Assert.That(await node.RunAsync($"select count(*) from t where g = 7 and k < '{values[i]}'::{type}"), Is.EqualTo($"{i}"));
            Assert.That(await node.RunAsync($"insert into t values (7, '{values[i]}')").StateAsync(), Is.EqualTo("23505"));
        }
    }
}
