using ShardForge.Sql;
using ShardForge.Tests.Sql.Concurrency;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.Definitions;

/// <summary>Operators and casts that are created after the definitions which they could take over.</summary>
public sealed class LaterOperatorTests
{
    [Test]
    public async Task A_cast_waits_only_for_migrations_that_use_its_type()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig());
        await node.RunAsync("create type used as enum ('x')");
        await using ShardForgeConnection other = await node.OpenAsync("begin; create view v as select 'x'::used::text");
        await using ShardForgeConnection session = await node.OpenAsync("begin; create type own as enum ('x')");
        (int holder, int waiter) = (await other.PidAsync(), await session.PidAsync());
        await session.RunAsync("create cast (varchar as own) with inout as implicit; commit");

        Task waiting = session.RunAsync("create cast (used as text) with inout");
        await node.UntilBlockedAsync(waiter, holder);
        await other.RunAsync("commit");
        Assert.That(await waiting.StateAsync(), Is.EqualTo("done"));
    }

    [Test]
    public async Task A_printed_check_keeps_the_built_in_operator_that_an_extension_hides()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig());
        await node.RunAsync("create table t (a int[] constraint has_one check (a @> '{1}')); create extension intarray");
        string check = await node.RunAsync("select pg_get_constraintdef(oid) from pg_constraint where conname = 'has_one'");
        await node.RunAsync($"create table restored (a int[] {check})");
        Assert.That(await node.RunAsync("insert into restored values ('{1,null}')").StateAsync(), Is.EqualTo("done"));
    }
}
