using System.Globalization;
using ShardForge.Admin;
using ShardForge.Sql;
using ShardForge.Sql.Ddl.SchemaChanges;
using ShardForge.Testing;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.Vectors;

/// <summary>The searches that libraries send read few rows, and find what an exact search finds.</summary>
[Category("Slow")]
[Parallelizable(ParallelScope.All)]
public sealed class LibrarySearchTests
{
    private const string Target = "(select v from t where id = 7)";

    private const string Setup = """
        create extension vector; select setseed(0.5);
        create table kinds (id int primary key, name text); insert into kinds values (0, 'a'), (1, 'b');
        create table t (id int primary key, kind int, title text, tags text[], meta jsonb, v vector(16));
        insert into t select i, i % 2, 'news ' || i, array['k' || i % 2, 'u' || i % 20, 'f' || i / 4], jsonb_build_object('lang', i % 3),
            array(select random() - 0.5 from generate_series(1, 16) where i > 0) from generate_series(1, 8000) i;
        create index nearest on t using hnsw (v vector_cosine_ops); create index on t using gin (tags); create index on t using gin (meta);
        analyze
        """;

    [Test]
    public async Task Thresholds_tags_joins_subqueries_and_policies_read_few_rows()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await using ShardForgeConnection session = await node.OpenAsync(Setup);
        string vector = $"'{await session.RunAsync($"select {Target}")}'::vector", distance = $"(v <=> {vector})";
        string[] conditions =
        [
            $"{distance} < 0.25", $"0.25 >= cosine_distance(v, {vector})", $"1 - {distance} > 0.75", $"-{distance} * 2 + 1 > 0.5",
            $"{distance} < 0", $"{distance} between 0.1 and 0.3", $"{distance} > 0.3", $"1 - {distance} < 0.7", $"{distance} < 2",
            $"(1 is null or {distance} < 0.25)", $"(now() is not null or {distance} < 0.1)", $"v <=> {Target} < 0.25",
            "v <=> (select v from t where id = 8) < 1", "tags @> '{k1}'", "tags @> '{u3}'", "tags @> '{f9}'",
            $"(tags @> '{{k1}}' or tags @> '{{u2}}') and {distance} < 0.3", "kind in (select id from kinds where name = 'b')",
        ];
        foreach (string condition in conditions)
            await AssertFewRowsAsync(session, $"select id from t where {condition} order by {distance} limit 10");
        await AssertFewRowsAsync(session, $"select id from t where {distance} < 0.25 order by {distance} limit 1000");
        await AssertFewRowsAsync(session, $"select id from t where id <> 7 order by v <=> {Target} limit 5");
        await AssertFewRowsAsync(session,
            $"select t.id from t join kinds k on k.id = kind where kind = 1 and meta @> '{{\"lang\": 1}}' order by {distance} limit 10");
        await session.RunAsync("""
            create role reader; grant select on t to reader; alter table t enable row level security;
            create policy own on t using (kind = 1); set role reader
            """);
        await AssertFewRowsAsync(session, $"select id from t where title like 'news%' and {distance} < 0.3 order by {distance} limit 10");
    }

    [Test]
    public async Task A_rebuilt_index_serves_searches_at_once_and_has_the_writes_that_came_meanwhile()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await using ShardForgeConnection session = await node.OpenAsync(Setup), writer = await node.Sql.OpenConnectionAsync();
        string search = $"select id from t order by v <=> {Target} limit 10";
        foreach (string rebuild in (string[])["reindex index nearest", "alter table t alter kind type numeric"])
        {
            await session.RunAsync($"begin; delete from t where id = 9; {rebuild}");
            await AssertFewRowsAsync(session, search, isInTransaction: true);
            await session.RunAsync("rollback");
        }

        node.Changes().OnPhase = phase => phase is not (RebuildPhase.Loading or RebuildPhase.CatchingUp) ? Task.CompletedTask
            : writer.RunAsync($"""
                delete from t where id % 100 = {10 + (int)phase}; update t set v = null where id % 100 = {30 + (int)phase};
                update t set v = v + {Target} where id % 100 = {50 + (int)phase}
                """);
        await session.RunAsync("reindex index concurrently nearest");
        await AssertFewRowsAsync(session, search);
        Assert.That((await node.Admin.CheckAsync()).Problems, Is.Empty);
    }

    [TestCase("ip", "<#>", 24, "case when i % 200 = 0 then 3 else 1 end")]
    [TestCase("ip", "<#>", 24, "exp(2 * random())")]
    [TestCase("l2", "<->", 64, "case when i % 200 = 0 then 0.2 else 1 end")]
    public async Task Recall_holds_whatever_the_lengths(string metric, string symbol, int dimensions, string length)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await using ShardForgeConnection session = await node.OpenAsync($"""
            create extension vector; select setseed(0.5); create table t (id int primary key, v vector({dimensions}));
            create table topics as
                select i as id, array(select random() - 0.5 from generate_series(1, {dimensions}) where i >= 0)::vector as v
                from generate_series(0, 149) i;
            create table points as select i, l2_normalize(
                v + array(select 0.8 * (random() - 0.5) from generate_series(1, {dimensions}) where i > 0)::vector) as v, {length} as length
                from generate_series(1, 15040) i join topics on id = i / 3 % 150;
            insert into t select i, v * array_fill(length::real, array[{dimensions}])::vector from points where i > 40;
            create index on t using hnsw (v vector_{metric}_ops); analyze
            """);
        string query = $"select i, id from points p, lateral (select id from t order by t.v {symbol} p.v limit 10) n where i <= 40";
        foreach (string change in (string[])["select", "delete from t where id % 7 > 0 and id % 200 > 0"])
        {
            await session.RunAsync(change);
            Assert.That(await session.RunAsync($"explain {query}"), Does.Contain("Vector Index Scan"));
            string[] found = (await session.RunAsync(query)).Split(' ');
            Assert.That(found.Intersect((await ExactlyAsync(session, query)).Split(' ')).Count(), Is.AtLeast(380));
            Assert.That((await node.Admin.CheckAsync()).Problems, Is.Empty);
        }
    }

    [TestCase(1)]
    [TestCase(3)]
    public async Task A_long_vector_is_stored_apart_from_its_row_and_stays_there_through_updates(int nodes)
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(new() { Nodes = nodes, ReplicationFactor = 1 });
        await using ShardForgeConnection session = await cluster[nodes - 1].OpenAsync("""
            create extension vector; create table t (id int primary key, hits int, v vector(1536));
            insert into t select i, 0, array_fill(1, array[1535]) || i from generate_series(1, 300) i; insert into t values (0, 0, null);
            create index on t using hnsw (v vector_l2_ops) where hits < 100
            """);
        await session.RunAsync("begin; update t set hits = hits + 1; update t set v = v");
        Assert.That(session.Session.Transaction.Store!.Transaction.Writes.Bytes, Is.LessThan(300 * 500));
        await session.RunAsync("commit; update t set id = -id where id < 5; update t set hits = 100 where id = 9");
        await session.RunAsync("delete from t where id = 8");

        string search = $"select id from t where hits < 100 and id <> 6 order by v <-> {Target} limit 3";
        Assert.That(await session.RunAsync(search), Is.EqualTo("7 5 10").Or.EqualTo("7 5 -4"));
        Assert.That(await ExactlyAsync(session, search), Does.StartWith("7 5 "));
        Assert.That(await session.RunAsync("select count(*), sum((v::real[])[1536]) from t where v is not null and id % 2 = 0"),
            Is.EqualTo("149|22642"));
        ConsistencyReport report = await cluster[0].Admin.CheckAsync();
        Assert.That(report.Problems, Is.Empty);
    }

    private static Task<string> ExactlyAsync(ShardForgeConnection session, string query) =>
        session.RunAsync($"set enable_indexscan = off; {query}; reset enable_indexscan");

    private static async Task AssertFewRowsAsync(ShardForgeConnection session, string query, bool isInTransaction = false)
    {
        const string RowsRead = "select seq_tup_read + idx_tup_fetch from pg_stat_user_tables where relname = 't'";
        await session.RunAsync(isInTransaction ? "select" : "begin");
        long before = long.Parse(await session.RunAsync(RowsRead), CultureInfo.InvariantCulture);
        string found = await session.RunAsync(query);
        Assert.That(long.Parse(await session.RunAsync(RowsRead), CultureInfo.InvariantCulture) - before, Is.AtMost(400), query);
        Assert.That(found, Is.EqualTo(await ExactlyAsync(session, query)), query);
        await session.RunAsync(isInTransaction ? "select" : "commit");
    }
}
