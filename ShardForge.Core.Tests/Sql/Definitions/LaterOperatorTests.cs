using ShardForge.Sql;
using ShardForge.Tests.Sql.Concurrency;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.Definitions;

/// <summary>Operators and casts that are created after the definitions which they could take over.</summary>
public sealed class LaterOperatorTests
{
    [TestCase("create view v as select 'x'::used::text")]
    [TestCase("create view v as select a::text from t")]
    [TestCase("create view v as select made()::text")]
    [TestCase("alter table t add check (a::text is not null)")]
    public async Task A_cast_waits_only_for_migrations_that_use_its_type(string migration)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await node.RunAsync(
            "create type used as enum ('x'); create table t (a used); create function made() returns used return 'x'::used");
        await using ShardForgeConnection other = await node.OpenAsync($"begin; {migration}");
        await using ShardForgeConnection session = await node.OpenAsync("begin; create type own as enum ('x')");
        (int holder, int waiter) = (await other.PidAsync(), await session.PidAsync());
        await session.RunAsync("create cast (varchar as own) with inout as implicit; commit");

        Task waiting = session.RunAsync("create cast (used as text) with inout");
        await await Task.WhenAny(waiting, node.UntilBlockedAsync(waiter, holder));
        Assert.That(waiting.IsCompleted, Is.False);
        await other.RunAsync("commit");
        Assert.That(await waiting.StateAsync(), Is.EqualTo("done"));
    }

    [TestCase("a @> '{1}'", "a operator(pg_catalog.@>) '{1}'", false, "done")]
    [TestCase("a @> '{1}' and b is json", "a @> '{1}' and b is json", false, "42804")]
    [TestCase("a @> '{1}' and b is json", "a @> '{1}' and b is json", true, "done")]
    public async Task A_partition_can_repeat_a_check_from_before_intarray(string before, string after, bool isDropped, string expected)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await node.RunAsync($"create table t (a int[], b text, constraint c check ({before})) partition by list (b)");
        await node.RunAsync("create extension intarray" + (isDropped ? "; drop extension intarray" : ""));
        await node.RunAsync($"create table part (a int[], b text, constraint c check ({after}))");
        Assert.That(await node.RunAsync("alter table t attach partition part default").StateAsync(), Is.EqualTo(expected));
    }

    [Test]
    public async Task A_printed_check_keeps_the_built_in_operator_that_an_extension_hides()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await node.RunAsync("create table t (a int[] constraint has_one check (a @> '{1}')); create extension intarray");
        string check = await node.RunAsync("select pg_get_constraintdef(oid) from pg_constraint where conname = 'has_one'");
        await node.RunAsync($"create table restored (a int[] {check})");
        Assert.That(await node.RunAsync("insert into restored values ('{1,null}')").StateAsync(), Is.EqualTo("done"));
    }
}
