using ShardForge.Sql;
using ShardForge.Testing;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.Concurrency;

/// <summary>Which rows REFRESH reads, and which rows older snapshots see after it. The expected results are PostgreSQL's.</summary>
[TestFixture(1)]
[TestFixture(3)]
[Spread]
public sealed class RefreshSnapshotTests(int nodes)
{
    private const string Add = "insert into t values (2);", Refresh = "refresh materialized view";

    private ShardForgeTestCluster _cluster = null!;

    [OneTimeSetUp]
    public async Task StartAsync() => _cluster = await ShardForgeTestCluster.StartAsync(new() { Nodes = nodes, ShardCount = 2 });

    [OneTimeTearDown]
    public async Task StopAsync() => await _cluster.DisposeAsync();

    [SetUp]
    public Task CreateAsync() => _cluster[0].RunAsync("""
        drop table if exists t, other cascade; create table t (id int); insert into t values (1); create table other (id int);
        create materialized view m as select * from t where id between 1 and 9; create unique index on m (id);
        create materialized view top as select * from m
        """);

    [TestCase($"{Add} {Refresh} m", "m", "1")]
    [TestCase($"{Add} {Refresh} concurrently m", "concurrently m", "1")]
    [TestCase($"{Add} lock t", "m", "1")]
    [TestCase($"{Add} create index on t (id); lock t", "concurrently m", "1")]
    [TestCase($"truncate t; {Add}", "m", "")]
    [TestCase($"{Add} {Refresh} m", "top", "1 2")]
    [TestCase($"{Add} {Refresh} top; {Refresh} concurrently m", "top", "1")]
    public async Task A_refresh_that_has_waited_reads_the_snapshot_of_its_start(string first, string view, string rows)
    {
        await using ShardForgeConnection holder = await _cluster[0].OpenAsync($"begin; {first}");
        await _cluster[nodes - 1].RunAfterCommitOfAsync(holder, $"{Refresh} {view}");

        Assert.That(await _cluster[0].RunAsync($"select id from {view.Split(' ')[^1]} order by id"), Is.EqualTo(rows));
    }

    [TestCase("m", "1 2")]
    [TestCase("concurrently m", "1")]
    public async Task An_older_snapshot_sees_the_new_rows_only_of_a_plain_refresh(string view, string rows)
    {
        await using ShardForgeConnection reader = await _cluster[nodes - 1].OpenAsync("begin isolation level repeatable read; table t");
        await _cluster[0].RunAsync($"{Add} {Refresh} {view}");

        Assert.That(await reader.RunAsync("select id from m order by id"), Is.EqualTo(rows));
        Assert.That(await reader.RunAsync("select m.id from generate_series(1, 3) g join m on m.id = g order by 1"), Is.EqualTo(rows));
        Assert.That(await reader.RunAsync("insert into other table m; commit; select id from other order by id"), Is.EqualTo(rows));
    }
}
