using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Microsoft.Extensions.Logging;
using Microsoft.Extensions.Options;
using ShardForge.Common;
using ShardForge.Hosting.Connections;

namespace ShardForge.Hosting;

/// <summary>Opens the node before any hosted service of the application starts, and stops it after all of them have stopped.</summary>
/// <remarks>
/// If the host knows only <see cref="IHostedService"/>, the node opens in registration order and stops when the container is disposed.
/// Stopping it in registration order could take it away from an earlier service that is still running. The host calls one method at a time.
/// <para>A node that the container was given, as by a test, is never stopped.</para>
/// </remarks>
internal sealed class NodeHostedService(IServiceProvider provider, ShardForgeHostingOptions options) : IHostedLifecycleService
{
    private readonly IServiceProvider _provider = provider;
    private readonly ShardForgeHostingOptions _options = options;
    private ShardForgeCluster? _cluster, _own;
    private HostedDatabase? _hosted;
    private volatile bool _wasStoppedDirectly;
    private CancellationToken _applicationStopping;

    public Task StartingAsync(CancellationToken cancellationToken) => OpenAsync(cancellationToken);

    public Task StartAsync(CancellationToken cancellationToken) => OpenAsync(cancellationToken);

    public Task StartedAsync(CancellationToken cancellationToken) => Task.CompletedTask;

    // Replicas move while the web server finishes its requests, which may take all of the host's time.
    public Task StoppingAsync(CancellationToken cancellationToken)
    {
        // If the application is stopping already, its callbacks may still be running on another thread.
        _wasStoppedDirectly = !_applicationStopping.IsCancellationRequested;
        _own?.Node.BeginStop();
        return Task.CompletedTask;
    }

    public Task StopAsync(CancellationToken cancellationToken) => Task.CompletedTask;

    // The token is ignored. The node's stop has limits of its own, and an exception here would abort the process in the middle of it.
    public async Task StoppedAsync(CancellationToken cancellationToken)
    {
        if (_hosted is not null)
            await _hosted.CloseAsync().ConfigureAwait(false);
        if (_own is not { } node)
            return;
        try
        {
            await node.DisposeAsync().ConfigureAwait(false);
        }
        catch (Exception error)
        {
            ILogger logger = GuardedLoggers.Of(node.Node.Config.LoggerFactory).CreateLogger("ShardForge.Hosting");
            SupervisedService.LogFailedToStop(logger, node.NodeId, "the node", error);
        }
    }

    private async Task OpenAsync(CancellationToken cancellationToken)
    {
        if (_cluster is not null)
            return;
        _hosted = _provider.GetService<HostedDatabase>();
        _hosted?.Attach(_provider);

        // Resolving the service opens the node, unless a constructor has already asked for it.
        _cluster = _provider.GetRequiredService<ShardForgeCluster>();
        _cluster.Listeners.WaitLongForCluster(false);
        _own = _cluster == _provider.GetRequiredService<OpenedNode>().Node ? _cluster : null;
        if (_own is not null)
            _hosted?.Announce(_own);
        IHostApplicationLifetime? lifetime = _provider.GetService<IHostApplicationLifetime>();
        if (_own is { } own && lifetime is not null && !IgnoresExceptions())
        {
            BackgroundService[] services = [.. _provider.GetServices<IHostedService>().OfType<BackgroundService>()];
            _applicationStopping = lifetime.ApplicationStopping;
            _applicationStopping.Register(() => NoteCauseOfStop(own, services));
        }

        try
        {
            if (!_options.WaitUntilReady)
                return;
            await _cluster.WaitUntilReadyAsync(cancellationToken).ConfigureAwait(false);
            if (_hosted is not null)
                await _hosted.StartAsync(_cluster, cancellationToken).ConfigureAwait(false);
        }
        catch (OperationCanceledException) when (lifetime is { ApplicationStopping.IsCancellationRequested: true })
        {
            // The host was told to stop while the node waited for its peers, which is no failure.
        }
    }

    // The host calls this as soon as a service fails, before it stops the others. To it, a timeout that cancels a service is a failure too.
    private void NoteCauseOfStop(ShardForgeCluster node, BackgroundService[] services)
    {
        BackgroundService? failed = Array.Find(services, static each => each.ExecuteTask is { IsFaulted: true } or { IsCanceled: true });
        if (failed is not null && !_wasStoppedDirectly)
            node.Node.Departure.FailedService = failed.GetType().ToString();
    }

    // HostOptions is in the package of the host itself, which the library does not reference.
    private bool IgnoresExceptions() => Type.GetType("Microsoft.Extensions.Options.IOptions`1[[Microsoft.Extensions.Hosting.HostOptions, "
            + "Microsoft.Extensions.Hosting]], Microsoft.Extensions.Options") is { } type
        && _provider.GetService(type) is IOptions<object> host
        && Type.GetType("Microsoft.Extensions.Hosting.HostOptions, Microsoft.Extensions.Hosting")
            ?.GetProperty("BackgroundServiceExceptionBehavior")?.GetValue(host.Value)?.ToString() == "Ignore";
}

/// <summary>Remembers the node that a container has opened, which may not be the one that it resolves.</summary>
internal sealed class OpenedNode
{
    public ShardForgeCluster? Node { get; set; }
}
