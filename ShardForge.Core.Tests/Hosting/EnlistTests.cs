using System.Transactions;
using Microsoft.EntityFrameworkCore.Storage;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using ShardForge.Hosting;
using ShardForge.Sql;
using ShardForge.Testing;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Hosting;

[TestFixture(1, false), TestFixture(3, false, Category = "Slow"), TestFixture(3, true, Category = "Slow")]
public sealed class EnlistTests(int nodes, bool onClientNode)
{
    private const string Insert = """insert into "Books" ("Title", "Year") values ('Emma', 1815)""";

    private ShardForgeTestCluster _cluster = null!;

    private ShardForgeCluster Db => _cluster[_cluster.Count - 1];

    [OneTimeSetUp]
    public async Task StartAsync()
    {
        _cluster = await ShardForgeTestCluster.StartAsync(new() { Nodes = nodes });
        if (onClientNode)
            await _cluster.AddClientNodeAsync();
        await using Shelf shelf = new(Db.ConnectionString);
        await shelf.Database.EnsureCreatedAsync();
    }

    [OneTimeTearDown]
    public async Task StopAsync() => await _cluster.DisposeAsync();

    [SetUp]
    public async Task ClearAsync()
    {
        await Db.RunAsync("""delete from "Books" """);
        await Db.DeleteRangeAsync(KeyRange.All);
    }

    // k is a key, s a row through the data source, and e a row through Entity Framework Core.
    [Test]
    public async Task A_scope_commits_all_or_nothing([Values("kk", "ss", "ksk", "sks", "ee", "eke", "kek")] string steps,
        [Values] bool completes)
    {
        using (TransactionScope scope = NewScope())
        {
            await RunAsync(steps);
            using (NewScope(TransactionScopeOption.Suppress))
                Assert.That(await CountAsync(), Is.Zero);
            if (completes)
                scope.Complete();
        }

        Assert.That(await CountAsync(), Is.EqualTo(completes ? steps.Length : 0));
    }

    [Test]
    public async Task A_changed_key_that_a_serializable_scope_has_read_aborts_it([Values("k", "ks", "ke")] string steps)
    {
        using TransactionScope scope = NewScope();
        await Db.GetAsync("read");
        await RunAsync(steps);
        using (NewScope(TransactionScopeOption.Suppress))
            await Db.PutAsync("read", "");
        scope.Complete();
        Assert.That(Catch(scope), Is.TypeOf<TransactionAbortedException>());
        Assert.That(await CountAsync(), Is.EqualTo(1));
    }

    [Test]
    public async Task Both_providers_in_one_scope_are_refused_and_write_nothing()
    {
        using (NewScope())
            await Assert.ThatAsync(() => RunAsync("es"), Throws.TypeOf<NotSupportedException>());
        using TransactionScope scope = NewScope();
        await RunAsync("se");
        scope.Complete();
        Assert.That(Catch(scope), Is.TypeOf<TransactionAbortedException>());
        Assert.That(await CountAsync(), Is.Zero);
    }

    [TestCase("select 1 / 0", "22012"), TestCase("commit", "2D000"), TestCase("rollback", "done")]
    public async Task A_statement_that_ends_the_transaction_aborts_the_scope(string statement, string state)
    {
        using TransactionScope scope = NewScope();
        await RunAsync("ks");
        Assert.That(await Db.RunAsync(statement).StateAsync(), Is.EqualTo(state));
        await Assert.ThatAsync(() => RunAsync("k"), Throws.InvalidOperationException);
        scope.Complete();
        Assert.That(Catch(scope), Is.TypeOf<TransactionAbortedException>());
        Assert.That(await CountAsync(), Is.Zero);
    }

    [Test]
    public async Task An_abort_cancels_the_statement_and_nothing_commits_until_the_scope_is_left()
    {
        await using ShardForgeConnection first = Db.Sql.CreateConnection(), second = Db.Sql.CreateConnection();
        using (NewScope())
        {
            await first.OpenAsync();
            await second.OpenAsync();
            await second.RunAsync(Insert);
            Task sleeping = first.RunAsync("select pg_sleep(600)");
            await Assert.ThatAsync(() => second.RunAsync(Insert), Throws.InvalidOperationException);
            Transaction.Current!.Rollback();
            Assert.That(await sleeping.StateAsync(), Is.EqualTo("57014"));
            await Assert.ThatAsync(() => first.RunAsync(Insert), Throws.InstanceOf<TransactionException>());
            await Assert.ThatAsync(() => RunAsync("k"), Throws.InstanceOf<TransactionException>());
        }

        await first.RunAsync($"begin; {Insert}");
        await second.RunAsync(Insert);
        Assert.That(await CountAsync(), Is.EqualTo(1));
    }

    [Test]
    public async Task Another_resource_votes_before_an_explicitly_enlisted_connection_commits([Values] bool agrees)
    {
        await using ShardForgeConnection connection = await Db.Sql.OpenConnectionAsync();
        using CommittableTransaction transaction = new();
        connection.EnlistTransaction(transaction);
        transaction.EnlistVolatile(new Voter(agrees), EnlistmentOptions.None);
        await connection.RunAsync(Insert);
        Assert.That(transaction.Commit, agrees ? Throws.Nothing : Throws.TypeOf<TransactionAbortedException>());
        await connection.RunAsync(Insert);
        Assert.That(await CountAsync(), Is.EqualTo(agrees ? 2 : 1));
    }

