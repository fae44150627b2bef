namespace ShardForge.Tests.Clients;

/// <summary>External client programs must print the same output for a node as for PostgreSQL.</summary>
public sealed class ProgramTests
{
    private ServerPair _servers = null!;

    [SetUp]
    public async Task StartAsync() => _servers = await ServerPair.StartAsync();

    [TearDown]
    public async Task StopAsync() => await _servers.DisposeAsync();

    [Test]
    public Task Psql_output_matches_PostgreSQL([Values("copy.sql", "describe.sql", "session.sql")] string script) =>
        _servers.AssertSameAsync(server => server.RunAsync("psql", "-X", "--echo-all", "-f", script));

    [Test]
    public Task Psycopg_2_results_match_PostgreSQL() => RunPythonAsync("psycopg2", "with_psycopg2.py");

    [Test]
    public Task Psycopg_3_results_match_PostgreSQL() => RunPythonAsync("psycopg", "with_psycopg3.py");

    [Test]
    public Task Node_postgres_results_match_PostgreSQL()
    {
        string modules = RequireInstalled("node_modules");
        return _servers.AssertSameAsync(server => server.RunAsync("env", $"NODE_PATH={modules}", "node", "with_node.js"));
    }

    [Test]
    public Task PgJdbc_rows_and_metadata_match_PostgreSQL()
    {
        string driver = Require("/usr/share/java/postgresql.jar");
        return _servers.AssertSameAsync(server => server.RunAsync("java", "-XX:TieredStopAtLevel=1", "-cp", driver, "WithJdbc.java"));
    }

    [Test]
    public async Task Pgbench_loads_its_tables_and_its_scripts_keep_balances_consistent()
    {
        Require("/usr/bin/pgbench");
        Server server = _servers.Ours;
        await server.RunAsync("pgbench", "-i", "-q");
        foreach (string script in (string[])["tpcb-like", "simple-update", "select-only"])
        {
            foreach (string mode in (string[])["simple", "extended", "prepared"])
                Assert.That(await server.RunAsync("pgbench", "-n", "-b", script, "-M", mode, "-c4", "-t10"), Does.Contain(" 40/40"));
        }

        const string Books = """
            select count(*), sum(abalance) = (select sum(delta) from pgbench_history), (select count(*) from pgbench_history),
                (select sum(tbalance) from pgbench_tellers) = (select sum(bbalance) from pgbench_branches) from pgbench_accounts
            """;
        Assert.That(await server.RunAsync("psql", "-XAtc", Books), Is.EqualTo("100000|t|240|t\n"));
    }

    [Test]
    public async Task A_dump_of_a_node_matches_PostgreSQL_and_can_be_restored([Values("--no-owner", "--inserts")] string option)
    {
        string file = Path.GetTempFileName();
        try
        {
            await _servers.AssertSameAsync(static server => RunAsync(server, "schema.sql"));
            string dump = await _servers.AssertSameAsync(server => DumpAsync(server, option));
            await File.WriteAllTextAsync(file, dump);
            await using ServerPair empty = await ServerPair.StartAsync();
            await RunAsync(empty.Ours, file);
            Assert.That(await DumpAsync(empty.Ours, option), Is.EqualTo(dump));
        }
        finally
        {
            File.Delete(file);
        }
    }

    [Test]
    public async Task DDL_that_a_node_prints_differently_means_the_same_to_PostgreSQL()
    {
        string file = Path.GetTempFileName();
        async Task<string> MoveToPostgresAsync(Server server)
        {
            await RunAsync(server, "expressions.sql");
            await File.WriteAllTextAsync(file, await DumpAsync(server));
            Server target = ReferenceServer.CreateEmpty();
            await RunAsync(target, file);
            return await RunAsync(target, "meanings.sql");
        }

        try
        {
            await _servers.AssertSameAsync(MoveToPostgresAsync);
        }
        finally
        {
            File.Delete(file);
        }
    }

    private static Task<string> RunAsync(Server server, string file) => server.RunAsync("psql", "-Xq", "-v", "ON_ERROR_STOP=1", "-f", file);

    /// <summary>Runs pg_dump, and removes the lines that contain versions or a random key.</summary>
    // Some builds of the reference server put an option of their own, pg_attver, on every column.
    private static async Task<string> DumpAsync(Server server, params string[] options) =>
        string.Join('\n', (await server.RunAsync([RequireInstalled("pg_dump"), .. options])).Split('\n')
            .Where(static line => !line.StartsWith("-- Dumped", StringComparison.Ordinal) && !line.Contains("restrict ")
                && !line.Contains(" SET (pg_attver=")));

    private Task<string> RunPythonAsync(string module, string script)
    {
        Require($"/usr/lib/python3/dist-packages/{module}");
        return _servers.AssertSameAsync(server => server.RunAsync("/usr/bin/python3", script));
    }

    private static string RequireInstalled(string name) =>
        Require(Path.Combine(Environment.GetEnvironmentVariable("SHARDFORGE_CLIENTS") ?? "SHARDFORGE_CLIENTS", name));

    private static string Require(string path) =>
        Path.Exists(path) ? path : throw new IgnoreException($"{path} is not installed; see .ci/clients.");
}
