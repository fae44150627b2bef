using System.Collections.Concurrent;
using System.Net;
using System.Net.Sockets;
using System.Runtime.Versioning;
using System.Transactions;
using Microsoft.Extensions.Configuration;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Microsoft.Extensions.Logging;
using Npgsql;
using ShardForge.Hosting;
using ShardForge.Testing;

namespace ShardForge.Tests.Hosting;

// A host that takes an address again clears Npgsql's pools. ExistingApplicationTests has the tests with several processes.
[NonParallelizable]
public sealed class HostConnectionStringTests
{
    private string _folder = "";

    private string Data => Path.Combine(_folder, "data");

    private string Sockets => Path.Combine(_folder, "s");

    [SetUp]
    public void SetUp() => _folder = Directory.CreateTempSubdirectory("sf").FullName;

    [TearDown]
    public void TearDown() => Directory.Delete(_folder, recursive: true);

    [Test]
    public async Task The_string_works_before_the_start_and_after_a_restart_through_the_same_pool()
    {
        string stored;
        using (IHost first = Create().Build())
        {
            stored = StringOf(first);
            Assert.That(Data, Does.Not.Exist, "a tool that only builds the host opens no node");
            await QueryAsync(stored, "create table t as select 7 as n");
            await first.StartAsync();
            await first.StopAsync();
            Assert.That(Sockets, Does.Not.Exist);
        }

        using IHost second = Create().Build();
        Assert.That(StringOf(second), Is.EqualTo(stored).And.Not.Contain("Password"));
        Assert.That(await QueryAsync(stored, "select n from t"), Is.EqualTo(7));
    }

    [Test]
    public async Task A_node_that_a_connection_opens_before_the_build_is_the_hosts_and_loses_no_log_line()
    {
        HostApplicationBuilder builder = Create();
        await QueryAsync(builder.Configuration.GetConnectionString("Shop")!, "create table t as select 7 as n");
        Lines lines = new();
        builder.Logging.AddProvider(lines);

        using IHost host = builder.Build();
        ShardForgeCluster node = host.Services.GetRequiredService<ShardForgeCluster>();
        Assert.That(await QueryAsync(node.ConnectionString, "select n from t"), Is.EqualTo(7));
        Assert.That(lines.All, Has.Some.Contains("open, run 1"));
        Assert.That(node.GetStatus().Recommendations, Is.Empty);
    }

