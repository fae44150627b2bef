using System.Diagnostics;
using System.Transactions;
using Npgsql;
using ShardForge.Node;
using ShardForge.Testing;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.Wire;

/// <summary>A scope is all or nothing, and keeps its role, although Npgsql 11 resets a connection that is closed in it.</summary>
public sealed class NpgsqlScopeTests
{
    private const string Insert = "insert into t values (1)", Prepares = "Max Auto Prepare=10;Auto Prepare Min Usages=1";

    private WireNode _node = null!;

    private ShardForgeCluster Db => _node.Cluster;

    [OneTimeSetUp]
    public async Task StartAsync()
    {
        _node = await WireNode.OpenAsync();
        await Db.RunAsync("create role app; create table t (n int); grant all on t to app");
    }

    [OneTimeTearDown]
    public async Task StopAsync() => await _node.DisposeAsync();

    [SetUp]
    public async Task ClearAsync()
    {
        await Db.RunAsync("delete from t");
        await Db.DeleteRangeAsync(KeyRange.All);
    }

    [Test]
    public async Task The_role_and_the_settings_last_until_the_scope_ends(
        [Values] bool isTcp, [Values("", "local")] string local, [Values] bool completes)
    {
        const string Who = "select current_user || '/' || current_setting('app.tenant')";
        await using NpgsqlDataSource source = Source(isTcp, "Maximum Pool Size=1");
        using (TransactionScope scope = NewScope())
        {
            await AskAsync(source, $"set {local} role app; set {local} app.tenant = 7; listen jobs; select pg_advisory_lock(7)");
            Assert.That(await AskAsync(source, Who), Is.EqualTo("app/7"));
            if (completes)
                scope.Complete();
        }

        Assert.That(await Db.RunAsync("select count(*) from pg_locks where locktype = 'advisory'"), Is.EqualTo("0"));
        Assert.That(await AskAsync(source, Who), Is.EqualTo("shardforge/"));
    }

    [Test]
    public async Task A_connection_that_outlasts_its_scope_keeps_the_role_that_it_has_set()
    {
        await using NpgsqlDataSource source = Source(isTcp: false);
        await using NpgsqlConnection connection = source.CreateConnection();
        using (TransactionScope scope = NewScope())
        {
            await AskAsync(source, Insert);
            await connection.OpenAsync();
            await connection.AskAsync("set role app");
            scope.Complete();
        }

        Assert.That(await connection.AskAsync("select current_user::text"), Is.EqualTo("app"));
    }

    [Test]
    public async Task A_scope_whose_first_connection_was_closed_unused_is_atomic(
        [Values("", Prepares, "Pooling=false")] string settings, [Values("row", "key", "copy")] string write,
        [Values] bool completes)
    {
        await using NpgsqlDataSource source = Source(isTcp: false, settings);
        await WarmAsync(source);
        using (TransactionScope scope = NewScope())
        {
            await (await source.OpenConnectionAsync()).DisposeAsync();
            if (write == "key")
                await Db.PutAsync("key", "value");
            await (write == "copy" ? CopyAsync(source) : AskAsync(source, Insert));
            await AskAsync(source, Insert);
            if (completes)
                scope.Complete();
        }

        Assert.That(await Db.RunAsync("select count(*) from t"), Is.EqualTo(completes ? "2" : "0"));
        Assert.That(await Db.GetStringAsync("key"), Is.EqualTo(completes && write == "key" ? "value" : null));
    }

    [Test]
    public async Task A_lost_begin_ends_the_session_of_an_unknown_caller()
    {
        await using NpgsqlDataSource source = Source(isTcp: true);
        using (NewScope())
        {
            await (await source.OpenConnectionAsync()).DisposeAsync();
            Assert.That(await AskAsync(source, Insert).StateAsync(), Is.EqualTo("25P01"));
        }

        Assert.That(await AskAsync(source, "select count(*) from t"), Is.Zero);
    }

    [Test]
    public async Task An_unused_connection_disturbs_neither_its_scope_nor_the_next_user([Values] bool isTcp, [Values] bool completes)
    {
        await using NpgsqlDataSource source = Source(isTcp, "Maximum Pool Size=1");
        using (TransactionScope scope = NewScope())
        {
            await (await source.OpenConnectionAsync()).DisposeAsync();
            if (completes)
                scope.Complete();
        }

        await AskAsync(source, Insert);
        Assert.That(await Db.RunAsync("table t"), Is.EqualTo("1"));
    }

    [Test]
    public async Task A_connection_that_does_not_enlist_commits_by_itself([Values] bool isTcp)
    {
        await using NpgsqlDataSource source = Source(isTcp, $"{Prepares};Enlist=false");
        await WarmAsync(source);
        using (NewScope())
            await AskAsync(source, Insert);
        Assert.That(await Db.RunAsync("table t"), Is.EqualTo("1"));
    }

    [Test]
    public async Task A_write_that_was_wrongly_taken_into_a_scope_is_not_lost_silently([Values] bool staysOpen)
    {
        await using NpgsqlDataSource source = Source(isTcp: false, Prepares);
        await WarmAsync(source);
        await using NpgsqlConnection early = await source.OpenConnectionAsync();
        Assert.That(await CommitAsync(async () =>
        {
            await early.AskAsync(Insert);
            await (staysOpen ? Task.CompletedTask : early.CloseAsync());
        }), Is.TypeOf(staysOpen ? typeof(InvalidOperationException) : typeof(TransactionAbortedException)));
    }

