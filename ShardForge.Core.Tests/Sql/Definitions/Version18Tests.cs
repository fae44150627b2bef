using ShardForge.Sql;
using ShardForge.Tests.Sql.Monitoring;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.Definitions;

/// <summary>Tests what the golden files cannot about <c>uuidv7</c> and virtual generated columns.</summary>
public sealed class Version18Tests
{
    private const string OwnFunction = "create function uuidv7() returns uuid language sql as 'select md5(''own'')::uuid'";

    [Test]
    public async Task Function_of_the_user_is_still_called()
    {
        await using ShardForgeCluster node = await MonitoringCalls.OpenNodeAsync();
        await node.RunAsync($"create table earlier (id uuid default uuidv7()); {OwnFunction}; create table t (id uuid default uuidv7())");
        await node.RunAsync("alter table earlier add n int; insert into t default values; insert into earlier default values");
        Assert.That(await node.RunAsync("select t.id = md5('own')::uuid, t.id = uuidv7(), t.id = earlier.id from t, earlier"),
            Is.EqualTo("t|t|f"));
    }

    [Test]
    public async Task Virtual_column_is_computed_again_for_a_row_that_changed_during_a_wait()
    {
        await using ShardForgeCluster node = await MonitoringCalls.OpenNodeAsync();
        await node.RunAsync("create table t (id int primary key, n int, m int generated always as (n * 2)); insert into t values (1, 1)");
        await using ShardForgeConnection first = await node.OpenAsync("begin; update t set n = 10");
        Task<string> second = node.RunAsync("update t set n = m where m > 0 returning n, m");
        await node.UntilAnswerAsync("select count(*) from pg_locks where not granted", "1");
        await first.RunAsync("commit");
        Assert.That(await second, Is.EqualTo("20|40"));
    }
}
