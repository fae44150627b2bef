using ShardForge.Sql;
using static ShardForge.Tests.Sql.Execution.SqlAnswers;

namespace ShardForge.Tests.Sql.Execution;

/// <summary>A serializable commit validates exactly what the transaction has read, whether by pushdown or by a local scan.</summary>
[Spread]
public sealed class SerializableScanTests
{
    [Category("Slow")]
    [TestCase("select sum(n) from t", "update t set n = 0 where id = 2900", true)]
    [TestCase("select sum(n) from t", "delete from t where id = 3", true)]
    [TestCase("select count(*) from t where n % 2 = 7", "insert into t values (9000, 1)", true)]
    [TestCase("select id from t order by -n limit 1", "insert into t values (9000, 9000)", true)]
    [TestCase("select sum(n) from t where id < 2000", "update t set n = 0 where id = 1999", true)]
    [TestCase("select sum(n) from t where id < 2000", "update t set n = 0 where id = 2000", false)]
    [TestCase("select id from t where n = 5000", "insert into t values (9000, 5000)", true)]
    [TestCase("select id from t where n = 5000", "insert into t values (9000, 5001)", false)]
    [TestCase("select id from t order by id limit 3", "delete from t where id = 3", true)]
    [TestCase("select id from t order by id limit 3", "delete from t where id = 30", false)]
    public async Task A_concurrent_change_of_scanned_rows_is_invisible_and_fails_the_commit(string query, string change, bool conflicts)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 2 });
        await using ShardForgeConnection own = await FillAsync(node), other = await node.Sql.OpenConnectionAsync();
        string before = await AnswerAsync(own, query);
        await AnswerAsync(own, "begin isolation level serializable; insert into notes values (1)");
        Assert.That(await AnswerAsync(other, change), Does.Not.Contain("ERROR"));

        Assert.That(await AnswerAsync(own, query), Is.EqualTo(before));
        Assert.That(await AnswerAsync(own, "commit"), conflicts ? Does.Contain("40001") : Does.Not.Contain("ERROR"));
    }

    [Test]
    public async Task A_serializable_scan_sees_the_writes_of_its_own_transaction()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 2 });
        await using ShardForgeConnection own = await FillAsync(node);
        await AnswerAsync(own, "begin isolation level serializable; delete from t where id > 2990; update t set n = 7 where id = 2000");

        Assert.That(await AnswerAsync(own, "select count(*) from t"), Does.EndWith("\n2990"));
        Assert.That(await AnswerAsync(own, "select id from t where n = 7 order by id"), Does.EndWith("\n7\n2000"));
    }

    private static async Task<ShardForgeConnection> FillAsync(ShardForgeCluster node)
    {
        ShardForgeConnection connection = await node.Sql.OpenConnectionAsync();
        await AnswerAsync(connection, """
            create table notes (id int primary key);
            create table t (id int primary key, n int);
            insert into t select i, i from generate_series(1, 3000) i;
            create index on t (n)
            """);
        return connection;
    }
}