    [Test]
    public async Task A_scope_with_a_failed_command_does_not_seem_to_commit([Values] bool isTcp)
    {
        await using NpgsqlDataSource source = Source(isTcp);
        Assert.That(await CommitAsync(async () =>
        {
            await AskAsync(source, Insert);
            await AskAsync(source, "select 1 / 0").StateAsync();
        }), Is.TypeOf<TransactionAbortedException>());
    }

    [Test]
    public async Task An_open_connection_does_not_go_on_in_autocommit([Values("timeout", "unused", "rollback")] string end)
    {
        await using NpgsqlDataSource source = Source(isTcp: false);
        await using NpgsqlConnection connection = source.CreateConnection();
        using (NewScope())
        {
            await connection.OpenAsync();
            if (end != "unused")
                await connection.AskAsync(Insert);
            if (end == "rollback")
                await connection.AskAsync("rollback");
            else
                Transaction.Current!.Rollback();
            Assert.That(await connection.AskAsync(Insert).StateAsync(), Is.EqualTo("25P01"));
        }

        Assert.That(await connection.AskAsync("select count(*) from t"), Is.Zero);
    }

    [Test]
    public async Task A_transaction_that_begins_in_an_aborted_scope_does_not_commit()
    {
        await using NpgsqlDataSource source = Source(isTcp: false);
        await using NpgsqlConnection connection = source.CreateConnection();
        using (NewScope())
        {
            await connection.OpenAsync();
            await connection.AskAsync("select 1");
            Transaction.Current!.Rollback();
            await using NpgsqlTransaction own = await connection.BeginTransactionAsync();
            Assert.That(await connection.AskAsync(Insert).StateAsync(), Is.EqualTo("25P01"));
        }

        Assert.That(await connection.AskAsync("select count(*) from t"), Is.Zero);
    }

    [Test]
    public async Task A_suppressed_command_does_not_hide_a_rollback([Values("select 1", "begin")] string hiding, [Values] bool staysOpen)
    {
        await using NpgsqlDataSource source = Source(isTcp: false);
        await using NpgsqlConnection connection = source.CreateConnection();
        Assert.That(await CommitAsync(async () =>
        {
            await connection.OpenAsync();
            await connection.AskAsync(Insert);
            await connection.AskAsync("rollback");
            using (new TransactionScope(TransactionScopeOption.Suppress, TransactionScopeAsyncFlowOption.Enabled))
                await connection.AskAsync(hiding);
            await (staysOpen ? Task.CompletedTask : connection.CloseAsync());
            await Db.PutAsync("key", "value");
        }), Is.TypeOf<TransactionAbortedException>());
        Assert.That(await Db.GetAsync("key"), Is.Null);
    }

    [Test, Category("Slow")]
    public async Task An_unknown_outcome_is_in_doubt_and_no_abort()
    {
        FaultyFileSystem files = new();
        ShardForgeConfig config = new() { DataDirectory = "/data", ShardCount = 1, OperationTimeout = TimeSpan.FromSeconds(2) };
        NodeEnvironment environment = new() { FileSystem = files, DiskReserveBytes = 0 };
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(config, environment, CancellationToken.None);
        await node.RunAsync("create table t (n int primary key)");
        await using NpgsqlDataSource source = NpgsqlDataSource.Create($"{node.ConnectionString};Options=-c transaction_timeout=5s");
        Assert.That(await CommitAsync(async () =>
        {
            await AskAsync(source, Insert);
            files.FailWhen(static step => step.Kind == FileOperationKind.Flush && step.Path.EndsWith(".seg", StringComparison.Ordinal));
        }), Is.TypeOf<TransactionInDoubtException>());
    }

    // Another test may trace, and its listener would ask for activities.
    [Test, NonParallelizable]
    public async Task Only_a_command_in_a_scope_costs_an_activity()
    {
        int count = 0;
        NpgsqlDataSourceBuilder builder = new(Db.ConnectionString);
        builder.ConfigureTracing(tracing => tracing.ConfigureCommandEnrichmentCallback((Activity _, NpgsqlCommand _) => count++));
        await using NpgsqlDataSource source = builder.Build();
        await AskAsync(source, "select 1");
        Assert.That(count, Is.Zero);
        using (NewScope())
            await AskAsync(source, "select 1");
        Assert.That(count, Is.EqualTo(1));
    }

    private static TransactionScope NewScope() => new(TransactionScopeAsyncFlowOption.Enabled);

    private static async Task<Exception?> CommitAsync(Func<Task> work)
    {
        try
        {
            using TransactionScope scope = NewScope();
            await work();
            scope.Complete();
        }
        catch (Exception error)
        {
            return error;
        }

        return null;
    }

    private static async Task<object?> AskAsync(NpgsqlDataSource source, string text)
    {
        await using NpgsqlConnection connection = await source.OpenConnectionAsync();
        return await connection.AskAsync(text);
    }

    // Leaves a connection in the pool, with a prepared statement if the source prepares.
    private static async Task WarmAsync(NpgsqlDataSource source)
    {
        for (int i = 0; i < 3; i++)
            await AskAsync(source, "select 1");
    }

    private static async Task CopyAsync(NpgsqlDataSource source)
    {
        await using NpgsqlConnection connection = await source.OpenConnectionAsync();
        await using TextWriter rows = await connection.BeginTextImportAsync("copy t from stdin");
        await rows.WriteAsync("1\n");
    }

    private NpgsqlDataSource Source(bool isTcp, string settings = "") =>
        NpgsqlDataSource.Create($"{(isTcp ? _node.ConnectionString().ConnectionString : Db.ConnectionString)};{settings}");
}
