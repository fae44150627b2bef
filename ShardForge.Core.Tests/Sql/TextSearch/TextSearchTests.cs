using Npgsql;
using NpgsqlTypes;
using ShardForge.Sql;
using ShardForge.Sql.Session.Upkeep;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.TextSearch;
using ShardForge.Tests.Cluster;
using ShardForge.Tests.Sql.Execution;
using ShardForge.Tests.Sql.SchemaChanges;
using ShardForge.Tests.Sql.Wire;

namespace ShardForge.Tests.Sql.TextSearch;

public sealed class TextSearchTests
{
    [Test]
    public async Task Npgsql_reads_and_writes_vectors_and_queries_in_binary_form()
    {
        await using WireNode node = await WireNode.OpenAsync();
        await using NpgsqlDataSource source = NpgsqlDataSource.Create(node.ConnectionString());
        await using NpgsqlCommand read = source.CreateCommand("select 'é:3 fat:2,4A bare'::tsvector, 'fat:*A <2> !rat | é & b'::tsquery");
        await using NpgsqlDataReader values = await read.ExecuteReaderAsync();
        await values.ReadAsync();
        await using NpgsqlCommand write = source.CreateCommand("select $1::text || ' / ' || $2::text");
        write.Parameters.Add(new NpgsqlParameter { Value = await values.GetFieldValueAsync<NpgsqlTsVector>(0) });
        write.Parameters.Add(new NpgsqlParameter { Value = await values.GetFieldValueAsync<NpgsqlTsQuery>(1) });

        Assert.That(await write.ExecuteScalarAsync(), Is.EqualTo("'bare' 'fat':2,4A 'é':3 / 'fat':*A <2> !'rat' | 'é' & 'b'"));
    }

    [Test]
    public async Task Npgsql_reads_and_writes_hstore_and_ltree_in_binary_form()
    {
        await using WireNode node = await WireNode.OpenAsync();
        await using NpgsqlDataSource source = NpgsqlDataSource.Create(node.ConnectionString());
        await using NpgsqlConnection connection = await source.OpenConnectionAsync();
        await using NpgsqlCommand create = new("create extension hstore; create extension ltree", connection);
        await create.ExecuteNonQueryAsync();
        await connection.ReloadTypesAsync();
        await using NpgsqlCommand command = new("select $1 || 'c=>3', $2 || 'c'::text, $2 ~ $3", connection);
        command.Parameters.Add(new NpgsqlParameter { Value = new Dictionary<string, string?>(StringComparer.Ordinal) { ["é"] = null } });
        command.Parameters.Add(new NpgsqlParameter { Value = "a.b", NpgsqlDbType = NpgsqlDbType.LTree });
        command.Parameters.Add(new NpgsqlParameter { Value = "a.*", NpgsqlDbType = NpgsqlDbType.LQuery });
        await using NpgsqlDataReader values = await command.ExecuteReaderAsync();
        await values.ReadAsync();

        Assert.That(values[0], Is.EquivalentTo(new Dictionary<string, string?>(StringComparer.Ordinal) { ["é"] = null, ["c"] = "3" }));
        Assert.That((values.GetString(1), values.GetBoolean(2)), Is.EqualTo(("a.b.c", true)));
    }

