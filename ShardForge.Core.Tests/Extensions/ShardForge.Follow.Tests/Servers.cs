using System.Net;
using Npgsql;
using ShardForge.Benchmarks.Sql.Servers;
using ShardForge.Sql;

namespace ShardForge.Tests.Follow;

/// <summary>The servers that all tests share: PostgreSQL by its version, and a node. Each test has databases of its own.</summary>
[SetUpFixture]
public sealed class Servers
{
    public const string Node = "node", Installed = "installed";

    private static readonly Dictionary<string, PostgresPeer> s_postgres = new(StringComparer.Ordinal);
    private static ShardForgeCluster? s_node;
    private static int s_databases;

    /// <summary>The newest version, which can dump all sources.</summary>
    public static string PgDump => Program("postgresql-18", "pg_dump");

    public static int Seed { get; } =
        int.TryParse(Environment.GetEnvironmentVariable("SHARDFORGE_SEED"), out int seed) ? seed : Random.Shared.Next();

    internal static string Program(string link, string name)
    {
        string path = Path.GetFullPath(Path.Combine(Environment.GetEnvironmentVariable("SHARDFORGE_CLIENTS") ?? ".", link, "bin", name));
        return File.Exists(path) ? path : throw new IgnoreException($"{link} is not installed; see .ci/clients.");
    }

    internal static PostgresPeer StartPostgres(string version, params string[] settings)
    {
        settings = ["listen_addresses=127.0.0.1", "fsync=off", "max_replication_slots=40", "wal_level=logical", .. settings];
        return version != Installed ? PostgresPeer.StartFrom(Path.GetDirectoryName(Program($"server-{version}", "initdb"))!, settings)
            : PostgresPeer.TryStart(settings) ?? throw new IgnoreException("PostgreSQL is not installed; see .ci/postgres.");
    }

    /// <param name="server"><see cref="Node"/>, <see cref="Installed"/>, or a version of PostgreSQL.</param>
    internal static async Task<Database> CreateAsync(string server)
    {
        if (server != Node)
        {
            if (!s_postgres.TryGetValue(server, out PostgresPeer? postgres))
                s_postgres[server] = postgres = StartPostgres(server);
            return await CreateAsync(Database.Of(postgres));
        }

        s_node ??= await ShardForgeCluster.OpenAsync(new ShardForgeConfig
        {
            Durable = false,
            Postgres = new PostgresListenerOptions { EndPoint = new(IPAddress.Loopback, 0), AdministratorPassword = Database.Password },
        });
        await s_node.WaitUntilReadyAsync();
        return await CreateAsync(new Database($"{s_node.PostgresEndPoint}", "shardforge", "postgres"));
    }

    internal static async Task<Database> CreateAsync(Database server)
    {
        string name = $"db{++s_databases}";
        await server.RunAsync($"create database {name}");
        return server with { Name = name };
    }

    [OneTimeTearDown]
    public async Task StopAsync()
    {
        foreach (PostgresPeer postgres in s_postgres.Values)
            postgres.Dispose();
        if (s_node is not null)
            await s_node.DisposeAsync();
    }
}

internal sealed record Database(string Hosts, string User, string Name)
{
    public const string Password = "c0rrect horse/@";

    public string ConnectionString => $"Host={Hosts};Username={User};Password={Password};Database={Name};Pooling=false;"
        + "Timeout=60;Command Timeout=240;Gss Encryption Mode=Disable;Options=-c timezone=UTC";

    public string Address => $"postgresql://{User}:{Uri.EscapeDataString(Password)}@{Hosts}/{Name}?connect_timeout=60";

    public static Database Of(PostgresPeer postgres) => new($"127.0.0.1:{postgres.Port}", "bench", "postgres");

    public static async Task UntilAsync(Func<Task<bool>> condition)
    {
        using CancellationTokenSource limit = new(TimeSpan.FromMinutes(3));
        while (!await condition())
            await Task.Delay(100, limit.Token);
    }

    /// <returns>The rows of the first result, with a bar between columns and a line for each row.</returns>
    public async Task<string> RunAsync(string sql)
    {
        await using NpgsqlConnection connection = new(ConnectionString);
        await connection.OpenAsync();
        return await RunAsync(connection, sql);
    }

    public static async Task<string> RunAsync(NpgsqlConnection connection, string sql)
    {
        await using NpgsqlCommand command = new(sql, connection) { AllResultTypesAreUnknown = true };
        await using NpgsqlDataReader reader = await command.ExecuteReaderAsync();
        List<string> rows = [];
        while (await reader.ReadAsync())
            rows.Add(string.Join('|', Enumerable.Range(0, reader.FieldCount).Select(reader.GetValue)));
        while (await reader.NextResultAsync())
            continue;
        return string.Join('\n', rows);
    }

    public async Task RunFileAsync(string path)
    {
        await using ToolProcess psql = new(Servers.Program("postgresql-18", "psql"),
            ["-Xq", "-v", "ON_ERROR_STOP=1", "-f", Path.Combine(AppContext.BaseDirectory, "Scripts", path), Address], []);
        Assert.That(await psql.WaitForExitAsync(), Is.Zero, psql.Output);
    }

    /// <summary>Compares all rows without the follower's own comparison.</summary>
    public async Task AssertSameRowsAsync(Database other)
    {
        string[] tables = (await RunAsync("select format('%I.%I', schemaname, tablename) from pg_tables "
            + "where schemaname !~ '^(pg_|information_schema|shardforge_follow)'")).Split('\n');
        foreach (string table in tables)
        {
            string query = $"select t::text from only {table} t";
            string[] ours = (await RunAsync(query)).Split('\n'), theirs = (await other.RunAsync(query)).Split('\n');
            Assert.That(string.Join('\n', theirs.Order(StringComparer.Ordinal)),
                Is.EqualTo(string.Join('\n', ours.Order(StringComparer.Ordinal))), $"{table}, SHARDFORGE_SEED={Servers.Seed}");
        }
    }

    /// <summary>Lists the slots, publications and schemas that followers keep in this database as their source.</summary>
    public Task<string> ListLeftoversAsync() => RunAsync("""
        select slot_name from pg_replication_slots where database = current_database() union all select pubname from pg_publication
        union all select nspname from pg_namespace where nspname ~ '^shardforge_follow_'
        """);
}
