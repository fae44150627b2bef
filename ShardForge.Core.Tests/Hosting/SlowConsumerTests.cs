using System.Collections.Concurrent;
using Microsoft.Extensions.DependencyInjection;
using ShardForge.Hosting;
using ShardForge.Sql;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Hosting;

/// <summary>Tests the calls of a table consumer that takes its time.</summary>
[Parallelizable(ParallelScope.All)]
public sealed class SlowConsumerTests
{
    [Test, Category("Slow")]
    public async Task A_call_ends_before_its_scope_and_the_next_call_and_is_repeated_if_it_fails_late([Values] bool isOne)
    {
        await using ShardForgeCluster node = await OpenAsync();
        Script script = new();
        await using TestHost host = await StartAsync(node, script, isOne);
        script.Consuming = async () =>
        {
            script.Consuming = null;
            await Task.Delay(100);
            script.Events.Enqueue("fails");
            throw new InvalidDataException("out of order");
        };
        await InsertAsync(node, 1);
        await InsertAsync(node, 2);
        await TestHost.UntilAsync(() => script.Events.Count >= 9, "three calls");
        Assert.That(script.Events, Is.EqualTo(["reset", "end", "1", "fails", "end", "1", "end", "2", "end"]));
    }

    [Test, Category("Slow")]
    public async Task A_backlog_is_not_delivered_while_its_database_has_another_name([Values] bool isOne)
    {
        await using ShardForgeCluster node = await OpenAsync();
        Script script = new();
        await using TestHost host = await StartAsync(node, script, isOne);
        TaskCompletionSource renamed = new(TaskCreationOptions.RunContinuationsAsynchronously);
        script.Ending = renamed.Task;
        try
        {
            await InsertAsync(node, 1);
            await InsertAsync(node, 2);
            await TestHost.UntilAsync(() => script.Events.Count >= 4, "the call for the first row has ended");
            await node.RunAsync("alter database shop rename to away");
        }
        finally
        {
            renamed.SetResult();
        }

        await Task.Delay(200);
        Assert.That(script.Events, Is.EqualTo(["reset", "end", "1", "end"]));
        await node.RunAsync("alter database away rename to shop");
        await TestHost.UntilAsync(() => script.Events.Count >= 6, "the second row");
        Assert.That(script.Events, Is.EqualTo(["reset", "end", "1", "end", "2", "end"]));
    }

    private static async Task<ShardForgeCluster> OpenAsync()
    {
        ShardForgeCluster node = await ShardForgeCluster.OpenAsync(
            new() { Durable = false, ShardCount = 1, OperationTimeout = SqlCalls.Limit });
        await node.RunAsync("create database shop");
        await RunAsync(node, "create table t (id int primary key)");
        return node;
    }

    private static Task InsertAsync(ShardForgeCluster node, int id) => RunAsync(node, $"insert into t values ({id})");

    private static async Task RunAsync(ShardForgeCluster node, string text)
    {
        await using ShardForgeConnection connection = await node.Sql.ForDatabase("shop").OpenConnectionAsync();
        await connection.RunAsync(text);
    }

    private static async Task<TestHost> StartAsync(ShardForgeCluster node, Script script, bool isOne)
    {
        TableConsumerOptions options = new() { Database = "shop", BatchSize = 1 };
        TestHost host = await TestHost.StartAsync(node, services => _ = isOne
            ? services.AddSingleton(script).AddScoped<Scoped>().AddShardForgeLeaderTableConsumer<Consumer>("t", "slow", options)
            : services.AddSingleton(script).AddScoped<Scoped>().AddShardForgeTableConsumer<Consumer>("t", options));
        await TestHost.UntilAsync(() => script.Events.Count >= 2, "the reset");
        return host;
    }

    private sealed class Script
    {
        public ConcurrentQueue<string> Events { get; } = new();

        public Func<Task>? Consuming { get; set; }

        /// <summary>Holds up the disposal of a call's scope, which follows its commit.</summary>
        public Task Ending { get; set; } = Task.CompletedTask;
    }

    private sealed class Scoped(Script script) : IAsyncDisposable
    {
        public Script Script => script;

        public ValueTask DisposeAsync()
        {
            Task ending = script.Ending;
            script.Events.Enqueue("end");
            return new(ending);
        }
    }

    private sealed class Consumer(Scoped scoped) : ITableConsumer
    {
        public Task ConsumeAsync(TableChangeSet set, CancellationToken cancellationToken)
        {
            scoped.Script.Events.Enqueue(set.IsReset ? "reset" : string.Join(' ', set.Changes.Select(static change => change.Row["id"])));
            return scoped.Script.Consuming?.Invoke() ?? Task.CompletedTask;
        }
    }
}
