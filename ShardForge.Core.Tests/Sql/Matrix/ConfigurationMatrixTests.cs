using System.Data.Common;
using System.Text.RegularExpressions;
using Npgsql;
using ShardForge.Sql;
using ShardForge.Sql.Types;
using ShardForge.Tests.Sql.Execution;
using ShardForge.Tests.Sql.Planning;

namespace ShardForge.Tests.Sql.Matrix;

/// <summary>Runs the golden and the generated statements in every <see cref="SqlConfiguration"/>. The answers must be equal.</summary>
/// <remarks>A run takes a sample of the combinations, which <c>SHARDFORGE_SEED</c> selects. <c>SHARDFORGE_MATRIX=all</c> runs all of
/// them, and <c>SHARDFORGE_MATRIX=3</c> runs three times the usual sample.</remarks>
[Category("Seeded")]
public sealed partial class ConfigurationMatrixTests
{
    private const int GoldenSampleSize = 8, GeneratedSampleSize = 1;

    private static readonly int s_seed = int.TryParse(Environment.GetEnvironmentVariable("SHARDFORGE_SEED"), out int seed) ? seed : 1;
    private static readonly string s_matrix = Environment.GetEnvironmentVariable("SHARDFORGE_MATRIX") ?? "1";

    private static readonly Lazy<(string Text, object[] Values)[]> s_generated = new(() => [.. Generate()]);
    private static readonly Lazy<Task<string[]>> s_reference = new(() => AnswerGeneratedAsync(SqlConfiguration.Reference));

    private static string Variables => $"SHARDFORGE_SEED={s_seed} SHARDFORGE_MATRIX={s_matrix}";

    [SetUp]
    public void PrintSeed() => TestContext.Out.WriteLine(Variables);

    [Category("Slow")]
    [Category("Golden")]
    [Parallelizable(ParallelScope.Children)]
    [TestCaseSource(typeof(GoldenFile), nameof(GoldenFile.All))]
    public Task Golden_statements_match_PostgreSQL_on_three_nodes(GoldenFile file) =>
        Golden_statements_match_PostgreSQL_in_this_configuration(
            file, new(HasFastPaths: true, Sending.Repeated, HasTinyWorkMem: false, Nodes: 3, IsSpread: true));

    [Category("Slow")]
    [Parallelizable(ParallelScope.Children)]
    [TestCaseSource(nameof(GoldenSample))]
    public async Task Golden_statements_match_PostgreSQL_in_this_configuration(GoldenFile file, SqlConfiguration configuration)
    {
        SpreadAttribute.SetForCurrentTest(configuration.IsSpread);
        await using MatrixDatabase database = await MatrixDatabase.OpenAsync(configuration.Nodes);
        await using ShardForgeConnection connection = await database.Node.Sql.OpenConnectionAsync();
        Assert.That(await SqlAnswers.AnswerAsync(connection, configuration.Settings), Is.EqualTo("done"));
        connection.Session.Settings.UseAsDefaults();        // so that RESET ALL in a file keeps them
        GoldenSession session = new(connection, configuration.Sending, text => file.AnswerAsync(connection, text));
        await file.CheckAsync(session.AnswerAsync, Variables);

        // Whether these two are taken depends on the number of rows, which the generated statements control.
        AssertUses(database, configuration, session.Planned & ~(FastPaths.Pushdown | FastPaths.ShortScan | FastPaths.CatalogResult));
    }

    [Test]
    public async Task A_cursor_goes_back_one_row_with_a_tiny_work_mem()
    {
        await using MatrixDatabase database = await MatrixDatabase.OpenAsync(nodes: 1);
        await using ShardForgeConnection connection = await database.Node.Sql.OpenConnectionAsync();
        await SqlAnswers.AnswerAsync(connection,
            "set work_mem = '64kB'; begin; declare c cursor for select n, repeat('x', 99) from generate_series(1, 5000) n; move 2100 in c");
        Assert.That(await SqlAnswers.AnswerAsync(connection, "fetch prior from c"), Does.Contain("\n2099|"));
    }

    [TestCaseSource(nameof(GeneratedSample))]
    public async Task Generated_statements_match_the_general_path_in_this_configuration(SqlConfiguration configuration)
    {
        string[] expected = await s_reference.Value, actual = await AnswerGeneratedAsync(configuration);
        Assert.That(s_generated.Value.Select(static (each, i) => (each.Text, each.Values, At: i))
            .Where(each => !StatementGenerator.AreSame(each.Text, expected[each.At], actual[each.At])).Take(5)
            .Select(each => $"{each.Text} ({string.Join(", ", each.Values)})\nexpected\n{expected[each.At]}\nactual\n{actual[each.At]}\n"),
            Is.Empty, Variables);
    }

    private static IEnumerable<TestCaseData> GoldenSample()
    {
        // Each round pairs every file with another configuration, so a larger sample covers all files before it repeats one.
        Random random = new(s_seed);
        GoldenFile[] files = [.. GoldenFile.All];
        SqlConfiguration[] configurations = [.. SqlConfiguration.All];
        random.Shuffle(files);
        random.Shuffle(configurations);
        return Sample(GoldenSampleSize, Enumerable.Range(0, configurations.Length).SelectMany(round =>
            files.Select((file, i) => new TestCaseData(file, configurations[(i + round) % configurations.Length]))));
    }

