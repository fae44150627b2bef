using ShardForge.Sql;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Planner.Statistics;
using ShardForge.Sql.Rows.Inverted;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.IndexMethods;

/// <summary>The samples from which the planner learns which tokens of an inverted index are common.</summary>
public sealed class TokenSampleTests
{
    private const string Search = "select from t where tags(n) @> '{none}'";

    // The first and the last rows share 600 long tokens.
    private const string Schema = """
        create function tags(n int) returns text[] immutable language sql as 'select array[n::text]';
        create table t (id int primary key, n int, words text[]);
        insert into t select i, 0, case when i not between 3 and 2998 then array(select repeat('x', 100) || generate_series(1, 600)) end
            from generate_series(1, 3000) i
        """;

    [Test]
    public async Task Samples_are_limited_in_size_and_are_taken_once_there_is_room()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 1 });
        await using ShardForgeConnection session = await node.OpenAsync($"{Schema}; create index on t using gin (words)");
        node.Node.Sql.Statistics.TokenBytesMax = 1_000;
        Assert.That(await SampleAsync(node, session, "select from t where words @> '{a}'"), Is.Empty);

        node.Node.Sql.Statistics.TokenBytesMax = 1_000_000;
        TokenSample[] samples = await SampleAsync(node, session, "select from t where words @> '{a}'");
        Assert.That(samples.Select(static sample => sample.Bytes), Is.Not.Empty.And.All.InRange(60_000, 65_536));
        Assert.That(samples[0].FractionOf(new TokenRange([0], [1])), Is.Positive);
        Assert.That(samples[0].FractionOf(new TokenRange([1], [0])), Is.Zero);
    }

    [Test]
    public async Task A_failure_is_shown_among_the_background_tasks_and_the_sample_is_taken_later()
    {
        const string Replace = "create or replace function tags(n int) returns text[] immutable language sql as";
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 1 });
        await using ShardForgeConnection session = await node.OpenAsync($"{Schema}; create index by_tags on t using gin (tags(n))");
        await session.RunAsync($"{Replace} 'select array[(1 / n)::text]'");
        Assert.That(await SampleAsync(node, session, Search), Is.Empty);
        Assert.That(await session.RunAsync($"select last_error from shardforge_tasks where name = '{StatisticsCache.TaskName}'"),
            Does.Contain("by_tags").And.Contain("22012"));

        await session.RunAsync($"{Replace} 'select array[n::text]'");
        Assert.That(await SampleAsync(node, session, Search), Is.Not.Empty);
    }

    /// <summary>Makes the table's statistics due, plans a search that could also use the primary key, and returns the samples.</summary>
    private static async Task<TokenSample[]> SampleAsync(ShardForgeCluster node, ShardForgeConnection session, string search)
    {
        CatalogImage catalog = await node.Node.Sql.Catalogs.ReadLatestAsync(node.Node.Client, default);
        StatisticsCache.Entry entry = node.Node.Sql.Statistics.Get(catalog.Tables.Single());
        entry.Set(entry.Current, now: 0);
        await session.RunAsync($"explain {search} order by id limit 1");
        return entry.Current.Tokens.Values.Single();
    }
}