    [Category("Slow")]
    [Test]
    public async Task A_node_names_the_languages_that_the_database_uses_and_it_lacks()
    {
        using TestLog log = new();
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 1 });
        await using ShardForgeConnection connection = await node.OpenAsync("""
            create text search configuration own (copy = french);
            create table t (body text, words tsvector generated always as (to_tsvector('german', body)) stored);
            create index on t (to_tsvector('english', body))
            """);

        await MissingLanguages.ReportAsync(node.Sql.Engine, log.CreateLogger("test"));

        string[] languages = ["english", "french", "german", "spanish"];
        Assert.That(languages.Where(name => log.Has($"search in {name}")), Is.EqualTo(languages[1..3]));
    }

    [Test]
    public void The_stored_form_of_a_vector_does_not_change() =>
        Assert.That(Convert.ToHexString(Parse(SqlTypes.TsVector, "cat:3 fat:2,4A").Bytes), Is.EqualTo("0405000B00636174000C66617400080B"));

    [Test]
    public void Matching_and_ranking_do_not_allocate()
    {
        byte[] vector = Parse(SqlTypes.TsVector, "fat:1,4,9 cat:2A,8 ate:3 rat:5B rats:12").Bytes;
        TsQuery query = TsQuery.Of(Parse(SqlTypes.TsQuery, "fat <-> (cat:A | dog) & ra:* & !cow"));
        bool isFound = false;
        long allocated = Allocations.LeastOf(() => isFound = TsMatch.Matches(new(vector), query)
            && TsRank.Rank(new(vector), query, TsRank.DefaultWeights, RankNormalization.Length) > 0
            && CoverDensity.Rank(new(vector), query, TsRank.DefaultWeights, RankNormalization.Length) > 0);
        Assert.That(isFound, Is.True);
        Assert.That(allocated, Is.Zero);
    }

    [Category("Slow")]
    [TestCase("select to_tsvector('german', 'Häuser')", "0A000")]
    [TestCase("create text search dictionary d (template = ispell, dictfile = x, afffile = x)", "0A000")]
    [TestCase("create text search parser p (start = a)", "0A000")]
    [TestCase("alter text search configuration english drop mapping for email", "0A000")]
    [TestCase("alter text search configuration own drop mapping for email", "0A000")]
    [TestCase("select repeat('(', 1000000)::tsquery", "54001")]
    [TestCase("select 'a'::tsvector @@ websearch_to_tsquery(repeat('-', 1000000) || 'cat')", "54001")]
    [TestCase("with recursive r(q) as (select 'a'::tsquery union all select q && q from r) select count(*) from r", "54000")]
    [TestCase("with recursive r(q) as (select repeat('a', 2000)::tsquery union all select q && q from r where numnode(q) < 99999) "
        + "select count(*) from r", "54000")]
    [TestCase("select (repeat('a|', 70000) || 'a')::lquery is null", "54000")]
    [TestCase("select (repeat('a&', 500) || 'a')::ltxtquery is null", "54000")]
    [TestCase("select * from ts_stat('delete from t returning to_tsvector(body)')", "0A000")]
    public async Task What_cannot_be_done_is_refused(string statement, string state)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 1 });
        await using ShardForgeConnection connection = await node.OpenAsync("""
            create extension ltree;
            create text search configuration own (copy = simple);
            create table t (body text);
            create index on t (to_tsvector('own', body))
            """);

        Assert.That(await SqlAnswers.AnswerAsync(connection, statement), Does.StartWith($"ERROR {state}"));
    }

    [TestCase("0000000101000000", "22P03")]
    [TestCase("7FFFFFFF0201", "54000")]
    public void A_binary_query_with_an_empty_lexeme_or_too_many_nodes_is_refused(string bytes, string state) => Assert.That(
        Assert.Throws<SqlException>(() => SqlTypes.TsQuery.Format.Read(Convert.FromHexString(bytes)))!.SqlState, Is.EqualTo(state));

    [Category("Slow")]
    [Test]
    public void A_rewrite_that_is_too_large_is_refused_before_it_is_built()
    {
        TsNode operand = new TsOperand([(byte)'a'], Weights: 0, IsPrefix: false), query = Double(operand, 10);
        TsNode substitute = Double(operand, 13);
        long before = GC.GetAllocatedBytesForCurrentThread();

        SqlException error = Assert.Throws<SqlException>(() => TsRewrite.Apply(query, [(operand, substitute)], sortsResult: false))!;

        Assert.That(error.SqlState, Is.EqualTo("54000"));
        Assert.That(GC.GetAllocatedBytesForCurrentThread() - before, Is.LessThan(500_000_000));

        static TsNode Double(TsNode node, int times) =>
            Enumerable.Range(0, times).Aggregate(node, static (half, _) => new TsBinary(TsOperator.Phrase, half, half));
    }

    [Test]
    public void Matching_prefixes_against_many_lexemes_can_be_cancelled()
    {
        byte[] vector = Parse(SqlTypes.TsVector, string.Join(' ', Enumerable.Range(0, 20_000).Select(static i => $"a{i}:1"))).Bytes;
        TsQuery query = TsQuery.Of(Parse(SqlTypes.TsQuery, string.Join('|', Enumerable.Repeat("a:*A", 100))));

        Assert.Throws<OperationCanceledException>(() =>
        {
            using Interrupts.Scope scope = Interrupts.WatchCall(new CancellationToken(canceled: true));
            _ = TsMatch.Matches(new(vector), query);
        });
    }

    private static SqlValue Parse(SqlType type, string text) => type.Format.Parse(text, EvaluationContext.Default);
}
