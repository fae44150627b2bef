using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.Objects;

/// <summary>How often a window calls an aggregate's transition function that uses tables. The answers are PostgreSQL's.</summary>
public sealed class WindowAggregateCallTests
{
    [TestCase("", "10,10,10,10", "4")]
    [TestCase("order by g", "1,3,6,10", "4")]
    [TestCase("order by g / 2", "1,6,6,10", "4")]
    [TestCase("partition by g % 2 order by g", "1,2,4,6", "4")]
    [TestCase("order by g rows 1 preceding", "1,3,5,7", "6")]
    public async Task A_frame_with_the_same_start_continues_from_the_last_state(string window, string totals, string calls)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await node.RunAsync("""
            create table calls (n int);
            create function add(total int, n int) returns int language sql as 'insert into calls values (n) returning total + $2';
            create aggregate total(int) (sfunc = add, stype = int, initcond = 0)
            """);

        Assert.That(await node.RunAsync($"""
            select string_agg(t::text, ',' order by g) from (select g, total(g) over ({window}) t from generate_series(1, 4) g) s
            """), Is.EqualTo(totals));
        Assert.That(await node.RunAsync("select count(*) from calls"), Is.EqualTo(calls));
    }
}
