using System.Text.RegularExpressions;

namespace ShardForge.Tests.Clients;

/// <summary>Nothing is lost on the way from PostgreSQL into a node and back.</summary>
/// <remarks>
/// Both ends are compared by PostgreSQL's own dump, which shows every object, privilege, comment, row and sequence value.
/// The programs are of one version. So is the server, unless .ci/clients found none of that version with ICU.
/// </remarks>
[TestFixture(16)]
[TestFixture(17)]
[TestFixture(18)]
public sealed partial class DumpTests(int version)
{
    private ServerPair _servers = null!;
    private DirectoryInfo _folder = null!;
    private int _count;

    [OneTimeSetUp]
    public void RequireInstalled()
    {
        if (!Directory.Exists(BinariesOf("server")))
            Assert.Ignore($"PostgreSQL {version} is not installed; see .ci/clients.");
    }

    [SetUp]
    public async Task StartAsync() => (_servers, _folder) = (await ServerPair.StartAsync(), Directory.CreateTempSubdirectory());

    [TearDown]
    public async Task StopAsync()
    {
        await _servers.DisposeAsync();
        _folder.Delete(recursive: true);
    }

    [Test]
    public async Task A_database_of_PostgreSQL_survives_a_round_trip([Values("plain", "custom", "directory")] string format)
    {
        string original = await DumpAsync(await LoadAsync(CreatePostgres()), format);
        string[] expected = await DescribeOnPostgresAsync(original, format);

        await RunAsync(_servers.Ours, "roles.sql");
        await RestoreAsync(_servers.Ours, original, format);
        string own = await DumpAsync(_servers.Ours, format, "--clean", "--if-exists");

        // --clean would drop the primary key of each partition by itself, which PostgreSQL refuses too.
        await _servers.Ours.RunAsync("psql", "-Xc", "drop table events cascade");
        await RestoreAsync(_servers.Ours, own, format, "--clean", "--if-exists");
        Assert.That(await DescribeOnPostgresAsync(await DumpAsync(_servers.Ours, format), format), Is.EqualTo(expected));
    }

    [Test]
    public async Task A_database_that_was_created_on_a_node_is_the_same_on_PostgreSQL()
    {
        string[] expected = await DescribeOnPostgresAsync(await DumpAsync(await LoadAsync(CreatePostgres()), "custom"), "custom");
        Assert.That(await DescribeOnPostgresAsync(await DumpAsync(await LoadAsync(_servers.Ours), "custom"), "custom"),
            Is.EqualTo(expected));
    }

    [Test]
    public async Task Rows_alone_are_restored_in_any_order_and_without_firing_triggers()
    {
        string dump = await DumpAsync(await LoadAsync(CreatePostgres()), "custom");
        string[] expected = await DescribeOnPostgresAsync(dump, "custom");
        await RunAsync(_servers.Ours, "roles.sql");
        await RestoreAsync(_servers.Ours, dump, "custom", "--schema-only");
        await _servers.Ours.RunAsync("psql", "-Xc", "alter table children drop constraint small_n");
        await RestoreAsync(_servers.Ours, dump, "custom", "--data-only", "--disable-triggers");
        string[] actual = await DescribeOnPostgresAsync(await DumpAsync(_servers.Ours, "custom"), "custom");
        Assert.That(RowsOf(actual), Is.EqualTo(RowsOf(expected)).And.Not.Empty);

        static string[] RowsOf(string[] lines) =>
        [
            .. lines.SkipWhile(static line => !line.StartsWith("COPY ", StringComparison.Ordinal))
                .TakeWhile(static line => !line.Contains("ADD CONSTRAINT"))
                .Where(static line => line is not (['-', '-', ..] or ['A', 'L', ..])),
        ];
    }

