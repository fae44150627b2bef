using ShardForge.Sql;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.Security;

public sealed class StatisticsVisibilityTests
{
    [Test]
    public async Task Statistics_do_not_show_values_that_row_level_security_hides()
    {
        const string Query = "select count(*) from pg_stats where tablename = 't' and attname = 'secret'";
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 1 });
        await using ShardForgeConnection connection = await node.OpenAsync("""
            create role reader; create table t (secret text); insert into t values ('a'), ('a'); analyze t;
            grant select on t to reader; set role reader
            """);
        Assert.That(await connection.RunAsync(Query), Is.EqualTo("1"));

        await connection.RunAsync("reset role; alter table t enable row level security; set role reader");

        Assert.That(await connection.RunAsync(Query), Is.EqualTo("0"));
    }
}
