using System.Data.Common;
using ShardForge.Tests.Sql.Wire;
using static ShardForge.Tests.Sql.Robustness.GeneratedSql;

namespace ShardForge.Tests.Sql.Robustness;

/// <summary>Objects and values that are too wide or too large are rejected before they are stored or allocated.</summary>
public sealed class SizeLimitTests
{
    /// <summary>Each pattern has one item and then the repeated ones. The limits and SQLSTATEs are those of PostgreSQL.</summary>
    [Category("Slow")]
    [TestCase("create table w (c0 int‖, c# int‖)", 1_600, "54011")]
    [TestCase("create table w (‖c# int, ‖check (true)); alter table w add c0 int", 1_600, "54011")]
    [TestCase("create table w as select 0 as c0‖, 0 as c#‖", 1_600, "54011")]
    [TestCase("create view w as select 0 as c0‖, 0 as c#‖", 1_600, "54011")]
    [TestCase("create type w as (c0 int‖, c# int‖)", 1_600, "54011")]
    [TestCase("select from json_to_record('{}') r (c0 int‖, c# int‖)", 1_600, "54011")]
    [TestCase("select 0‖, 0‖", 1_664, "54011")]
    [TestCase("values (0‖, 0‖)", 1_664, "54011")]
    [TestCase("select row(0‖, 0‖) is null", 1_664, "54011")]
    [TestCase("create table w (a int); delete from w returning a‖, a‖", 1_664, "54011")]
    [TestCase("create table w (c0 int‖, c# int‖); create index on w (c0‖, c#‖)", 32, "54011")]
    [TestCase("create table w (c0 int‖, c# int‖); create index on w (c0) include (‖c#, ‖c0)", 31, "54011")]
    [TestCase("create table w (c0 int‖, c# int‖, primary key (c0‖, c#‖))", 32, "54011")]
    [TestCase("select concat(0‖, 0‖)", 100, "54023")]
    [TestCase("select array[‖array[‖1‖]‖]::text", 6, "54000")]
    public async Task One_item_more_than_the_limit_is_refused(string pattern, int limit, string state)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 1 });
        await using DbConnection connection = await node.Sql.OpenConnectionAsync();
        Assert.That(await connection.AskAsync(Expand(pattern, limit)).StateAsync(), Is.EqualTo(state));
        Assert.That(await connection.AskAsync(Expand(pattern, limit - 1)).StateAsync(), Is.Null);
    }

    [TestCase("select repeat('ab', 2000000000)")]
    [TestCase("select format('%2000000000s', 'a')")]
    [TestCase("select array_fill(repeat('x', 1000000), array[1000000])")]
    [TestCase("select array_fill(1, array[2], array[2147483647])")]
    [TestCase("do $$ declare j jsonb := to_jsonb(repeat('x', 1000000)); begin for i in 1..40 loop "
        + "j := jsonb_set(jsonb_set('[0, 0]', '{0}', j), '{1}', j); end loop; end $$")]
    public async Task A_value_that_would_take_gigabytes_is_refused(string statement)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 1 });
        await using DbConnection connection = await node.Sql.OpenConnectionAsync();
        Assert.That(await connection.AskAsync(statement).StateAsync(), Is.EqualTo("54000"));
    }
}