    [Test]
    public async Task A_node_without_a_logger_says_so_and_is_healthy()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 1 });
        Assert.That((await node.Admin.GetStatusAsync()).Recommendations, Has.One.Contains("without a logger"));
        Assert.That(node.GetStatus().Health, Is.EqualTo(ClusterHealth.Healthy));
    }

    [Test]
    public async Task A_configured_listener_works_between_the_build_and_the_start()
    {
        using TcpListener free = new(IPAddress.Loopback, 0);
        free.Start();
        int port = ((IPEndPoint)free.LocalEndpoint).Port;
        free.Stop();
        using IHost host =
            Create(("ShardForge:Postgres:EndPoint", $"127.0.0.1:{port}"), ("ShardForge:Postgres:TrustLocal", "true")).Build();
        string address = $"Host=127.0.0.1;Port={port};Username=shardforge;Database=postgres;Pooling=false";
        Assert.That(await QueryAsync(address, "select 7"), Is.EqualTo(7));
    }

    [Test]
    public async Task Each_name_has_its_database_and_the_options_of_the_string_that_it_replaces()
    {
        HostApplicationBuilder builder = Create(("ConnectionStrings:Jobs", "Host=old;Password=secret;Database=old;Search Path=work"));
        builder.AddShardForge("Jobs", database: "Job queue");
        using IHost host = builder.Build();

        Assert.That(builder.Configuration.GetSection("ConnectionStrings").GetChildren().Select(static each => each.Key),
            Is.EquivalentTo(["Shop", "Jobs"]));
        Assert.That(StringOf(host, "Jobs"), Does.Not.Contain("secret").And.Not.Contain("=old"));
        Assert.That(await QueryAsync(StringOf(host, "Jobs"), "select current_database() || current_setting('search_path')"),
            Is.EqualTo("Job queuework"));
    }

    [Test]
    public async Task An_older_builder_has_the_string_in_earlier_callbacks_too()
    {
        string? seen = null;
        using IHost host = new HostBuilder().ConfigureAppConfiguration(sources => sources.AddInMemoryCollection(Settings([])))
            .ConfigureServices((context, _) => seen = context.Configuration.GetConnectionString("Shop")).UseShardForge("Shop").Build();
        Assert.That(await QueryAsync(seen!, "select 7"), Is.EqualTo(7));
    }

    [Test]
    public async Task Hosts_of_one_process_keep_their_databases_apart()
    {
        using IHost first = Create().Build(), second = Create(("ShardForge:DataDirectory", Data + "2")).Build();
        await QueryAsync(StringOf(first), "create table t ()");
        Assert.That(await QueryAsync(StringOf(second), "select to_regclass('t') is null"), Is.True);
    }

    [Test]
    public async Task A_test_database_takes_the_place_of_the_applications()
    {
        await using ShardForgeTestTemplate template = new(static text => QueryAsync(text, "create table t as select 7 as n"));
        HostApplicationBuilder builder = Create();
        string early = builder.Configuration.GetConnectionString("Shop")!;
        builder.Services.AddShardForgeTestDatabase(template);
        using IHost host = builder.Build();

        Assert.That(await QueryAsync(early, "select n from t"), Is.EqualTo(7));
        Assert.That(Data, Does.Not.Exist);
    }

    [Test]
    public async Task Keys_share_the_transaction_of_a_connection()
    {
        using IHost host = Create(("ShardForge:Enlist", "true")).Build();
        await QueryAsync(StringOf(host), "create table t (n int)");
        ShardForgeCluster node = host.Services.GetRequiredService<ShardForgeCluster>();
        using (TransactionScope scope = new(TransactionScopeAsyncFlowOption.Enabled))
        {
            await QueryAsync(StringOf(host), "insert into t values (1)");
            await node.PutAsync("key", "value");
            scope.Complete();
        }

        Assert.That(await QueryAsync(StringOf(host), "select n from t"), Is.EqualTo(1));
        Assert.That(await node.GetStringAsync("key"), Is.EqualTo("value"));
    }

    [Test]
    public async Task A_client_is_told_why_the_node_cannot_be_opened()
    {
        await using ShardForgeCluster other = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { DataDirectory = Data });
        using IHost host = Create().Build();
        await Assert.ThatAsync(() => QueryAsync(StringOf(host), "select 7"), Throws.Exception.With.Message.Contains("ShareDirectory"));
        await Assert.ThatAsync(() => host.StartAsync(), Throws.InstanceOf<ConfigurationException>());
    }

    [Test]
    [Platform("Linux")]
    [SupportedOSPlatform("linux")]
    public void A_directory_that_others_could_enter_or_that_is_too_long_is_refused()
    {
        File.SetUnixFileMode(Directory.CreateDirectory(Sockets).FullName, (UnixFileMode)0b111_101_101);
        Directory.CreateSymbolicLink(Sockets + "l", _folder);
        foreach (string unfit in (string[])[Sockets, Sockets + "l", Sockets + new string('x', 100)])
        {
            Assert.That(() => Create(("ShardForge:SocketDirectory", unfit)).Configuration.GetConnectionString("Shop"),
                Throws.InstanceOf<ConfigurationException>().With.Message.Contains("SocketDirectory"));
        }
    }

    [Test]
    [Category("Slow")]
    public async Task The_socket_returns_after_a_cleaner_has_deleted_it()
    {
        using IHost host = Create().Build();
        Directory.Delete(Sockets, recursive: true);
        await TestHost.UntilAsync(() => Directory.Exists(Sockets) && Directory.GetFiles(Sockets, "5432-*").Length > 0, "the socket");
        Assert.That(await QueryAsync(StringOf(host), "select 7"), Is.EqualTo(7));
    }

    private static string StringOf(IHost host, string name = "Shop") =>
        host.Services.GetRequiredService<IConfiguration>().GetConnectionString(name)!;

    private static async Task<object?> QueryAsync(string connectionString, string text)
    {
        await using NpgsqlConnection connection = new(connectionString);
        await connection.OpenAsync();
        await using NpgsqlCommand command = new(text, connection);
        return await command.ExecuteScalarAsync();
    }

    private Dictionary<string, string?> Settings((string Key, string Value)[] more)
    {
        Dictionary<string, string?> settings = new(StringComparer.Ordinal)
        {
            ["ShardForge:DataDirectory"] = Data,
            ["ShardForge:SocketDirectory"] = Sockets,
            ["ShardForge:ShardCount"] = "1",
        };
        Array.ForEach(more, each => settings[each.Key] = each.Value);
        return settings;
    }

    private HostApplicationBuilder Create(params (string Key, string Value)[] more)
    {
        HostApplicationBuilder builder = Host.CreateEmptyApplicationBuilder(settings: null);
        builder.Configuration.AddInMemoryCollection(Settings(more));
        builder.AddShardForge("Shop");
        return builder;
    }

    private sealed class Lines : ILoggerProvider, ILogger
    {
        public ConcurrentQueue<string> All { get; } = [];

        public ILogger CreateLogger(string categoryName) => this;

        public IDisposable? BeginScope<TState>(TState state)
            where TState : notnull => null;

        public bool IsEnabled(LogLevel logLevel) => true;

        public void Log<TState>(
            LogLevel logLevel, EventId eventId, TState state, Exception? exception, Func<TState, Exception?, string> formatter) =>
            All.Enqueue(formatter(state, exception));

        public void Dispose()
        {
            // There is nothing to release.
        }
    }
}
