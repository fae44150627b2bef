using ShardForge.Admin;
using ShardForge.Sql;
using ShardForge.Storage;
using ShardForge.Tests.Sql.Definitions;
using ShardForge.Tests.Sql.Execution;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.IndexMethods;

/// <remarks><c>SHARDFORGE_REWRITE=1</c> asks the PostgreSQL of this machine for the answers again.</remarks>
public sealed class InvertedIndexTests
{
    private const string Posts = """
        create extension pg_trgm; create table posts (id int primary key, tags int[], title text, views int);
        insert into posts select i, array[i % 100, 100 + i % 7], 'post ' || md5(i::text), 0 from generate_series(1, 2000) i;
        create index by_tags on posts using gin (tags); create index by_title on posts using gin (title gin_trgm_ops)
        """;

    [TestCase("Methods.txt")]
    [TestCase("Exclusions.txt")]
    public async Task Statements_match_PostgreSQL(string file)
    {
        if (Environment.GetEnvironmentVariable("SHARDFORGE_REWRITE") == "1")
        {
            using PostgresServer? postgres = PostgresServer.TryStart();
            if (postgres is null)
                Assert.Ignore("There is no PostgreSQL on this machine (Debian: the package postgresql).");
            GoldenCases.Check(file, postgres!.Answer);
            return;
        }

        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig());
        await using ShardForgeConnection connection = await node.Sql.OpenConnectionAsync();
        GoldenCases.Check(file, statement => SqlAnswers.AnswerAsync(connection, statement).GetAwaiter().GetResult());
    }

    [Test]
    public async Task The_planner_uses_the_index_with_parameters_in_joins_and_in_changes()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig());
        await using ShardForgeConnection connection = await node.OpenAsync(Posts);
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
    public async Task An_update_writes_only_the_entries_that_change()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig());
        await using ShardForgeConnection connection = await node.OpenAsync(Posts);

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
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig());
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
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig());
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
    public async Task The_consistency_check_finds_a_missing_and_a_stray_entry()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig());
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