    [Test]
    public async Task A_cluster_and_a_database_are_restored_with_their_owners_privileges_and_settings()
    {
        Server source = await LoadAsync(_servers.Ours);
        await source.RunAsync("psql", "-X", "-v", "ON_ERROR_STOP=1", "-d", "template1",
            "-c", "create database shop template shardforge owner dump_owner connection limit 9",
            "-c", "alter database shop set search_path = tools, \"Odd Name\"; comment on database shop is 'A copy'",
            "-c", "revoke connect on database shop from public; grant dump_reader to dump_owner with inherit false",
            "-c", "alter role dump_reader in database shop set work_mem = '1MB'; alter role dump_owner set timezone = 'Asia/Tokyo'");
        string all = WithoutNoise(await source.RunAsync(Tool("pg_dumpall"))), script = NewPath(), shop = NewPath();
        await File.WriteAllTextAsync(script, all.Replace("CREATE ROLE shardforge;", "", StringComparison.Ordinal));

        await using ServerPair target = await ServerPair.StartAsync();
        await RunAsync(target.Ours, script);
        await target.Ours.RunAsync(Tool("pg_dump"), "-Fc", "-f", shop, "shop");
        await target.Ours.RunAsync(Tool("pg_restore"), "--create", "--clean", "--exit-on-error", "-d", "postgres", shop);
        Assert.That(WithoutNoise(await target.Ours.RunAsync(Tool("pg_dumpall"))), Is.EqualTo(all).And.Contain("Asia/Tokyo"));
    }

    private async Task<Server> LoadAsync(Server server)
    {
        await RunAsync(server, "roles.sql");

        // The server for the programs of version 16 may be of version 15, which lacks SQL/JSON and cannot restore earthdistance.
        await server.RunAsync("psql", "-Xq", "-v", "ON_ERROR_STOP=1", "-v", $"is_recent={version > 16}", "-f", "everything.sql");
        return server;
    }

    private static Task<string> RunAsync(Server server, string file) => server.RunAsync("psql", "-Xq", "-v", "ON_ERROR_STOP=1", "-f", file);

    private async Task<string> DumpAsync(Server server, string format, params string[] options)
    {
        string path = NewPath();
        await server.RunAsync([Tool("pg_dump"), "--format", format, "--jobs", format == "directory" ? "3" : "1", "-f", path, .. options]);
        if (format == "plain")
            await File.WriteAllTextAsync(path, WithoutNoise(await File.ReadAllTextAsync(path)));
        return path;
    }

    private Task<string> RestoreAsync(Server server, string path, string format, params string[] options) => format == "plain"
        ? RunAsync(server, path)
        : server.RunAsync([Tool("pg_restore"), "--exit-on-error", "--jobs", JobsFor(server), "-d", "shardforge", .. options, path]);

    // PostgreSQL can deadlock when it attaches the indexes of a tree of partitions in parallel.
    private string JobsFor(Server server) => server == _servers.Ours ? "3" : "1";

    private async Task<string[]> DescribeOnPostgresAsync(string path, string format)
    {
        Server postgres = CreatePostgres();
        await RestoreAsync(postgres, path, format);

        // A node has neither the privilege MAINTAIN of version 17 nor the names that version 18 gives to NOT NULL constraints.
        return NotNullName.Replace(WithoutNoise(await postgres.RunAsync(Tool("pg_dump"))), "")
            .Replace("SELECT,INSERT,REFERENCES,DELETE,TRIGGER,TRUNCATE,UPDATE", "ALL", StringComparison.Ordinal).Split('\n');
    }

    [GeneratedRegex("""CONSTRAINT (?:\w+|"[^"]+") (?=NOT NULL)""", RegexOptions.None, matchTimeoutMilliseconds: 60_000)]
    private static partial Regex NotNullName { get; }

    // These lines have versions, a random key, or a server's own description of an extension.
    // Some builds of the reference server put an option of their own on every column.
    private static string WithoutNoise(string dump) => string.Join('\n', dump.Split('\n').Where(static line =>
        !line.StartsWith("-- Dumped", StringComparison.Ordinal) && !line.Contains("restrict ") && !line.Contains(" SET (pg_attver=")
        && !line.StartsWith("COMMENT ON EXTENSION", StringComparison.Ordinal)));

    private string NewPath() => Path.Combine(_folder.FullName, $"{++_count}");

    private string Tool(string name) => Path.Combine(BinariesOf("postgresql"), name);

    private Server CreatePostgres() => ReferenceServer.CreateEmpty(BinariesOf("server"));

    private string BinariesOf(string link) => Path.GetFullPath(
        Path.Combine(Environment.GetEnvironmentVariable("SHARDFORGE_CLIENTS") ?? "SHARDFORGE_CLIENTS", $"{link}-{version}", "bin"));
}
