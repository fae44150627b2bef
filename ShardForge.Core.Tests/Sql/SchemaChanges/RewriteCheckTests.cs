using ShardForge.Sql;

namespace ShardForge.Tests.Sql.SchemaChanges;

/// <summary>Tests which checks a table rewrite runs again. The answers are PostgreSQL's.</summary>
public sealed class RewriteCheckTests
{
    [TestCase("add primary key (id)", "done")]
    [TestCase("add token float default random()", "done")]
    [TestCase("alter id type text", "done")]
    [TestCase("alter due type numeric", "23514")]
    [TestCase("alter n type int using -n", "23514")]
    [TestCase("add token float default random() check (token < 0)", "23514")]
    public async Task An_old_row_has_to_pass_only_new_checks_and_those_of_converted_columns(string action, string state)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await using ShardForgeConnection session = await node.OpenAsync("""
            create table offers (id int, n int check (n > 0), due int check (due > current_setting('app.today')::int));
            set app.today = 1; insert into offers values (1, 1, 2); set app.today = 5
            """);

        Assert.That(await session.RunAsync($"alter table offers {action}").StateAsync(), Is.EqualTo(state));
    }
}
