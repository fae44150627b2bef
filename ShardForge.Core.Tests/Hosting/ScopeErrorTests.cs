using System.Data.Common;
using System.Transactions;
using Microsoft.EntityFrameworkCore;
using Npgsql;
using Npgsql.EntityFrameworkCore.PostgreSQL.Infrastructure;
using ShardForge.Samples;
using ShardForge.Sql;
using ShardForge.Testing;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Hosting;

[TestFixture(1), TestFixture(3, Category = "Slow")]
public sealed class ScopeErrorTests(int nodes)
{
    private ShardForgeTestCluster _cluster = null!;

    private ShardForgeCluster Db => _cluster[_cluster.Count - 1];

    [OneTimeSetUp]
    public async Task StartAsync()
    {
        _cluster = await ShardForgeTestCluster.StartAsync(new() { Nodes = nodes });
        await Db.RunAsync("""create table "Orders" (id int primary key, n int); create index on "Orders" (n); create table log (n int)""");
    }

    [OneTimeTearDown]
    public async Task StopAsync() => await _cluster.DisposeAsync();

    [SetUp]
    public async Task ClearAsync()
    {
        await Db.RunAsync("""delete from "Orders"; insert into "Orders" values (1, 0); delete from log""");
        await Db.DeleteRangeAsync(KeyRange.All);
    }

    [Test]
    public async Task Two_sessions_in_a_scope_are_refused_by_name()
    {
        Exception? error = await CommitAsync(async () =>
        {
            await using NpgsqlConnection one = await OpenAsync(), two = await OpenAsync();
            await RunAsync(one, "insert into log values (1)");
            await RunAsync(two, "insert into log values (2)");
        });
        Assert.That(error?.InnerException, Is.TypeOf<PostgresException>().With.Message.Contain("only one SQL session"));
        Assert.That(await Db.RunAsync("table log"), Is.Empty);
    }

    [Test]
    public async Task A_refused_prepare_ends_the_transaction([Values("insert into log values (1)", "select 1 / 0", ";")] string before)
    {
        await using ShardForgeConnection session = await Db.OpenAsync("begin");
        await session.RunAsync(before).StateAsync();
        Assert.That(await session.RunAsync("prepare transaction 'order 1'").StateAsync(), Is.EqualTo("0A000"));
        Assert.That(await session.RunAsync("savepoint s").StateAsync(), Is.EqualTo("25P01"));
        Assert.That(await session.RunAsync("commit prepared 'order 1'").StateAsync(), Is.EqualTo("0A000"));
        Assert.That(await session.RunAsync("table log"), Is.Empty);
    }

    [Test]
    public async Task A_key_commits_beside_an_unused_connection([Values] bool staysOpen, [Values] bool withRow)
    {
        await using NpgsqlConnection unused = new(Db.ConnectionString);
        Assert.That(await CommitAsync(async () =>
        {
            await unused.OpenAsync();
            await Db.PutAsync("cart", "1");
            await (withRow ? Db.RunAsync("insert into log values (1)") : Task.CompletedTask);
            await (staysOpen ? Task.CompletedTask : unused.CloseAsync());
        }), Is.Null);
        Assert.That((await Db.GetStringAsync("cart"), await Db.RunAsync("table log")), Is.EqualTo(("1", withRow ? "1" : "")));
        if (staysOpen)
            await RunAsync(unused, "insert into log values (2)");
    }

    [Test]
    public async Task A_key_does_not_commit_beside_a_connection_that_has_rolled_back([Values] bool staysOpen)
    {
        await using NpgsqlConnection connection = new(Db.ConnectionString);
        Assert.That(await CommitAsync(async () =>
        {
            await connection.OpenAsync();
            await RunAsync(connection, "insert into log values (1)");
            await RunAsync(connection, "rollback");
            await (staysOpen ? Task.CompletedTask : connection.CloseAsync());
            await Db.PutAsync("cart", "1");
        }), Is.TypeOf<TransactionAbortedException>());
        Assert.That((await Db.GetStringAsync("cart"), await Db.RunAsync("table log")), Is.EqualTo(((string?)null, "")));
    }

    [Test]
    public async Task EnableRetryOnFailure_repeats_a_scope_that_conflicts_on_a_key(
        [Values("add", "put", "delete", "batch")] string write, [Values] bool readsRow)
    {
        await using DbContext context = NewContext(static npgsql => npgsql.EnableRetryOnFailure(2, TimeSpan.FromMilliseconds(1), null));
        int attempts = 0;
        await context.Database.CreateExecutionStrategy().ExecuteAsync(async () =>
        {
            using TransactionScope scope = new(TransactionScopeAsyncFlowOption.Enabled);
            await (readsRow ? (Task)context.Database.ExecuteSqlRawAsync("table log") : Db.GetAsync("sold").AsTask());
            if (++attempts == 1)
                await ApartAsync(() => Db.AddAsync("sold", 1).AsTask());
            await (write switch
            {
                "add" => Db.AddAsync("sold", 1).AsTask(),
                "put" => Db.PutAsync("sold", "2").AsTask(),
                "delete" => Db.DeleteAsync("sold").AsTask(),
                _ => Db.WriteAsync(new WriteBatch().Put("other", "").Put("sold", "2")).AsTask(),
            });
            scope.Complete();
        });
        Assert.That(attempts, Is.EqualTo(2));
    }

