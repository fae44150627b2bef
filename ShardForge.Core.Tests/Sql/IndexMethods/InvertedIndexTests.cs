using ShardForge.Admin;
using ShardForge.Sql;
using ShardForge.Storage;
using ShardForge.Testing;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.IndexMethods;

[Spread]
public sealed class InvertedIndexTests
{
    private const string Posts = """
        create extension pg_trgm; create table posts (id int primary key, tags int[], title text, views int);
        insert into posts select i, array[i % 100, 100 + i % 7], 'post ' || left(md5(i::text), 6), 0 from generate_series(1, 2000) i;
        create index by_tags on posts using gin (tags)
        """;

    private const string PostsWithTrigrams = Posts + "; create index by_title on posts using gin (title gin_trgm_ops)";

    [Test]
    [Category("Slow")]
    public async Task A_prefix_search_finds_each_row_once_in_a_result_of_several_blocks()
    {
        const string Search = "select count(*), sum(id) from d where v @@ 'ab:*'";
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 1 });
        await node.RunAsync("""
            create table d (id int primary key, v tsvector);
            insert into d select g, case when g % 10 = 0 then 'x' else 'ab' || g % 3 || ' abc' || g % 2 end::tsvector
                from generate_series(1, 80000) g;
            create index on d using gin (v)
            """);

        Assert.That(await node.RunAsync($"explain {Search}"), Does.Contain("d_v_idx"));
        Assert.That(await node.RunAsync(Search), Is.EqualTo("72000|2880000000"));
        Assert.That(await node.RunAsync($"begin isolation level serializable; insert into d values (0, 'ab1'); {Search}"),
            Is.EqualTo("72001|2880000000"));
    }

    [Test]
    public async Task A_prefix_search_reads_its_entries_once_for_a_result_of_many_pages()
    {
        const int Rows = 400;
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 1 });
        await using ShardForgeConnection session = await node.OpenAsync($"""
            create table d (id int primary key, v tsvector, body text);
            insert into d select g, (select string_agg('ab' || md5(g || '.' || i), ' ') from generate_series(1, 20) i)::tsvector,
                repeat('x', 40000) from generate_series(1, {Rows}) g;
            create index on d using gin (v)
            """);
        IStorageEngine engine = node.Node.Replicas.Single().Engine;
        await engine.FlushAsync();

        long once = await CountBlocksAsync("select count(id) from d where v @@ 'ab:*'", $"{Rows}");
        long paged = await CountBlocksAsync("select id from d where v @@ 'ab:*'", string.Join(' ', Enumerable.Range(1, Rows)));
        Assert.That(paged, Is.LessThan(2 * once));

        // The engine also counts the blocks of background work, so the smallest count is the query's own.
        async Task<long> CountBlocksAsync(string text, string answer)
        {
            Assert.That(await session.RunAsync($"explain {text}"), Does.Contain("d_v_idx"));
            long least = long.MaxValue;
            for (int i = 0; i < 3; i++)
            {
                StorageStatistics before = engine.GetStatistics();
                Assert.That(await session.RunAsync(text), Is.EqualTo(answer));
                StorageStatistics after = engine.GetStatistics();
                least = Math.Min(least, after.BlockCacheHits + after.BlockCacheMisses - before.BlockCacheHits - before.BlockCacheMisses);
            }

            return least;
        }
    }

    [Test]
    public async Task The_planner_uses_the_index_with_parameters_in_joins_and_in_changes()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 2 });
        await using ShardForgeConnection connection = await node.OpenAsync(PostsWithTrigrams);
        await connection.RunAsync("prepare p (text) as select count(*) from posts where title ilike '%' || $1 || '%'");

        foreach (string statement in (string[])
        [
            "execute p ('C4CA4')", "select * from posts where tags @> '{5}' order by id limit 3",
            "select * from generate_series(1, 3) g join posts on tags @> array[g]",
            "select (select count(*) from posts where tags && array[g]) from generate_series(1, 3) g",
            "update posts set views = 1 where title like '%c4ca%'", "select * from posts where tags @> '{5}' or title % 'post c4ca'",
        ])
        {
            Assert.That(await connection.RunAsync($"explain {statement}"), Does.Contain("Inverted Index Scan").And.Not.Contain("Seq"));
        }

        Assert.That(await connection.RunAsync("execute p ('C4CA4'); execute p ('')"), Is.EqualTo("1 2000"));
        Assert.That(await connection.RunAsync("explain select * from posts where title like '%a%'"), Does.Contain("Seq Scan"));
    }

    [Test]
    public async Task Each_shard_fetches_only_the_rows_that_can_be_among_the_best_ranked([Values(1, 3)] int nodes)
    {
        await using ShardForgeTestCluster cluster =
            await ShardForgeTestCluster.StartAsync(new() { Nodes = nodes, ShardCount = 3, ReplicationFactor = 1 });
        await using ShardForgeConnection connection = await cluster[0].OpenAsync("""
            create table pages (id int primary key, body text);
            insert into pages select i, repeat('cats and ', 1 + i % 7) || repeat('cat ', 9 * (i / 2999)) from generate_series(1, 3000) i;
            create index by_words on pages using gin (to_tsvector('english', body))
            """);

        foreach (string search in (string[])
        [
            "select id, ts_rank(to_tsvector('english', body), to_tsquery('cat')) as rank from pages "
                + "where to_tsvector('english', body) @@ to_tsquery('cat') order by rank desc limit 2",
            "select id from pages, websearch_to_tsquery('english', 'cats -dogs') q where to_tsvector('english', body) @@ q "
                + "order by ts_rank_cd(to_tsvector('english', body), q) desc limit 2",
        ])
        {
            Assert.That(await connection.RunAsync($"select id from ({search}) s order by id"), Is.EqualTo("2999 3000"));
        }

        const string Usage = "from pg_stat_user_indexes where indexrelname = 'by_words'";
        await SqlCalls.UntilAsync(async () => await connection.RunAsync($"select idx_scan {Usage}") == "2", "the statistics");
        Assert.That(await connection.RunAsync($"select count(*) {Usage} and idx_tup_read between 4 and 200"), Is.EqualTo("1"));
    }

    [Test]
    public async Task An_update_writes_only_the_entries_that_change()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 2 });
        await using ShardForgeConnection connection = await node.OpenAsync(PostsWithTrigrams);

        Assert.That(await CountWritesAsync("views = 1, title = upper(title), tags = array[tags[2], tags[1]]"), Is.EqualTo(1));
        Assert.That(await CountWritesAsync("tags[1] = 77"), Is.EqualTo(3));

        async Task<long> CountWritesAsync(string assignments)
        {
            await connection.RunAsync($"begin; update posts set {assignments} where id = 1");
            long count = connection.Session.Transaction.Store!.Transaction.Writes.Count;
            await connection.RunAsync("commit");
            return count;
        }
    }

    [TestCase("insert into posts values (0, '{5, 105}', '', 0)", "40001")]
    [TestCase("update posts set tags = '{5, 105}' where id = 1999", "40001")]
    [TestCase("delete from posts where id = 5", "40001")]
    [TestCase("update posts set tags = '{6, 106}' where id = 1999", "done")]
    public async Task A_serializable_commit_fails_only_if_the_search_would_find_other_rows(string change, string outcome)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 2 });
        await node.RunAsync(Posts);
        await using ShardForgeConnection searcher = await node.OpenAsync("""
            begin isolation level serializable; select count(*) from posts where tags @> '{5, 105}'; update posts set views = 1 where id = 1
            """);

        await node.RunAsync(change);

        Assert.That(await searcher.RunAsync("commit").StateAsync(), Is.EqualTo(outcome));
    }

    [Test]
    public async Task A_transaction_finds_its_rows_in_an_index_that_it_has_created_and_after_a_savepoint()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 2 });
        await using ShardForgeConnection connection = await node.OpenAsync(Posts);
        const string Count = "select count(*) from posts where tags @> '{5}'";

        Assert.That(await connection.RunAsync($"""
            begin; drop index by_tags; create index by_tags on posts using gin (tags); {Count};
            savepoint s; delete from posts where id < 1000; {Count}; rollback to s; {Count};
            truncate posts; insert into posts select i, array[i % 10] from generate_series(1, 5000) i; {Count}; commit; {Count}
            """), Is.EqualTo("20 10 20 500 500"));
        Assert.That((await node.Admin.CheckAsync()).Problems, Is.Empty);
    }

    [Test]
    [Category("Slow")]
    public async Task Searches_see_all_or_none_of_a_transaction_whose_entries_are_staged()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 2 });
        await node.RunAsync(PostsWithTrigrams);
        const string Count = "select count(*) from posts where title like '%staged%' and tags @> '{3}'";
        await using ShardForgeConnection writer = await node.OpenAsync(
            "begin; insert into posts select i, array[i % 10], 'staged ' || md5(i::text) from generate_series(5001, 8000) i");
        Assert.That(writer.Session.Transaction.Store!.Transaction.Writes.Staged, Is.Not.Null);

        Assert.That((await writer.RunAsync(Count), await node.RunAsync(Count)), Is.EqualTo(("300", "0")));
        Task committing = writer.RunAsync("commit");
        while (!committing.IsCompleted)
            Assert.That(await node.RunAsync(Count), Is.AnyOf("0", "300"));
        await committing;
        Assert.That(await node.RunAsync(Count), Is.EqualTo("300"));
    }

    [Test]
    public async Task The_consistency_check_finds_a_missing_and_a_stray_entry()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 2 });
        await using ShardForgeConnection connection = await node.OpenAsync(Posts);
        await connection.RunAsync("begin; update posts set tags[1] = 77 where id = 1");
        ShardForge.Sql.Rows.Transactions.TransactionStore store = connection.Session.Transaction.Store!;
        foreach (SortedMapEntry write in store.Transaction.Writes.View.Buffered
            .In(NamespaceKey.Prefix(KeyNamespace.Tables, []), reverse: false)
            .Where(static write => write.Value is null or []).ToArray())
        {
            store.WriteDerived(write.Key, write.Value is null ? [] : null);
        }

        await connection.RunAsync("commit");

        ConsistencyReport report = await node.Admin.CheckAsync();
        Assert.That(report.Problems.Select(static problem => problem.Description),
            Is.EquivalentTo((string[])["row has no index entry", "index entry does not match its row"]));
    }
}