    [Test]
    public async Task Every_call_of_the_key_value_API_takes_part([Values] bool completes)
    {
        await Db.PutAsync("a", "1", new WriteOptions { TimeToLive = TimeSpan.FromHours(1) });
        using (TransactionScope scope = NewScope())
        {
            await Db.AppendAsync("a", "2");
            await Task.WhenAll(Enumerable.Range(0, 20).Select(_ => Task.Run(async () => await Db.AddAsync("n", 1))));
            Assert.That((await Db.MaxAsync("n", 3), await Db.MinAsync("n", 3)), Is.EqualTo((20L, 3L)));
            await Db.WriteAsync(new WriteBatch().Put("b", "").Put("c", "").Put("d", "").Delete("n"));
            Assert.That(!await Db.CompareAndSetAsync("b", null, "x") && await Db.CompareAndSetAsync("b", "", "y"));
            await foreach ((byte[] key, _) in Db.ScanAsync("c"))
                await Db.DeleteAsync(key);
            Assert.That(await Db.DeleteRangeAsync("c", "z"), Is.EqualTo(1));
            Assert.That(await Db.GetManyAsync(["b", "c"]), Is.EqualTo(new[] { "y"u8.ToArray(), null }));
            await Assert.ThatAsync(async () => await Db.BeginTransactionAsync(), Throws.InvalidOperationException);
            if (completes)
                scope.Complete();
        }

        Assert.That((await Db.GetStringAsync("a"), await CountAsync()), Is.EqualTo(completes ? ("12", 2) : ("1", 1)));
        Assert.That((await Db.ScanEntriesAsync(KeyRange.All).FirstAsync()).ExpiresAt, Is.Not.Null);
    }

    [Test]
    public async Task Keys_join_the_transaction_of_a_context([Values] bool commits)
    {
        await using Shelf shelf = new(Db.ConnectionString);
        await using IDbContextTransaction both = await shelf.Database.BeginTransactionAsync();
        IKeyValueStore keys = await Db.GetKeyValuesAsync(both.GetDbTransaction());
        await keys.PutAsync("key", "value");
        await shelf.AddBookAsync();
        Assert.That(await CountAsync(), Is.Zero);
        await (commits ? both.CommitAsync() : both.RollbackAsync());
        await Assert.ThatAsync(async () => await keys.PutAsync("late", ""), Throws.InvalidOperationException);
        Assert.That(await CountAsync(), Is.EqualTo(commits ? 2 : 0));
    }

    [Test]
    public async Task Only_a_node_that_is_told_not_to_enlist_ignores_a_scope([Values(null, false)] bool? enlist)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false, Enlist = enlist });
        await node.RunAsync("create table t (n int)");
        using (NewScope())
        {
            await node.RunAsync("insert into t values (1)");
            await node.PutAsync("key", "value");
        }

        Assert.That(await node.RunAsync("table t"), Is.EqualTo(enlist is null ? "" : "1"));
        Assert.That(await node.GetStringAsync("key"), Is.EqualTo(enlist is null ? null : "value"));
    }

    [Test]
    public async Task A_service_does_not_join_the_scope_in_which_its_host_is_started()
    {
        HostApplicationBuilder builder = Host.CreateEmptyApplicationBuilder(settings: null);
        TaskCompletionSource written = new(TaskCreationOptions.RunContinuationsAsynchronously);
        builder.Services.AddSingleton(written).AddShardForge(new ShardForgeConfig { Durable = false })
            .AddShardForgeLeaderService<Writer>("writer");
        using IHost host = builder.Build();
        using (NewScope())
        {
            await host.StartAsync();
            await written.Task.WaitAsync(SqlCalls.Limit);
        }

        Assert.That(await host.Services.GetRequiredService<ShardForgeCluster>().GetStringAsync("key"), Is.EqualTo("value"));
        await host.StopAsync();
    }

    private static TransactionScope NewScope(TransactionScopeOption option = TransactionScopeOption.Required) =>
        new(option, TransactionScopeAsyncFlowOption.Enabled);

    // An assertion would run the disposal in a copy of the execution context.
    private static TransactionException? Catch(TransactionScope scope)
    {
        try
        {
            scope.Dispose();
            return null;
        }
        catch (TransactionException error)
        {
            return error;
        }
    }

    private async Task RunAsync(string steps)
    {
        foreach ((int index, char step) in steps.Index())
        {
            await using Shelf shelf = new(Db.ConnectionString);
            await (step == 'k' ? Db.PutAsync($"key {index}", "").AsTask() : step == 's' ? Db.RunAsync(Insert) : shelf.AddBookAsync());
        }
    }

    private async Task<int> CountAsync() =>
        await Db.ScanAsync(KeyRange.All).CountAsync() + await Db.Sql.ReadTableAsync("Books", FeedPosition.Now).CountAsync();

    private sealed class Writer(ShardForgeCluster db, TaskCompletionSource written) : BackgroundService
    {
        protected override async Task ExecuteAsync(CancellationToken stoppingToken)
        {
            await db.PutAsync("key", "value", stoppingToken);
            written.TrySetResult();
        }
    }

    private sealed class Voter(bool agrees) : IEnlistmentNotification
    {
        public void Prepare(PreparingEnlistment preparingEnlistment) =>
            (agrees ? preparingEnlistment.Prepared : (Action)preparingEnlistment.ForceRollback)();

        public void Commit(Enlistment enlistment) => enlistment.Done();

        public void Rollback(Enlistment enlistment) => enlistment.Done();

        public void InDoubt(Enlistment enlistment) => enlistment.Done();
    }
}
