using ShardForge.Sql;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.Concurrency;

/// <summary>A snapshot keeps its rows while several tables and indexes get their storage after it (R44).</summary>
[Parallelizable(ParallelScope.All)]
public sealed class LaterStorageTests
{
    [Test]
    public async Task A_snapshot_reads_no_index_that_was_built_after_it_in_any_of_several_rounds()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        string[] tables = ["t", "u", "v"];
        foreach (string table in tables)
            await node.RunAsync($"create table {table} (id int primary key, a int, b int[]); insert into {table} values (1, 1, '{{1}}')");
        await using ShardForgeConnection reader =
            await node.OpenAsync("begin isolation level repeatable read; set enable_seqscan = off; select 1");
        foreach (string table in tables)
        {
            await node.RunAsync($"update {table} set a = 2, b = '{{2}}'");
            await node.RunAsync($"create index on {table} (a); create index on {table} using gin (b)");
            foreach (string read in tables)
            {
                Assert.That(await reader.RunAsync($"select id from {read} where a = 1; select id from {read} where b @> '{{1}}'; "
                    + $"select -id from {read} where a = 2"), Is.EqualTo("1 1"), $"{read} after {table}");
            }
        }
    }

    [Test]
    public async Task A_snapshot_sees_the_old_rows_of_two_tables_beside_those_that_reuse_their_keys()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await node.RunAsync("create table t (id int primary key, v text); create index on t (v); create table u (like t including all); "
            + "insert into t values (1, 'a'), (2, 'b'); insert into u values (1, 'c')");
        await using ShardForgeConnection reader = await node.OpenAsync("begin isolation level repeatable read; select 1");
        await node.RunAsync("delete from t; delete from u");
        await reader.RunAsync("insert into t values (1, 'x'); insert into u values (1, 'y'); insert into t values (2, 'z')");
        const string All = "select v from t union all select v from u order by 1";
        Assert.That(await reader.RunAsync(All), Is.EqualTo("a b c x y z"));
        await reader.RunAsync("create index on t ((upper(v))); set enable_seqscan = off");
        Assert.That(await reader.RunAsync($"commit; {All}"), Is.EqualTo("x y z"));
        Assert.That(await reader.RunAsync("select v from t where upper(v) in ('A', 'B', 'X', 'Z') order by 1"), Is.EqualTo("x z"));
    }
}
