using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.Objects;

public sealed class RoutineActivityTests
{
    [Test]
    public async Task An_autocommit_statement_whose_function_runs_DDL_shows_the_start_of_its_transaction()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 1 });
        await node.RunAsync("""
            create function shows_start() returns bool language plpgsql as $$ begin
                create table made ();
                return (select xact_start = now() from pg_stat_activity where pid = pg_backend_pid());
            end $$
            """);

        Assert.That(await node.RunAsync("select shows_start()"), Is.EqualTo("t"));
    }
}
