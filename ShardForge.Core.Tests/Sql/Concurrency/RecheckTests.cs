using ShardForge.Sql;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.Concurrency;

/// <summary>Tests which calls a statement repeats for a row that has changed while it waited.</summary>
public sealed class RecheckTests() : SchemaPerTestFixture("""
    create table jobs (id int primary key, n int); insert into jobs values (1, 1); create table charges (n int);
    create function charge(n int) returns boolean language sql as 'insert into charges values (n) returning true';
    create function is_open(n int) returns boolean language plpgsql as 'begin perform from charges; return n > 0; end'
    """)
{
    [TestCase("update jobs set n = 5 where n > 0 and charge(n)", 0, "1")]
    [TestCase("update jobs set n = 5 where charge(n) and n > 0", 0, "1")]
    [TestCase("delete from jobs where is_open(n) and charge(n)", 0, "1")]
    [TestCase("select from jobs where n > 0 and charge(n) for update", 0, "1")]
    [TestCase("update jobs set n = 5 where n > 0 and (select 1 / n) = 1 and charge(n)", 0, "1")]
    [TestCase("select from jobs j left join (values (1)) v (id) on v.id = j.id and n > 0 and charge(n) for update of j", 0, "1")]
    [TestCase("update jobs set n = 5 where n > 0 and is_open(n) and charge(n)", 2, "1 2")]
    public async Task A_row_that_fails_a_condition_reaches_no_later_call(string statement, int changed, string charged)
    {
        await using ShardForgeConnection holder = await OpenAsync(1, $"begin; update jobs set n = {changed}");
        await Cluster[2].RunAfterCommitOfAsync(holder, $"set search_path = {Schema}; {statement}");

        Assert.That(await holder.RunAsync("select string_agg(n::text, ' ' order by n) from charges"), Is.EqualTo(charged));
    }
}
