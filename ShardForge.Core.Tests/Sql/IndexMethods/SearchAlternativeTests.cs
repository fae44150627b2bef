using ShardForge.Sql;
using ShardForge.Testing;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.IndexMethods;

/// <summary>One prepared search takes different indexes for rare and for common words.</summary>
[Spread]
public sealed class SearchAlternativeTests
{
    // Two rows of three have the word "often", and one of 1,000 has "seldom". The first hundred also have "early".
    private const string Notes = """
        create table notes (id int primary key, owner int, words tsvector, tags int[]);
        insert into notes select i, i % 100, concat('w', i, case when i % 3 > 0 then ' often' end,
            case when i % 1000 = 7 then ' seldom' end, case when i <= 100 then ' early' end)::tsvector, array[i % 500]
            from generate_series(1, 6000) i;
        create index by_words on notes using gin (words);
        create index by_owner on notes (owner);
        create index by_tags on notes using gin (tags);
        analyze notes
        """;

    [TestCase("select count(*), sum(id) from notes where words @@ $1 and owner = 7", "40|116280", "6|15042", "1|7")]
    [TestCase("select count(*), sum(id) from notes where words @@ $1 and tags @> '{7}'", "8|22056", "6|15042", "1|7")]
    [TestCase("select id from notes where words @@ $1 order by id desc limit 3", "5999 5998 5996", "5007 4007 3007", "100 99 98")]
    [TestCase("select id from notes, to_tsquery('simple', $1::text) q where words @@ q order by id desc limit 2 offset 1",
        "5998 5996", "4007 3007", "99 98")]
    public async Task A_common_word_is_checked_on_the_rows_of_another_index(string search, string often, string seldom, string early)
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(new() { Nodes = 3, ShardCount = 3 });
        await using ShardForgeConnection session = await cluster[0].OpenAsync(Notes);
        await session.RunAsync($"prepare search as {search}");

        Assert.That(await session.RunAsync("execute search ('often')"), Is.EqualTo(often));
        Assert.That(await session.RunAsync("execute search ('seldom')"), Is.EqualTo(seldom));
        Assert.That(await session.RunAsync("execute search ('early')"), Is.EqualTo(early));

        // Only the two rare words are looked up in the index, which has 106 entries for them and 4,000 for the common one.
        const string Usage = "from pg_stat_user_indexes where indexrelname = 'by_words'";
        await SqlCalls.UntilAsync(async () => await session.RunAsync($"select count(*) {Usage} and idx_scan >= 2") == "1", "the counts");
        Assert.That(await session.RunAsync($"select idx_scan {Usage} and idx_tup_read <= 106"), Is.EqualTo("2"));
    }

    [Test]
    public async Task A_search_in_another_database_counts_as_a_use_of_its_index()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await node.RunAsync("create database other");
        await using ShardForgeConnection session = await node.Sql.ForDatabase("other").OpenConnectionAsync();
        await session.RunAsync("create table t (tags int[]); create index on t using gin (tags); select from t where tags @> '{1}'");

        await SqlCalls.UntilAsync(async () => await session.RunAsync("select sum(idx_scan) from pg_stat_user_indexes") == "1", "the count");
    }

    [Category("Slow")]
    [Test]
    public async Task Matches_are_counted_without_reading_their_rows([Values(1, 3)] int nodes)
    {
        await using ShardForgeTestCluster cluster =
            await ShardForgeTestCluster.StartAsync(new() { Nodes = nodes, ShardCount = 3, ReplicationFactor = 1 });
        await using ShardForgeConnection session = await cluster[0].OpenAsync("""
            create table pages (id int primary key, words tsvector, views int, body text);
            insert into pages select i, case when i % 2 = 0 then 'a:1 b:2' else 'b:1 a:2' end::tsvector, nullif(i % 5, 0),
                (select string_agg(md5(i || '.' || j), '') from generate_series(1, 200) j) from generate_series(1, 600) i;
            create index on pages using gin (words);
            delete from pages where id > 500
            """);
        foreach (int node in Enumerable.Range(0, nodes))
            await Task.WhenAll(cluster[node].Node.Replicas.Select(static replica => replica.Engine.FlushAsync().AsTask()));

        long counted = await CountBlocksAsync("select count(*) from pages where words @@ 'a <-> b'", "250");
        long read = await CountBlocksAsync("select count(views) from pages where words @@ 'a <-> b'", "200");
        Assert.That(counted, Is.LessThan(read / 2));

        // The engines also count the blocks of background work, so the smallest count is the query's own.
        async Task<long> CountBlocksAsync(string text, string answer)
        {
            long least = long.MaxValue;
            for (int i = 0; i < 3; i++)
            {
                long before = CountBlocks();
                Assert.That(await session.RunAsync(text), Is.EqualTo(answer));
                least = Math.Min(least, CountBlocks() - before);
            }

            return least;
        }

        long CountBlocks() => Enumerable.Range(0, nodes).SelectMany(node => cluster[node].Node.Replicas)
            .Select(static replica => replica.Engine.GetStatistics()).Sum(static each => each.BlockCacheHits + each.BlockCacheMisses);
    }
}
