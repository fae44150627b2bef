using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;

namespace ShardForge.Hosting;

/// <summary>Opens the node before any hosted service of the application starts, and stops it after all of them have stopped.</summary>
/// <remarks>
/// If the host knows only <see cref="IHostedService"/>, the node opens in registration order and stops when the container is disposed.
/// Stopping it in registration order could take it away from an earlier service that is still running. The host calls one method at a time.
/// </remarks>
internal sealed class NodeHostedService(IServiceProvider provider, ShardForgeHostingOptions options) : IHostedLifecycleService
{
    private static readonly TimeSpan s_closeLimit = TimeSpan.FromSeconds(10);

    private readonly IServiceProvider _provider = provider;
    private readonly ShardForgeHostingOptions _options = options;
    private ShardForgeCluster? _cluster;

    public Task StartingAsync(CancellationToken cancellationToken) => OpenAsync(cancellationToken);

    public Task StartAsync(CancellationToken cancellationToken) => OpenAsync(cancellationToken);

    public Task StartedAsync(CancellationToken cancellationToken) => Task.CompletedTask;

    public Task StoppingAsync(CancellationToken cancellationToken) => Task.CompletedTask;

    public Task StopAsync(CancellationToken cancellationToken) => Task.CompletedTask;

    public async Task StoppedAsync(CancellationToken cancellationToken)
    {
        if (_cluster is null)
            return;
        Task stopping = _cluster.DisposeAsync().AsTask();
        await stopping.WaitAsync(cancellationToken).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);

        // A node that is still moving replicas gets a moment to close, and to log which shards it leaves without a majority.
        if (_cluster.Node.Departure.CutShort())
            await stopping.WaitAsync(s_closeLimit, CancellationToken.None).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        await stopping.WaitAsync(cancellationToken).ConfigureAwait(false);
    }

    private async Task OpenAsync(CancellationToken cancellationToken)
    {
        if (_cluster is not null)
            return;
        // Resolving the service opens the node, unless a constructor has already asked for it.
        _cluster = _provider.GetRequiredService<ShardForgeCluster>();
        if (_options.WaitUntilReady)
            await _cluster.WaitUntilReadyAsync(cancellationToken).ConfigureAwait(false);
    }
}
