using ShardForge.Sql;
using ShardForge.Sql.Types.Collating;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.Text;

public sealed class CollationTests
{
    [SetUp]
    public void RequireIcu() => Assume.That(Icu.Instance, Is.Not.Null, "The host has no ICU (Debian: the package libicu72).");

    [Test]
    public async Task An_index_serves_only_its_own_collation_also_when_sorts_and_joins_spill()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await using ShardForgeConnection connection = await node.OpenAsync("""
            create collation ci (provider = icu, locale = 'und-u-ks-level2', deterministic = false);
            create table t (id int primary key, a text collate ci, b text);
            insert into t select i, w, w from generate_series(1, 3000) i, concat(chr(65 + i % 2 * 32), 'é', i / 2) w;
            create index own on t (a); create index other on t (b collate ci); analyze t; set work_mem = '64kB'
            """);

        Assert.That(await connection.RunAsync("explain select id from t where a = 'AÉ7'"), Does.Contain("own"));
        Assert.That(await connection.RunAsync("explain select id from t order by b collate ci limit 1"), Does.Contain("other"));
        Assert.That(await connection.RunAsync("explain select id from t where b = 'Aé7'"), Does.Not.Contain("other"));
        Assert.That(await connection.RunAsync("select id from t where a = 'AÉ7' order by id"), Is.EqualTo("14 15"));
        Assert.That(await connection.RunAsync("select count(*) from (select from t group by a || '') s"), Is.EqualTo("1501"));
        Assert.That(await connection.RunAsync("select count(*) from t x join t y on x.a || '' = y.b || ''"), Is.EqualTo("5998"));
        Assert.That(await connection.RunAsync("select id from t order by a || '', id"),
            Is.EqualTo(await connection.RunAsync("select id from t order by lower(b), id")));
        await node.AssertIndexesAgreeAsync();
    }

    [TestCase("select 'a' collate \"en_US.utf8\"")]
    [TestCase("create collation c (locale = 'de_DE')")]
    [TestCase("create collation c (provider = icu, locale = 'und', rules = '&a < g')")]
    public async Task A_collation_whose_order_cannot_be_given_is_refused(string statement)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        Assert.That(await node.RunAsync(statement).StateAsync(), Is.EqualTo("0A000"));
    }

    [TestCase("select a < 'b' from t")]
    [TestCase("select length(a) from t order by a")]
    [TestCase("select count(*) from (select from t group by a) s")]
    public async Task A_text_that_is_too_long_for_ICU_is_refused(string statement)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 1 });
        await using ShardForgeConnection connection = await node.OpenAsync("""
            create collation ci (provider = icu, locale = 'und-u-ks-level2', deterministic = false);
            create view t as select repeat('a', 4194304 + i) collate ci as a from generate_series(1, 2) i
            """);

        Assert.That(await connection.RunAsync(statement).StateAsync(), Is.EqualTo("54000"));
    }
}
