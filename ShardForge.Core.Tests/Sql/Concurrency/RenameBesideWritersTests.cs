using ShardForge.Sql;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.Concurrency;

/// <summary>A rename or an overload prints the definitions that depend on it again. That keeps out their DDL, but no writer.</summary>
public sealed class RenameBesideWritersTests() : SchemaPerTestFixture("""
    drop schema if exists away cascade; create schema away;
    create function f(bigint) returns int immutable return $1 % 10; create type mood as enum ('sad');
    create table t (a int check (f(a) < 5), m text default 'sad'::mood); create unique index on t (f(a));
    create view v as table t;
    create table u (a int); create policy p on u using (a in (select f(a) from t))
    """)
{
    [TestCase("alter table t rename to renamed")]
    [TestCase("alter table t set schema away")]
    public async Task An_insert_into_a_view_waits_for_the_rename_of_its_table(string rename)
    {
        await using ShardForgeConnection holder = await OpenAsync(0, "begin; insert into t (a) values (1)");
        await using ShardForgeConnection migration = await OpenAsync(1), writer = await OpenAsync(2);
        (int holding, int migrating, int writing) = (await holder.PidAsync(), await migration.PidAsync(), await writer.PidAsync());
        Task<string> renamed = migration.RunAsync(rename).StateAsync();
        await Cluster[0].UntilBlockedAsync(migrating, holding);
        Task<string> inserted = writer.RunAsync("insert into v (a) values (2)").StateAsync();
        await Cluster[0].UntilBlockedAsync(writing, migrating);
        await holder.RunAsync("commit");

        Assert.That((await renamed, await inserted), Is.EqualTo(("done", "done")));
        Assert.That(await holder.RunAsync("select a from v order by a"), Is.EqualTo("1 2"));
    }

    [Test]
    public async Task An_open_writer_goes_on_and_keeps_the_definitions(
        [Values("alter function f rename to g", "create function f(int) returns int immutable return 0",
            "alter type mood rename to feeling")] string change,
        [Values("read committed", "repeatable read")] string level)
    {
        await using ShardForgeConnection writer =
            await OpenAsync(1, $"begin isolation level {level}; insert into u values (1); insert into v (a) values (1)");
        await using ShardForgeConnection migration = await OpenAsync(2, $"set lock_timeout = '20s'; begin; {change}");
        await writer.RunAsync("insert into t (a) values (2)");
        await migration.RunAsync("commit");
        await writer.RunAsync("insert into v (a) values (3); insert into u values (3); commit");

        Assert.That(await writer.RunAsync("select a from t order by a"), Is.EqualTo("1 2 3"));
        Assert.That(await writer.RunAsync("insert into t (a) values (12)").StateAsync(), Is.EqualTo("23505"));
        Assert.That(await writer.RunAsync("insert into t (a) values (7)").StateAsync(), Is.EqualTo("23514"));
        await Cluster[0].AssertIndexesAgreeAsync();
    }

    [Test]
    public async Task A_rename_and_other_DDL_on_a_dependent_both_take_effect(
        [Values("alter function f rename to g", "alter type mood rename to feeling")] string rename,
        [Values("alter table t add b int", "create index on t (a)", "create table copied (like t including all)")] string other,
        [Values] bool renamesFirst)
    {
        await using ShardForgeConnection first = await OpenAsync(1, $"begin; {(renamesFirst ? rename : other)}");
        await using ShardForgeConnection second = await OpenAsync(2);
        (int holding, int waiting) = (await first.PidAsync(), await second.PidAsync());
        Task<string> outcome = second.RunAsync(renamesFirst ? other : rename).StateAsync();
        await Cluster[0].UntilBlockedAsync(waiting, holding);
        await first.RunAsync("commit");

        Assert.That(await outcome, Is.EqualTo("done"));
        await first.RunAsync("create table if not exists copied (like t including all)");
        foreach (string table in (string[])["t", "copied"])
        {
            await first.RunAsync($"insert into {table} (a) values (1)");
            Assert.That(await first.RunAsync($"insert into {table} (a) values (11)").StateAsync(), Is.EqualTo("23505"));
            Assert.That(await first.RunAsync($"insert into {table} (a) values (7)").StateAsync(), Is.EqualTo("23514"));
        }
    }
}