    [Test]
    public async Task Outside_a_strategy_a_conflict_on_a_key_keeps_its_type() => Assert.That(
        await CommitAsync(async () =>
        {
            await Db.GetAsync("sold");
            await ApartAsync(() => Db.AddAsync("sold", 1).AsTask());
            await Db.AddAsync("sold", 1);
        }),
        Is.TypeOf<TransactionConflictException>().With.Message.Contain("key \"sold\""));

    [Test]
    public async Task The_strategy_of_the_manual_repeats_a_scope_whose_commit_has_failed([Values] bool withRow)
    {
        await using DbContext context = NewContext(static npgsql => npgsql.ExecutionStrategy(static parts => new ScopeRetries(parts)));
        int attempts = 0;
        await context.Database.CreateExecutionStrategy().ExecuteAsync(async () =>
        {
            using TransactionScope scope = new(TransactionScopeAsyncFlowOption.Enabled);
            await Db.GetAsync("read");
            await (withRow ? (Task)context.Database.ExecuteSqlRawAsync("insert into log values (1)") : Db.PutAsync("out", "").AsTask());
            if (++attempts == 1)
                await ApartAsync(() => Db.PutAsync("read", "").AsTask());
            scope.Complete();
        });
        Assert.That((attempts, await Db.RunAsync("table log")), Is.EqualTo((2, withRow ? "1" : "")));
    }

    [Test]
    public async Task A_report_that_meets_a_writer_names_the_table_and_the_remedies(
        [Values("sum(n) from \"Orders\"", "n from \"Orders\" where id = 1", "id from \"Orders\" where n = 0")] string report,
        [Values("insert into log values (1)", "update \"Orders\" set n = 9")] string write, [Values] bool withNpgsql)
    {
        Exception? error = await CommitAsync(async () =>
        {
            await using DbConnection connection = withNpgsql ? await OpenAsync() : await Db.Sql.OpenConnectionAsync();
            await RunAsync(connection, $"select {report}");
            await ApartAsync(() => Db.RunAsync("""update "Orders" set n = n + 1"""));
            await RunAsync(connection, write);
        });
        DbException cause = (DbException)(error as DbException ?? error!.InnerException!);
        Assert.That(cause.SqlState, Is.EqualTo("40001"));
        Assert.That(cause.Message, Does.Contain("table \"Orders\"").And.Contain("ReadCommitted").And.Contain("Retry"));
    }

    [Test]
    public async Task A_report_that_meets_a_writer_names_the_key([Values] bool withRow)
    {
        const string Key = "visits/a page with a long name/größe";
        Exception? error = await CommitAsync(async () =>
        {
            await Db.GetAsync(Key);
            await ApartAsync(() => Db.PutAsync(Key, "").AsTask());
            await (withRow ? Db.RunAsync("insert into log values (1)") : Db.PutAsync("report", "").AsTask());
        });
        Assert.That(error?.InnerException?.Message, Does.Contain($"key \"{Key}\"").And.Contain("ReadCommitted"));
    }

    [Test]
    public async Task A_plain_serializable_transaction_keeps_the_message_of_PostgreSQL_and_gets_a_hint()
    {
        await using ShardForgeConnection session =
            await Db.OpenAsync("""begin isolation level serializable; table "Orders"; insert into log values (1)""");
        await Db.RunAsync("""update "Orders" set n = 1""");
        ShardForgeSqlException error = (await Assert.ThrowsAsync<ShardForgeSqlException>(() => session.RunAsync("commit")))!;
        Assert.That(error.Message, Does.EndWith("among transactions"));
        Assert.That(error.TableName, Is.EqualTo("Orders"));
        Assert.That(error.Hint, Does.Contain("ReadCommitted"));
    }

    private static async Task<Exception?> CommitAsync(Func<Task> work)
    {
        try
        {
            using TransactionScope scope = new(TransactionScopeAsyncFlowOption.Enabled);
            await work();
            scope.Complete();
        }
        catch (Exception error)
        {
            return error;
        }

        return null;
    }

    private static async Task ApartAsync(Func<Task> work)
    {
        using TransactionScope apart = new(TransactionScopeOption.Suppress, TransactionScopeAsyncFlowOption.Enabled);
        await work();
    }

    private static async Task RunAsync(DbConnection connection, string text)
    {
        await using DbCommand command = connection.CreateCommand();
        command.CommandText = text;
        await command.ExecuteNonQueryAsync();
    }

    private async Task<NpgsqlConnection> OpenAsync()
    {
        NpgsqlConnection connection = new(Db.ConnectionString);
        await connection.OpenAsync();
        return connection;
    }

    private DbContext NewContext(Action<NpgsqlDbContextOptionsBuilder> configure) =>
        new(new DbContextOptionsBuilder().UseNpgsql(Db.ConnectionString, configure).Options);
}
