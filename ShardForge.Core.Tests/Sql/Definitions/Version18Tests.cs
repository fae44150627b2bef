using ShardForge.Sql;
using ShardForge.Tests.Sql.Monitoring;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.Definitions;

/// <summary>Tests what the golden files cannot about <c>uuidv7</c> and virtual generated columns.</summary>
public sealed class Version18Tests
{
    private const string OwnFunction = "create function uuidv7() returns uuid language sql as 'select md5(''own'')::uuid'";

    [Test]
    public async Task Function_of_the_user_is_printed_with_its_schema_if_the_built_in_one_comes_first()
    {
        await using ShardForgeCluster node = await MonitoringCalls.OpenNodeAsync();
        await node.RunAsync($"{OwnFunction}; create table t (a uuid default uuidv7(), b uuid default public.uuidv7())");
        Assert.That(await node.RunAsync("select pg_get_expr(adbin, adrelid) from pg_attrdef order by adnum"),
            Is.EqualTo("uuidv7() public.uuidv7()"));
    }

    [Test]
    public async Task Function_of_the_user_is_called_if_its_schema_comes_first()
    {
        await using ShardForgeCluster node = await MonitoringCalls.OpenNodeAsync();
        await node.RunAsync($"{OwnFunction}; create table earlier (id uuid default uuidv7())");
        await node.RunAsync("set search_path = public, pg_catalog; create table t (id uuid default uuidv7())");
        await node.RunAsync("alter table earlier add n int; insert into t default values; insert into earlier default values");
        Assert.That(await node.RunAsync("select t.id = md5('own')::uuid, t.id = uuidv7(), t.id = earlier.id from t, earlier"),
            Is.EqualTo("t|f|f"));
    }

    [Test]
    public async Task New_expression_is_computed_for_the_row_of_a_writer_that_it_waited_for([Values] bool isLarge)
    {
        await using ShardForgeCluster node = await MonitoringCalls.OpenNodeAsync();
        if (isLarge)
            node.Node.Sql.SchemaChanges.SmallTableRowsMax = 0;
        await node.RunAsync("create table t (n int primary key, m int generated always as (n) stored unique); insert into t values (1)");
        await using ShardForgeConnection writer = await node.OpenAsync("begin; insert into t values (2)");
        Task altering = node.RunAsync("alter table t alter m set expression as (n * 10)");
        await node.UntilAnswerAsync("select count(*) from pg_locks where not granted", "1");
        await writer.RunAsync("commit");
        await altering;
        await writer.RunAsync("insert into t values (3)");
        Assert.That(await node.RunAsync("select m from t where m > 0 order by m"), Is.EqualTo("10 20 30"));
        Assert.That((await node.Admin.CheckAsync()).Problems, Is.Empty);
    }

    // PostgreSQL refuses the first as not supported, and does not check the others.
    [TestCase("create table t (n int, g int generated always as (n) virtual check (g < 2)); insert into t values (1)", "23514")]
    [TestCase("create table t (n int, g int generated always as (n) stored, check (t::text <> '(1,2)')); insert into t values (1)",
        "23514")]
    [TestCase("create table p (n int, g int generated always as (n) stored, unique (n, g)) partition by list (n);"
        + "create table t partition of p default; insert into t values (1);"
        + "create table r (n int, g int, foreign key (n, g) references p (n, g)); insert into r values (1, 1)", "23503")]
    public async Task New_expression_must_keep_the_constraints(string setup, string state)
    {
        await using ShardForgeCluster node = await MonitoringCalls.OpenNodeAsync();
        await node.RunAsync(setup);
        Assert.That(await node.RunAsync("alter table t alter g set expression as (n + 1)").StateAsync(), Is.EqualTo(state));
        Assert.That(await node.RunAsync("alter table t alter g set expression as (2 - n); select g from t"), Is.EqualTo("1"));
    }

    [Test]
    public async Task Routine_that_sets_an_expression_raises_the_feature_level()
    {
        const int Level = ShardForge.Metadata.FeatureLevels.NewerAlterTable;
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false, InitialFeatureLevel = Level - 1 });
        await node.RunAsync("create procedure p() language plpgsql as 'begin alter table t alter g drop expression; end'");
        Assert.That(node.Node.Client.Context.Features.IsAgreed(Level), Is.False);
        await node.RunAsync("create procedure q() language plpgsql as 'begin alter table t alter g set expression as (1); end'");
        Assert.That(node.Node.Client.Context.Features.IsAgreed(Level), Is.True);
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