    private static IEnumerable<SqlConfiguration> GeneratedSample()
    {
        // These two are always run, because together they take every fast path, in process and over the wire.
        SqlConfiguration[] always =
        [
            new(HasFastPaths: true, Sending.Repeated, HasTinyWorkMem: true, Nodes: 1),
            new(HasFastPaths: true, Sending.Prepared, HasTinyWorkMem: false, Nodes: 3, IsSpread: true),
        ];
        SqlConfiguration[] others = [.. SqlConfiguration.All.Except([.. always, SqlConfiguration.Reference])];
        new Random(s_seed).Shuffle(others);
        return always.Concat(Sample(GeneratedSampleSize, others));
    }

    private static IEnumerable<T> Sample<T>(int size, IEnumerable<T> all) =>
        int.TryParse(s_matrix, out int factor) ? all.Take(size * factor) : all;

    private static IEnumerable<(string Text, object[] Values)> Generate()
    {
        (KeyStatementGenerator keys, StatementGenerator values) = (new(s_seed), new(s_seed));
        (JoinGenerator joins, ReportGenerator reports) = (new(s_seed), new(s_seed));
        return Enumerable.Concat(KeyStatementGenerator.Setup, StatementGenerator.Setup).Concat(JoinGenerator.Setup).Select(Plain)
            .Concat(Enumerable.Range(0, 200).SelectMany(_ => keys.Next()))
            .Concat(Enumerable.Range(0, 25).SelectMany(_ => Twice([values.Next(), .. joins.Next()])))
            .Concat(ReportGenerator.Setup.Prepend("set search_path = reports").Prepend("create schema reports").Select(Plain))
            .Concat(Enumerable.Range(0, 2).SelectMany(_ => Twice([reports.Next()])))
            .Concat(Enumerable.Repeat(Plain("select relname from pg_class where relkind = 'r' order by 1"), 4))
            .Append(Plain("select j, count(*), sum(n) from a where k % 3 = 1 group by j"));

        static (string, object[]) Plain(string text) => (text, []);

        static IEnumerable<(string, object[])> Twice(string[] texts) => texts.Concat(texts).Select(Plain);
    }

    private static async Task<string[]> AnswerGeneratedAsync(SqlConfiguration configuration)
    {
        bool isPrepared = configuration.Sending == Sending.Prepared;
        SpreadAttribute.SetForCurrentTest(configuration.IsSpread);
        await using MatrixDatabase database = await MatrixDatabase.OpenAsync(configuration.Nodes, listens: isPrepared);
        await using DbConnection connection =
            isPrepared ? await database.Clients.OpenConnectionAsync() : await database.Node.Sql.OpenConnectionAsync();
        Assert.That((await Outcome.OfAsync(connection, configuration.Settings)).Error, Is.Null);

        // The driver's first queries, and the settings themselves, have arrived while the event loop was still allowed.
        database.Forget(FastPathNames.NameOf(FastPaths.EventLoop));
        List<string> answers = [];
        foreach ((string text, object[] values) in s_generated.Value)
        {
            string sent = configuration.Sending == Sending.Once ? $"/* {answers.Count} */ {text}" : text;
            Outcome outcome = await Outcome.OfAsync(connection, sent, values, isPrepared);
            if (connection is NpgsqlConnection remote && text.StartsWith("create type", StringComparison.Ordinal))
                await remote.ReloadTypesAsync();

            // As in PostgreSQL, a prepared statement is described before constant folding, which can add a type modifier.
            answers.Add((outcome with { Header = TypeModifier().Replace(outcome.Header, "") }).ToString());
        }

        FastPaths ofCachedPlans = FastPaths.PointRead | FastPaths.ShortScan | FastPaths.SingleRowWrite | FastPaths.CatalogResult;

        // No PL/pgSQL is generated.
        AssertUses(database, configuration,
            (configuration.Sending == Sending.Once ? ~ofCachedPlans : ~FastPaths.None) & ~FastPaths.BatchedInsert);
        return [.. answers];
    }

    /// <summary>Asserts through the counter that the run has tested what its configuration claims.</summary>
    private static void AssertUses(MatrixDatabase database, SqlConfiguration configuration, FastPaths expected)
    {
        TestContext.Out.WriteLine($"{configuration}: {string.Join(", ", database.Uses.Select(static use => $"{use.Key} {use.Value}"))}");

        // Some paths need certain traffic, and a short scan needs all its shards on the session's node.
        expected &= ~FastPathNames.Unexplained;
        if (configuration.Nodes > 1)
            expected &= ~FastPaths.ShortScan;
        Assert.That(database.Uses.Keys, configuration.HasFastPaths ? Is.SupersetOf(FastPathNames.NamesOf(expected)) : Is.Empty, Variables);
    }

    [GeneratedRegex(@"\(\d+(?:,\d+)?\)")]
    private static partial Regex TypeModifier();
}
