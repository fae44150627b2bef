using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Microsoft.Extensions.Logging;
using ShardForge.Common;

namespace ShardForge.Hosting;

/// <summary>Starts an application's hosted service whenever this node is elected, and stops it when the term ends.</summary>
/// <remarks>
/// A failure of the service ends its term, and not the host. The usual cause is an outage, and a service that ended each host that it
/// moves to would take the database down with them.
/// </remarks>
internal sealed partial class LeaderHostedService(IServiceProvider provider, string name, Func<IServiceProvider, IHostedService> create)
    : BackgroundService
{
    // This is longer than the other candidates pause, so that one of them takes over.
    private static readonly TimeSpan s_failurePause = TimeSpan.FromSeconds(2);

    private readonly ILogger _logger = GuardedLoggers.Of(provider.GetService<ILoggerFactory>()).CreateLogger("ShardForge.Hosting");
    private CancellationToken _shutdownLimit;

    public override Task StopAsync(CancellationToken cancellationToken) => base.StopAsync(_shutdownLimit = cancellationToken);

    protected override async Task ExecuteAsync(CancellationToken stoppingToken)
    {
        ShardForgeCluster node = provider.GetRequiredService<ShardForgeCluster>();
        while (!stoppingToken.IsCancellationRequested)
        {
            try
            {
                await node.RunAsLeaderAsync(name, token => RunTermAsync(node.NodeId, token), stoppingToken).ConfigureAwait(false);
            }
            catch (Exception error)
            {
                if (!stoppingToken.IsCancellationRequested)
                    LogFailed(_logger, node.NodeId, name, error);
                await Task.Delay(s_failurePause, stoppingToken).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            }
        }
    }

    private async Task RunTermAsync(string nodeId, CancellationToken ended)
    {
        AsyncServiceScope scope = provider.CreateAsyncScope();
        await using (scope.ConfigureAwait(false))
        {
            IHostedService service = create(scope.ServiceProvider);
            try
            {
                LogElected(_logger, nodeId, name);
                await RunAsync(service, ended).ConfigureAwait(false);
            }
            finally
            {
                if (service is IAsyncDisposable disposable)
                    await disposable.DisposeAsync().ConfigureAwait(false);
                else
                    (service as IDisposable)?.Dispose();
            }
        }
    }

    private async Task RunAsync(IHostedService service, CancellationToken ended)
    {
        await service.StartAsync(ended).ConfigureAwait(false);
        try
        {
            if (service is BackgroundService { ExecuteTask: { } running })
                await running.WaitAsync(ended).ConfigureAwait(false);

            // A service that has finished keeps its term, or each other copy would run it too.
            await Task.Delay(Timeout.InfiniteTimeSpan, ended).ConfigureAwait(false);
        }
        finally
        {
            await service.StopAsync(_shutdownLimit).ConfigureAwait(false);
        }
    }

    [LoggerMessage(EventId = 1200, Level = LogLevel.Information, Message = "Node {Node}: was elected to run {Service}")]
    private static partial void LogElected(ILogger logger, string node, string service);

    [LoggerMessage(EventId = 1201, Level = LogLevel.Error, Message = "Node {Node}: {Service} failed; a new leader will be elected for it")]
    private static partial void LogFailed(ILogger logger, string node, string service, Exception error);
}
