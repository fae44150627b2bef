using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using ShardForge.Hosting;
using ShardForge.Testing;
using ShardForge.Tests.Cluster;
using ShardForge.Tests.Cluster.Deployment;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Hosting;

[Parallelizable(ParallelScope.All)]
public sealed class HostStopTests
{
    [Test]
    public async Task The_node_stops_in_order_and_nothing_throws_when_the_time_of_the_host_is_over()
    {
        using TestLog log = new();
        TaskCompletionSource running = new();
        await using TestHost host = await TestHost.StartAsync(services => services.AddSingleton(running)
            .AddShardForge(
                new ShardForgeConfig { Durable = false, ShardCount = 1, LoggerFactory = log }).AddShardForgeLeaderService<Stubborn>("job"));
        await running.Task.WaitAsync(SqlCalls.Limit);
        await host.Host.StopAsync(new CancellationToken(canceled: true));
        Assert.That(log.With("Node node-1")[^1], Does.EndWith("stopped"));
    }

    [Test]
    public async Task A_host_that_is_stopped_while_its_node_waits_for_peers_ends_without_an_exception()
    {
        await using ServiceCopies copies = new();
        HostApplicationBuilder builder = Host.CreateEmptyApplicationBuilder(null);
        builder.Services.AddSingleton(new TaskCompletionSource()).AddShardForge(copies.Listing(1, 2, 3)(1))
            .AddShardForgeLeaderService<Stubborn>("job");
        IHost host = builder.Build();
        IHostApplicationLifetime lifetime = host.Services.GetRequiredService<IHostApplicationLifetime>();
        Task running = host.RunAsync();
        lifetime.StopApplication();
        await running.WaitAsync(SqlCalls.Limit);
        Assert.That(copies.Log.Errors, Is.Empty);
    }

    [Test, Category("Slow")]
    public async Task Replicas_move_although_the_time_of_the_host_is_over()
    {
        await using ServiceCopies copies = new();
        Func<int, ShardForgeConfig> listing = copies.Listing(1, 2, 3, 4, 5);
        Task<TestHost> starting = Task.Run(() => TestHost.StartAsync(services => services.AddShardForge(listing(5))));
        await copies.StartAsync(listing, 1, 2, 3, 4);
        await using TestHost host = await starting;
        await copies.WriteAndVerifyAsync();
        await copies.StopAsync(4);
        await host.Host.StopAsync(new CancellationToken(canceled: true));
        Assert.That(copies.Log.With("1080:"), Is.Empty);
        await copies.WriteAndVerifyAsync();
    }

    [TestCase(typeof(InvalidDataException), BackgroundServiceExceptionBehavior.StopHost, true)]
    [TestCase(typeof(TaskCanceledException), BackgroundServiceExceptionBehavior.StopHost, true)]
    [TestCase(typeof(InvalidDataException), BackgroundServiceExceptionBehavior.Ignore, false)]
    public async Task The_last_line_says_so_if_the_exception_of_a_service_has_stopped_the_host(
        Type exception, BackgroundServiceExceptionBehavior behavior, bool isSaid)
    {
        using TestLog log = new();
        Worker worker = new();
        TestHost host = await TestHost.StartAsync(services => services.AddHostedService(_ => worker)
            .AddShardForge(new ShardForgeConfig { Durable = false, ShardCount = 1, LoggerFactory = log })
            .Configure<HostOptions>(options => options.BackgroundServiceExceptionBehavior = behavior));

        // A second stop would throw the service's exception again.
        using IHost stopped = host.Host;

        // The callbacks run in reverse order, so the host begins to stop before the node's own is called.
        host.Get<IHostApplicationLifetime>().ApplicationStopping.Register(() => worker.Stopping.Task.Wait(SqlCalls.Limit));
        Task shutdown = host.Host.WaitForShutdownAsync();
        worker.Work.SetException((Exception)Activator.CreateInstance(exception)!);
        await worker.ExecuteTask!.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        if (!isSaid)
            host.Get<IHostApplicationLifetime>().StopApplication();
        await Assert.ThatAsync(() => shutdown.WaitAsync(SqlCalls.Limit), isSaid ? Throws.TypeOf(exception) : Throws.Nothing);
        Assert.That(log.With("Node node-1")[^1],
            isSaid ? Does.Match("Worker .* majority .*BackgroundServiceExceptionBehavior") : Does.EndWith("stopped"));
    }

    [Test]
    public async Task A_host_does_not_stop_a_node_that_it_was_given()
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(new() { Nodes = 1, Durable = false });
        await using (TestHost host = await TestHost.StartAsync(services =>
            services.AddShardForge(new ShardForgeConfig { Durable = false }).AddSingleton(cluster[0])))
        {
            await host.Get<IKeyValueStore>().PutAsync("a", "1");
            await host.Get<ITransactionalStore>().PutAsync("b", "2");
        }

        Assert.That(await cluster[0].ScanAsync(KeyRange.All).CountAsync(), Is.EqualTo(2));
    }

    private sealed class Worker : BackgroundService, IHostedLifecycleService
    {
        public TaskCompletionSource Work { get; } = new();

        public TaskCompletionSource Stopping { get; } = new();

        public Task StartingAsync(CancellationToken cancellationToken) => Task.CompletedTask;

        public Task StartedAsync(CancellationToken cancellationToken) => Task.CompletedTask;

        public Task StoppingAsync(CancellationToken cancellationToken) => Task.FromResult(Stopping.TrySetResult());

        public Task StoppedAsync(CancellationToken cancellationToken) => Task.CompletedTask;

        protected override Task ExecuteAsync(CancellationToken stoppingToken) => Work.Task;
    }

    /// <summary>Throws when it is cancelled, and takes all the time that it gets to stop.</summary>
    private sealed class Stubborn(TaskCompletionSource running) : IHostedService
    {
        public Task StartAsync(CancellationToken cancellationToken)
        {
            cancellationToken.Register(static () => throw new InvalidDataException());
            running.TrySetResult();
            return Task.CompletedTask;
        }

        public Task StopAsync(CancellationToken cancellationToken) => Task.Delay(Timeout.Infinite, cancellationToken);
    }
}
