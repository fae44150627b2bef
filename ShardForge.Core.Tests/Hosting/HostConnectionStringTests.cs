using System.Collections.Concurrent;
using System.Data.Common;
using System.Net;
using System.Net.Sockets;
using System.Reflection;
using System.Reflection.Emit;
using System.Runtime.Versioning;
using System.Transactions;
using Microsoft.Extensions.Configuration;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.DependencyInjection.Extensions;
using Microsoft.Extensions.Hosting;
using Microsoft.Extensions.Logging;
using Npgsql;
using NUnit.Framework.Constraints;
using ShardForge.Admin;
using ShardForge.Backup;
using ShardForge.Common;
using ShardForge.Hosting;
using ShardForge.Hosting.Connections;
using ShardForge.Metadata;
using ShardForge.Metadata.Formats;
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

    [TestCase("Host=old;Username=app;Password=secret;Database=shop", "app shop false true")]
    [TestCase("Server=old;User ID=My App;DB=My Shop", "My App My Shop false true")]
    [TestCase("postgres://app:secret@old:5432/shop?sslmode=require", "app shop false true")]
    [TestCase("postgresql://old/other?user=My%20App&dbname=shop", "My App shop false true")]
    [TestCase("Host=old;Username=app;Database=shardforge", "app shardforge false true")]
    [TestCase("Host=old;Username=postgres;Database=shop", "shardforge shop true true")]
    [TestCase("Host=old;Database=aspnet-Contoso.Orders.Web.Frontend-53bc9b9d-9d6a-45d4-8429-2a2761773502",
        "shardforge aspnet-Contoso.Orders.Web.Frontend-53bc9b9d-9d6a-45d4-8429-2a27 true true")]
    [TestCase("Host=old", "shardforge postgres true true")]
    [TestCase("TODO", "shardforge postgres true true")]
    public async Task The_string_keeps_its_role_and_its_database(string replaced, string expected)
    {
        using IHost host = Create(("ConnectionStrings:Shop", replaced)).Build();
        await QueryAsync(StringOf(host), "create table t ()");
        Assert.That(await QueryAsync(StringOf(host), "select concat_ws(' ', current_user, current_database(), (rolsuper or rolcreaterole "
            + "or rolbypassrls or rolreplication)::text, rolcreatedb::text) from pg_roles where rolname = current_user"),
            Is.EqualTo(expected));
    }

    [Test]
    public async Task The_new_role_can_drop_its_database_create_it_again_and_install_every_extension([Values] bool isClustersName)
    {
        using IHost host = Create(("ConnectionStrings:Shop", "Username=app;Database=shop;Pooling=false"),
            ("ShardForge:ClusterName", isClustersName ? "shop" : "other")).Build();
        await QueryAsync(StringOf(host), "create table t ()");
        await QueryAsync($"{StringOf(host)};Database=postgres", "drop database shop with (force)");
        await Assert.ThatAsync(() => QueryAsync(StringOf(host), "select 1"), HasState("3D000"));
        await QueryAsync($"{StringOf(host)};Database=postgres", "create database shop");

        await QueryAsync(StringOf(host), "create table t ()");
        foreach (string name in (string[])(await QueryAsync(StringOf(host), "select array_agg(name::text) from pg_available_extensions"))!)
            await QueryAsync(StringOf(host), $"create extension if not exists \"{name}\" cascade");
        Assert.That(await QueryAsync(StringOf(host), "select count(*) from pg_available_extensions where installed_version is null"),
            Is.Zero);
    }

    [Test]
    public async Task A_missing_role_of_an_existing_database_is_refused_until_it_is_created()
    {
        using IHost host = Create(("ConnectionStrings:Shop", "Username=app")).Build();
        await host.StartAsync();
        await Assert.ThatAsync(() => QueryAsync(StringOf(host), "select 1"), HasState("28000").And.Property("Hint").Contains("Username"));
        await QueryAsync(host.Services.GetRequiredService<ShardForgeCluster>().ConnectionString, "create role app login");
        Assert.That(await QueryAsync(StringOf(host), "select current_user::text"), Is.EqualTo("app"));
        await host.StopAsync();
    }

    [Test]
    public async Task A_later_string_gets_its_own_database_beside_the_tables_of_a_new_cluster()
    {
        HostApplicationBuilder builder = Create(("ConnectionStrings:Jobs", "Database=jobs"));
        await QueryAsync(builder.Configuration.GetConnectionString("Shop")!, "create table t ()");
        builder.AddShardForge("Jobs");
        using IHost host = builder.Build();
        Assert.That(await QueryAsync(StringOf(host, "Jobs"), "select to_regclass('t') is null"), Is.True);
    }

    [Test]
    public async Task An_application_whose_string_has_gone_missing_does_not_start_on_the_default_database()
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(new() { Nodes = 1, ShardCount = 1 });
        Assert.That(await LogInAsync("Host=old;Username=app;Password=secret;Database=shop"), Is.EqualTo("app shop"));
        await Assert.ThatAsync(() => LogInAsync(""), HasState("28000").And.Message.Contains("\"Username=app;Database=shop\""));
        await Assert.ThatAsync(() => LogInAsync("unused"), HasState("28000"));
        Assert.That(await LogInAsync("Username=app;Database=shop"), Is.EqualTo("app shop"));
        Assert.That(await LogInAsync("Username=postgres"), Is.EqualTo("shardforge postgres"));
        Assert.That(await LogInAsync(""), Is.EqualTo("shardforge postgres"));

        async Task<object?> LogInAsync(string replaced)
        {
            using IHost host = CreateOn(cluster[0], replaced);
            return await QueryAsync(StringOf(host), "select user || ' ' || current_database()");
        }
    }

    [Test]
    public async Task Three_copies_create_the_database_and_its_role_at_once()
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync();
        IHost[] hosts = [.. Enumerable.Range(0, 3).Select(copy => CreateOn(cluster[copy], "Username=app;Database=shop"))];
        object?[] seen = await Task.WhenAll(hosts.Select(static host => QueryAsync(StringOf(host), "select user || current_database()")));
        Array.ForEach(hosts, static host => host.Dispose());
        Assert.That(seen, Is.All.EqualTo("appshop"));
    }

    [Test]
    public async Task A_copy_that_joins_a_new_cluster_later_creates_a_database_beside_its_tables()
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(new() { Nodes = 1, ShardCount = 1 });
        using IHost first = CreateOn(cluster[0], "");
        await QueryAsync(StringOf(first), "create table t ()");
        using IHost later = CreateOn(cluster[await cluster.AddNodeAsync()], "Database=jobs");
        Assert.That(await QueryAsync(StringOf(later), "select current_database()::text"), Is.EqualTo("jobs"));
    }

    [Test]
    public async Task An_application_of_an_older_release_never_starts_on_a_new_database(
        [Values("upgraded", "finished", "restored", "recovered", "prepared")] string way)
    {
        await StoreOldClusterAsync(way);
        using (IHost host = Create(("ConnectionStrings:Shop", "Username=app;Database=shop")).Build())
        {
            const string Remedy = "Take Database and Username out of ConnectionStrings:Shop";
            await Assert.ThatAsync(() => QueryAsync(StringOf(host), "select 1"), HasState("28000").And.Message.Contains(Remedy));
            await Assert.ThatAsync(() => QueryAsync($"{StringOf(host)};Username=shardforge;Database=postgres", "create database shop"),
                HasState("28000"));
            await Assert.ThatAsync(() => host.StartAsync(), Throws.InstanceOf<ConfigurationException>().With.Message.Contains(Remedy));
        }

        using IHost mended = Create(("ConnectionStrings:Shop", "Host=old")).Build();
        await mended.StartAsync();
        Assert.That(await QueryAsync(StringOf(mended), "select n from t"), Is.EqualTo(7));
        await mended.StopAsync();
    }

    [Test]
    public async Task An_application_of_an_older_release_does_not_start_without_its_role()
    {
        await StoreOldClusterAsync("upgraded");
        using IHost host = Create(("ConnectionStrings:Shop", "Username=app")).Build();
        await Assert.ThatAsync(() => host.StartAsync(), Throws.InstanceOf<ConfigurationException>().With.Message.Contains("Take Username"));
    }

    [Test]
    public async Task An_application_of_an_older_release_gets_a_new_database_that_its_call_names()
    {
        await StoreOldClusterAsync("upgraded");
        HostApplicationBuilder builder = Create();
        builder.AddShardForge("Jobs", database: "jobs");
        using IHost host = builder.Build();
        Assert.That(await QueryAsync(StringOf(host, "Jobs"), "select current_database()::text"), Is.EqualTo("jobs"));
    }

    [Test]
    public void A_string_that_a_later_source_overrides_is_refused()
    {
        HostApplicationBuilder builder = Create();
        builder.Configuration.AddCommandLine(["--ConnectionStrings:Shop=Host=old"]);
        Assert.That(() => builder.Build(), Throws.InstanceOf<ConfigurationException>().With.Message.Contains("Shop is overridden"));
        Assert.That(Sockets, Does.Not.Exist);
    }

    [Test]
    public void A_malformed_string_does_not_become_the_superusers() => Assert.That(
        () => Create(("ConnectionStrings:Shop", "Username=app;Password='open")),
        Throws.InstanceOf<ConfigurationException>().With.Message.Contains("malformed"));

    [Test]
    public async Task The_superusers_data_source_does_not_stand_in_for_the_applications()
    {
        HostApplicationBuilder builder = Create(("ConnectionStrings:Shop", "Username=app;Database=shop"));
        await using NpgsqlDataSource own = NpgsqlDataSource.Create(builder.Configuration.GetConnectionString("Shop")!);
        builder.Services.TryAddSingleton<DbDataSource>(own);
        using IHost host = builder.Build();
        Assert.That(host.Services.GetRequiredService<DbDataSource>(), Is.SameAs(own));
    }

    [Test]
    public async Task A_cache_follows_the_database_of_the_string()
    {
        HostApplicationBuilder builder = Create(("ConnectionStrings:Shop", "Username=app;Database=shop"));
        string text = builder.Configuration.GetConnectionString("Shop")!;
        builder.Services.AddShardForgeTableCache<int, object>("t", async (_, _, _) => await QueryAsync(text, "select n from t"));
        using IHost host = builder.Build();
        await QueryAsync(host.Services.GetRequiredService<ShardForgeCluster>().ConnectionString, "create table t (id int primary key)");
        await QueryAsync(text, "create table t (id int primary key, n int); insert into t values (1, 7)");
        await host.StartAsync();
        TableCache<int, object> cache = host.Services.GetRequiredService<TableCache<int, object>>();
        await cache.CatchUpAsync();
        Assert.That(await cache.GetAsync(1), Is.EqualTo(7));

        await QueryAsync(text, "update t set n = 8");
        await cache.CatchUpAsync();
        Assert.That(await cache.GetAsync(1), Is.EqualTo(8));
        await host.StopAsync();
    }

    [Test]
    public async Task A_cache_has_to_choose_between_the_databases_of_two_strings()
    {
        HostApplicationBuilder builder = Create(("ConnectionStrings:Shop", "Database=shop"), ("ConnectionStrings:Jobs", "Database=jobs"));
        builder.AddShardForge("Jobs").Services.AddShardForgeTableCache<int, object>("t", static (_, _, _) => default);
        using IHost host = builder.Build();
        await Assert.ThatAsync(() => host.StartAsync(), Throws.InstanceOf<ConfigurationException>().With.Message.Contains("Set Database"));
    }

    [Test]
    public async Task A_test_database_has_the_role_of_the_string_as_its_owner()
    {
        await using ShardForgeTestTemplate template = new(static text => QueryAsync(text, "create table t as select 7 as n union select 8; "
            + "alter table t enable row level security, force row level security; create policy own on t using (n = 7)"));
        HostApplicationBuilder builder = Create(("ConnectionStrings:Shop", "Username=app;Database=shop"));
        builder.Services.AddShardForgeTestDatabase(template);
        using IHost host = builder.Build();
        Assert.That(await QueryAsync(StringOf(host), "create table u (); select user || sum(n) from t"), Is.EqualTo("app7"));
    }

    [Test]
    public void The_default_address_names_the_deployment()
    {
        string application = Path.GetFileName(_folder), plain = SocketAddresses.DirectoryOf(application, "shardforge", "Production");
        HostApplicationBuilder builder =
            Host.CreateEmptyApplicationBuilder(new() { ApplicationName = application, EnvironmentName = "Staging" });
        builder.Configuration.AddCommandLine(["--ShardForge:ClusterName=orders"]);
        builder.AddShardForge("Shop");
        using IHost host = builder.Build();
        Assert.That(plain, Does.EndWith($"shardforge.{application}"));
        Assert.That(StringOf(host), Does.StartWith($"Host={plain}+orders@staging;"));
    }

    [Test]
    public void Deployments_with_long_or_odd_names_have_different_addresses()
    {
        string[] names = ["a", "a+b", "a@b", "a b", "ab", new('a', 60), new('a', 61)];
        string[] all = [.. names.SelectMany(application => names.SelectMany(
            cluster => names.Select(environment => SocketAddresses.DirectoryOf(application, cluster, environment))))];
        Assert.That(all, Is.Unique.And.All.Length.AtMost(88));
    }

    [Test]
    [Platform("Linux")]
    public void A_host_is_known_as_one_while_its_sockets_directory_is_deleted()
    {
        string path = Path.Combine(Sockets, ".s.PGSQL.5432");
        using (Create().Build())
        {
            Directory.Delete(Sockets, recursive: true);
            Assert.That(ProcessMark.IsSet(path, Environment.ProcessId));
        }

        Assert.That(ProcessMark.IsSet(path, Environment.ProcessId), Is.False);
    }

    [Test]
    [Platform(Exclude = "Win", Reason = "It moves a directory that is in use.")]
    public async Task A_tool_does_not_reach_a_node_whose_directory_has_made_way_for_another()
    {
        await (await ShardForgeCluster.OpenAsync(new() { DataDirectory = Data + "2", ShardCount = 1 })).DisposeAsync();
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { DataDirectory = Data, ShardCount = 1 });
        Directory.Move(Data, Data + "3");
        Directory.Move(Data + "2", Data);
        await using AdminConnection? tool = await AdminConnection.TryOpenAsync(Data);
        await Assert.ThatAsync(() => tool!.GetStatusAsync(), Throws.InstanceOf<ShardForgeException>());

        Directory.Move(Data, Data + "2");
        Directory.Move(Data + "3", Data);
        Assert.That((await tool!.GetStatusAsync()).Shards, Has.Count.EqualTo(1));
    }

    [Test]
    public async Task A_tool_that_only_builds_the_host_reaches_the_application_that_has_its_directory()
    {
        using IHost running = Create().Build();
        await running.StartAsync();
        using IHost tool = Create(("ShardForge:SocketDirectory", Sockets + "2")).Build();
        await QueryAsync(StringOf(tool), "create table t as select 7 as n");
        Assert.That(await QueryAsync(StringOf(running), "select n from t"), Is.EqualTo(7));
        await Assert.ThatAsync(() => tool.StartAsync(), Throws.InstanceOf<ConfigurationException>());
        await running.StopAsync();
    }

    [Test]
    public async Task A_test_database_does_not_yield_to_the_application_that_has_the_directory()
    {
        using IHost running = Create().Build();
        await running.StartAsync();
        await using ShardForgeTestTemplate template = new(static text => QueryAsync(text, "create table t as select 7 as n"));
        HostApplicationBuilder builder = Create();
        builder.Services.AddShardForgeTestDatabase(template);
        using IHost test = builder.Build();
        Assert.That(await QueryAsync(StringOf(test), "select n from t"), Is.EqualTo(7));
        await running.StopAsync();
    }

    [Test]
    public async Task The_run_that_writes_an_OpenAPI_document_opens_no_directory_and_waits_for_no_peer()
    {
        PersistedAssemblyBuilder tool = new(new AssemblyName("GetDocument.Insider"), typeof(object).Assembly);
        tool.DefineDynamicModule("tool");
        using MemoryStream image = new();
        tool.Save(image);
        Assembly? entry = Assembly.GetEntryAssembly();
        Assembly.SetEntryAssembly(Assembly.Load(image.ToArray()));
        try
        {
            using IHost host = Create(("ShardForge:StorageNodes", "127.0.0.1:1")).Build();
            await host.StartAsync();
            Assert.That(await QueryAsync(StringOf(host), "select 7"), Is.EqualTo(7));
            Assert.That(Directory.GetFileSystemEntries(_folder), Is.Empty);
            await host.StopAsync();
        }
        finally
        {
            Assembly.SetEntryAssembly(entry);
        }
    }

    [Test]
    public async Task A_new_relative_directory_is_hidden_from_git()
    {
        using IHost host = Create(("ShardForge:DataDirectory", Path.GetRelativePath(".", Data))).Build();
        await host.StartAsync();
        await host.StopAsync();
        Assume.That(Path.IsPathRooted(Path.GetRelativePath(".", Data)), Is.False, "the folder is on another drive");
        Assert.That(await File.ReadAllLinesAsync(Path.Combine(Data, ".gitignore")), Is.EqualTo((string[])["*"]));
    }

    [Test]
    public async Task A_node_that_is_turned_off_leaves_the_string_alone([Values] bool isOlderBuilder)
    {
        (string, string)[] off = [("ShardForge:Enabled", "false"), ("ConnectionStrings:Shop", "Host=old")];
        using IHost host = !isOlderBuilder ? Create(off).Build() : new HostBuilder()
            .ConfigureAppConfiguration(sources => sources.AddInMemoryCollection(Settings(off))).UseShardForge("Shop").Build();
        await host.StartAsync();
        Assert.That(StringOf(host), Is.EqualTo("Host=old"));
        Assert.That(Directory.GetFileSystemEntries(_folder), Is.Empty);
        await host.StopAsync();
    }

    [Test]
    public void A_replaced_string_is_logged_without_its_password()
    {
        HostApplicationBuilder builder = Create(("ConnectionStrings:Shop", "Host=old;Username=app;Password=secret;Database=shop"));
        Lines lines = new();
        builder.Logging.AddProvider(lines);
        builder.Build().Dispose();
        Assert.That(lines.All, Has.One.EndsWith("as role app in database shop").And.None.Contains("secret"));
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
    public async Task A_deposed_leader_cannot_commit_through_any_host_of_its_node()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false, ShardCount = 1 });
        HostApplicationBuilder other = Create(("ShardForge:SocketDirectory", $"{Sockets}2"));
        other.Services.AddSingleton(node);
        using IHost web = CreateOn(node, "Username=postgres"), worker = other.Build();
        string[] strings = [StringOf(web), StringOf(worker), node.ConnectionString];
        foreach (string each in strings)
            await QueryAsync(each, "create table if not exists t (n int)");

        TaskCompletionSource<ExecutionContext> deposed = new(TaskCreationOptions.RunContinuationsAsynchronously);
        TaskCompletionSource<ExecutionContext> replaced = new(TaskCreationOptions.RunContinuationsAsynchronously);
        await LeadAsync(deposed);
        await LeadAsync(replaced);
        foreach (string each in strings)
        {
            Task late = Task.CompletedTask;
            ExecutionContext.Run(await deposed.Task, _ => late = QueryAsync(each, "insert into t values (1)"), state: null);
            Assert.That((await Assert.ThrowsAsync<PostgresException>(() => late))!.SqlState, Is.EqualTo("25006"), each);
        }

        async Task LeadAsync(TaskCompletionSource<ExecutionContext> term)
        {
            using CancellationTokenSource stop = new();
            Task leading = node.RunAsLeaderAsync("invoicing", token =>
            {
                term.TrySetResult(ExecutionContext.Capture()!);
                return Task.Delay(Timeout.Infinite, token);
            }, stop.Token);
            await term.Task;
            await stop.CancelAsync();
            await leading.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }
    }

    [Test]
    public async Task The_statements_of_the_manual_give_the_superusers_database_to_a_role()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false, ShardCount = 1 });
        using (IHost earlier = CreateOn(node, "Database=app"))
        {
            await QueryAsync(StringOf(earlier), """
                create extension pgcrypto; create schema s; create type s.mood as enum ('ok'); create domain s.age as int;
                create type s.pair as (a int); create sequence s.free; create function s.one() returns int language sql return 1;
                create table "T" (id int generated by default as identity primary key, n serial); create view s.v as select from "T";
                insert into "T" default values
                """);
            string page = await File.ReadAllTextAsync(Path.Combine(Docs.RepositoryFiles.Root, "docs", "existing-application.md"));
            await QueryAsync(StringOf(earlier), page.Split("### From the superuser to a role")[1].Split("```sql")[1].Split("```")[0]);
        }

        using IHost host = CreateOn(node, "Username=app;Database=app");
        Assert.That(await QueryAsync(StringOf(host), """
            insert into "T" default values; alter table "T" add m s.mood; create table u (); drop view s.v; drop function s.one;
            drop sequence s.free; drop type s.pair; drop domain s.age; alter type s.mood rename to feeling; alter schema s rename to z;
            select count(*) || ' ' || current_setting('is_superuser') from "T"
            """), Is.EqualTo("2 off"));
    }

    [Test]
    public async Task A_client_is_told_why_the_node_cannot_be_opened()
    {
        await using ShardForgeCluster other = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { DataDirectory = Data });
        using IHost host = Create().Build();
        await Assert.ThatAsync(() => QueryAsync(StringOf(host), "select 7"), HasState("F0000").And.Message.Contains("ShareDirectory"));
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

    private static EqualConstraint HasState(string state) =>
        Throws.InstanceOf<PostgresException>().With.Property("SqlState").EqualTo((object)state);

    private async Task StoreOldClusterAsync(string way)
    {
        ShardForgeConfig config = new() { DataDirectory = Data, ShardCount = 1 };
        string directory = way is "restored" or "recovered" ? Data + "2" : Data;
        await using ShardForgeCluster old = await ShardForgeCluster.OpenAsync(
            config with { DataDirectory = directory, InitialFeatureLevel = FeatureLevels.Release06 });
        await QueryAsync(old.ConnectionString, "create table t as select 7 as n");
        foreach (string statement in way == "prepared" ? ["create role app login", "create database shop owner app"] : (string[])[])
            await QueryAsync(old.ConnectionString, statement);
        if (way == "finished")
            await old.Admin.FinishUpgradeAsync();

        // This build has raised the level. A directory or a backup of version 0.6 still has its own.
        ClusterState last = old.Node.ClusterState with { FeatureLevel = FeatureLevels.Release06 };
        old.Node.Transactions.Features = new(() => last.FeatureLevel, () => last.FeatureLevel, static (_, _) => new(false));
        if (way == "recovered")
        {
            await old.DisposeAsync();
            string topology = Path.Combine(directory, MetadataFile.TopologyName);
            MetadataFile.Save(PhysicalFileSystem.Instance, topology, MetadataFile.TopologyMagic, ClusterStateCodec.Encode(last));
            await using StoppedNode survivor = StoppedNode.Open(directory);
            await using ShardForgeCluster recovered = await ShardForgeCluster.OpenAsync(config);
            await (await ClusterRecovery.PlanAsync([survivor])).CopyToAsync(recovered.Admin);
        }

        if (way != "restored")
            return;
        FolderObjectStore store = new(Path.Combine(_folder, "backups"));
        await old.BackupAsync(store, new() { Chain = "old" });
        await using ShardForgeCluster restored = await ShardForgeCluster.OpenAsync(config);
        await restored.RestoreAsync(store, new() { Chain = "old" });
    }

    private IHost CreateOn(ShardForgeCluster node, string replaced)
    {
        HostApplicationBuilder builder = Create(("ConnectionStrings:Shop", replaced));
        builder.Services.AddSingleton(node);
        return builder.Build();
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
