using System.Data.Common;
using Npgsql;
using ShardForge.Testing;
using ShardForge.Tests.Sql.Planning;
using ShardForge.Tests.Sql.Wire;

namespace ShardForge.Tests.Sql.Execution;

/// <summary>
/// Generated statements run here and on a real PostgreSQL, and the answers are compared. Each difference found should become a case of
/// <see cref="StatementTests"/>. Every eighth statement uses the wire protocol, and the others use the in-process provider.
/// </summary>
/// <remarks><c>SHARDFORGE_SEED</c> and <c>SHARDFORGE_STATEMENTS</c> repeat a run, or make a long one.</remarks>
[Category("Seeded")]
[Spread]
public sealed class DifferentialTests
{
    private const int DifferencesMax = 10;
    private const int ShrinkAttemptsMax = 1_000;

    [Test]
    public async Task An_outer_join_keeps_the_rows_whose_null_is_compared_with_an_empty_array()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await using DbConnection connection = await node.Sql.OpenConnectionAsync();
        await using DbCommand command = connection.CreateCommand();
        command.CommandText = "create table a as select 1 as id; create table c (x int)";
        await command.ExecuteNonQueryAsync();
        command.CommandText = "select count(*) from c full join a on x = id where (x = any('{}'::int[])) is not null";
        Assert.That(await command.ExecuteScalarAsync(), Is.EqualTo(1));
    }

    [Category("Slow")]
    [Test]
    public async Task Generated_statements_match_PostgreSQL()
    {
        using PostgresServer? postgres = PostgresServer.TryStart();
        if (postgres is null)
            Assert.Ignore("There is no PostgreSQL on this machine (Debian: the package postgresql).");
        (int seed, int count) = (Read("SHARDFORGE_SEED", 1), Read("SHARDFORGE_STATEMENTS", 1_000));
        await using WireNode node = await WireNode.OpenAsync();
        await using DbConnection theirs = postgres!.Connect();
        await using DbConnection local = await node.Cluster.Sql.OpenConnectionAsync();
        await using DbConnection remote = await node.Clients.OpenConnectionAsync();
        foreach (string statement in StatementGenerator.Setup.Concat(JoinGenerator.Setup))
            Assert.That(await CompareAsync(local, theirs, statement), Is.Null);

        await ((NpgsqlConnection)theirs).ReloadTypesAsync();
        await ((NpgsqlConnection)remote).ReloadTypesAsync();
        (StatementGenerator values, JoinGenerator joins) = (new(seed), new(seed));
        List<Difference> found = [];
        int done = 0;
        for (; done < count && found.Count < DifferencesMax; done++)
        {
            DbConnection ours = done % 8 == 0 ? remote : local;
            string[] statements = done % 3 == 0 ? joins.Next() : [values.Next()];
            foreach (string statement in statements)
            {
                if (await CompareAsync(ours, theirs, statement) is { } difference)
                    found.Add(statements.Length == 1 ? await ShrinkAsync(ours, theirs, difference) : difference);
            }
        }

        TestContext.Out.WriteLine($"seed {seed}: {done} statements, {found.Count} differences");
        foreach ((string feature, int times) in found.Select(static each => each.Ours.Error)
            .Where(static error => error?.SqlState == "0A000").CountBy(static error => error!.Message))
            TestContext.Out.WriteLine($"refused {times} times: {feature}");
        Assert.That(found, Is.Empty, $"SHARDFORGE_SEED={seed}");
    }

    [Category("Slow")]
    [Test]
    public async Task Generated_analytical_queries_on_three_nodes_match_PostgreSQL()
    {
        using PostgresServer? postgres = PostgresServer.TryStart();
        if (postgres is null)
            Assert.Ignore("There is no PostgreSQL on this machine (Debian: the package postgresql).");
        (int seed, int count) = (Read("SHARDFORGE_SEED", 1), Read("SHARDFORGE_STATEMENTS", 120));
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync();
        await using DbConnection ours = await cluster[1].Sql.OpenConnectionAsync(), theirs = postgres!.Connect();
        foreach (string statement in ReportGenerator.Setup)
            Assert.That(await CompareAsync(ours, theirs, statement), Is.Null);
        ReportGenerator reports = new(seed);
        for (int done = 0; done < count; done++)
        {
            await Outcome.OfAsync(ours, $"set work_mem = '{(done % 4 == 0 ? "64kB" : "64MB")}'");
            string report = reports.Next();
            Outcome expected = await Outcome.OfAsync(theirs, report), actual = await Outcome.OfAsync(ours, report);
            Assert.That(expected.Error, Is.Null, report);
            Assert.That(actual.ToString().Split('\n'), Is.EquivalentTo(expected.ToString().Split('\n')), $"seed {seed}: {report}");
        }
    }

    [TestCase("case when 1 > 2 then s else s::varchar(2) end", "s character varying(2)")]
    [TestCase("coalesce(1.25::numeric(20,5), 100.0)", "coalesce numeric(20,5)")]
    [TestCase("coalesce(null, 1.5::numeric(4,2), n)", "coalesce numeric(4,2)")]
    [TestCase("coalesce(n::numeric(3,1), null + n)", "coalesce numeric(3,1)")]
    [TestCase("nullif(case when n > 0 and false then n else n::numeric(5,1) end, 3)", "nullif numeric(5,1)")]
    [TestCase("case when n > 0 then n else n::numeric(5,1) end", "n numeric")]
    public async Task A_column_has_the_type_of_the_branch_that_constant_folding_selects(string column, string header)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 1 });
        await using DbConnection connection = await node.Sql.OpenConnectionAsync();
        Outcome outcome = await Outcome.OfAsync(connection, $"select {column} from (values ('abc', 1.25), ('d', 2)) v (s, n)");
        Assert.That(outcome.Header, Is.EqualTo(header));
    }

    [Category("Slow")]
    [Test]
    public async Task Constants_from_subqueries_select_a_branch_as_in_PostgreSQL()
    {
        using PostgresServer? postgres = PostgresServer.TryStart();
        if (postgres is null)
            Assert.Ignore("There is no PostgreSQL on this machine (Debian: the package postgresql).");
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 1 });
        await using DbConnection ours = await node.Sql.OpenConnectionAsync(), theirs = postgres!.Connect();
        const string Rows = "(values (1.25), (2)) v (n)", Choice = "case when yes then n::numeric(3,1) else n end";
        foreach (string statement in (string[])[
            $"select {Choice} from (select n, 1 < 2 as yes from {Rows}) q",
            $"select {Choice} from (select distinct n, true as yes from {Rows}) q",
            $"select {Choice} from {Rows} left join (select true as yes) q on n = 2",
            $"select c from (select {Choice} as c from {Rows}, (select true as yes) p) q",
            $"with q as (select true as yes, n from {Rows}) select {Choice} from q where exists (select from q)",
            $"select coalesce(c, c) from (with w as (select true as yes, n from {Rows}) select {Choice} as c from w) q",
            $"with q as (select null::numeric as nothing, n from {Rows}) select coalesce(nothing, n::numeric(3,1)) from q",
            $"select n from {Rows} where n > 0 and null union all select n::numeric(3,1) from {Rows}",
            $"select n::numeric(3,1) from {Rows} union all select n from (select n from {Rows} where false) q "
                + $"union all select n from {Rows} where 1 > 2",
            $"select n::numeric(3,1) from {Rows} union all select 1.0 where false",
            "create table t (n numeric)",
            "select n::numeric(3,1) from t union all select n from (select n from t where n > 0) q where false",
            $"select n from {Rows} join (select '{{}}'::int[] a) q on n > a[1] union all select n::numeric(3,1) from {Rows}",
            "select n::numeric(3,1) from t union all select n from t where n in (select n from t where 1 not in (null, 2))",
            "select n::numeric(3,1) from t union all select n from t where exists (select from t u where u.n = t.n and false)",
            "select n::numeric(3,1) from t union all select n from t where not exists (select from t u where u.n = t.n and false)",
            "select n::numeric(3,1) from t union all select n from t where n in (select max(n) from t where false)",
            $"select sum(n) from {Rows} where false union all select n::numeric(3,1) from {Rows}",
            $"select 1 n where false union all select n::numeric(3,1) from {Rows}",
            $"select n from {Rows} where false union select n::numeric(3,1) from {Rows}"])
        {
            Assert.That(await CompareAsync(ours, theirs, statement), Is.Null);
        }
    }

    private sealed record Difference(string Statement, Outcome Ours, Outcome Theirs)
    {
        public override string ToString() => $"\n{Statement}\nPostgreSQL: {Only(Theirs, Ours)}\nhere: {Only(Ours, Theirs)}\n";

        private static string Only(Outcome one, Outcome other) => $"{one.Rows.Count} rows {one.Error?.Message} "
            + string.Join("; ", one.ToString().Split('\n').Except(other.ToString().Split('\n')).Take(5));
    }

    private static async Task<Difference?> CompareAsync(DbConnection ours, DbConnection theirs, string statement)
    {
        Task<Outcome> asking = Outcome.OfAsync(theirs, statement);
        (Outcome actual, Outcome expected) = (await Outcome.OfAsync(ours, statement), await asking);
        return StatementGenerator.AreSame(statement, actual.ToString(), expected.ToString()) ? null : new(statement, actual, expected);
    }

    /// <summary>Shrinks a statement by removing sequences of words, as long as the results still differ in the same way.</summary>
    private static async Task<Difference> ShrinkAsync(DbConnection ours, DbConnection theirs, Difference found)
    {
        // Without its ORDER BY, a statement may legitimately return different rows.
        string[] words = found.Statement.Replace("(", "( ").Replace(")", " )").Split(' ', StringSplitOptions.RemoveEmptyEntries);
        int attempts = words.Contains("order") ? ShrinkAttemptsMax : 0;
        for (int start = 1; start < words.Length; start++)
        {
            bool isBoundary = words[start] is "and" or "or" or "where" or "join" or "left" or "having" || words[start - 1].EndsWith(',');
            for (int end = words.Length; isBoundary && end > start && attempts < ShrinkAttemptsMax; end--)
            {
                string[] fewer = [.. words[..start], .. words[end..]];
                if (fewer.Sum(static word => word.AsSpan().Count('(') - word.AsSpan().Count(')')) != 0)
                    continue;
                attempts++;
                if (await CompareAsync(ours, theirs, string.Join(' ', fewer)) is { } smaller
                    && smaller.Ours.Error?.SqlState == found.Ours.Error?.SqlState
                    && smaller.Theirs.Error?.SqlState == found.Theirs.Error?.SqlState)
                    (found, words, end) = (smaller, fewer, fewer.Length + 1);
            }
        }

        return found;
    }

    private static int Read(string name, int otherwise) => int.TryParse(Environment.GetEnvironmentVariable(name), out int value)
        ? value : otherwise;
}
