using ShardForge.Sql;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.Planning;

/// <summary>For which rows a join calls a function with effects that its conditions name.</summary>
public sealed class ScanCallTests
{
    private const string Schema = """
        create table shops (id int primary key, n int); insert into shops select g, g from generate_series(1, 4) g;
        create table sales (id int primary key, shop int, n int); insert into sales values (1, 1, 11), (2, 1, 12), (3, 2, 13), (4, 9, 14);
        create table nothing (id int);
        create table calls (n int);
        create function seen(n int) returns bool language plpgsql as 'begin insert into calls values (n); return n is distinct from 2; end';
        create function noted(n int) returns int language plpgsql as 'begin insert into calls values (n); return n; end'
        """;

    private const string Calls = "select coalesce(string_agg(coalesce(n, 0)::text, ',' order by n), 'none') from calls";

    [Category("Slow")]
    [TestCase("shops s join sales x on x.shop = s.n where seen(s.n)", "2", "1,2,3,4")]
    [TestCase("shops s join sales x on x.shop = s.n and seen(x.n)", "3", "11,12,13,14")]
    [TestCase("shops s join sales x on x.shop = s.n where seen(s.n) and s.id < 4 and seen(s.n + 20)", "2", "1,2,3,21,23")]
    [TestCase("shops s join sales x on x.shop = s.n where noted(s.n) between 2 and 3", "1", "1,2,3,4")]
    [TestCase("shops s left join sales x on x.shop = s.n where seen(s.n)", "4", "1,2,3,4")]
    [TestCase("shops s, generate_series(1, s.n) where seen(s.n)", "8", "1,2,3,4")]
    [TestCase("shops s where seen(s.n) and exists (select from sales x where x.shop = s.n)", "1", "1,2,3,4")]
    [TestCase("shops s, nothing where seen(s.n)", "0", "1,2,3,4")]
    public Task A_condition_on_one_table_is_checked_once_for_each_of_its_rows(string from, string rows, string calls) =>
        CheckAsync($"select count(*) from {from}", rows, calls);

    [TestCase("shops s left join sales x on x.shop = s.n where seen(x.n)", "5", "11,12,13,0,0")]
    [TestCase("shops s join sales x on x.shop = s.n where seen(s.n + x.n)", "3", "12,13,15")]
    [TestCase("shops s join sales x on x.shop = s.n where noted(s.n) between 2 and x.n", "1", "1,1,2")]
    [TestCase("(select from shops s join sales x on x.shop = s.n where seen(s.n * 0) and seen(x.n * 0) limit 1) one", "1", "0,0")]
    public Task A_condition_waits_for_the_join_if_it_needs_that_or_a_limit_may_spare_calls(string from, string rows, string calls) =>
        CheckAsync($"select count(*) from {from}", rows, calls);

    [Test]
    public Task An_update_checks_a_condition_on_its_target_before_the_join() => CheckAsync(
        "update shops s set n = s.n from sales x where x.shop = s.n and seen(s.n) returning s.id", "1", "1,2,3,4");

    [Test]
    public Task A_lookup_calls_the_function_only_for_the_rows_that_it_finds() => CheckAsync(
        "select count(*) from shops s join stock on stock.id = s.n where seen(stock.id)", "3", "1,2,3,4",
        "create table stock (id int primary key); insert into stock select generate_series(1, 3000); analyze stock; analyze shops");

    [TestCase("shops")]
    [TestCase("odd_shops")]
    public Task The_function_sees_no_row_that_a_policy_or_a_barrier_hides(string relation) => CheckAsync(
        $"select count(*) from {relation} s join sales x on x.shop = s.n where seen(s.n)", "2", "1,3", """
        create view odd_shops with (security_barrier) as select * from shops where n % 2 = 1;
        alter table shops enable row level security; create policy odd on shops using (n % 2 = 1);
        create role clerk; grant all on shops, odd_shops, sales, calls to clerk; set role clerk
        """);

    private static async Task CheckAsync(string statement, string answer, string calls, string more = "")
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await using ShardForgeConnection connection = await node.OpenAsync($"{Schema}; {more}");

        Assert.That(await connection.RunAsync(statement), Is.EqualTo(answer));
        Assert.That(await connection.RunAsync(Calls), Is.EqualTo(calls));
    }
}
