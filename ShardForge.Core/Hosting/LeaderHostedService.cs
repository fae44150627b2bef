using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using ShardForge.Node.Services;

namespace ShardForge.Hosting;

/// <summary>Starts an application's hosted service whenever this node is elected, and stops it when the term ends.</summary>
internal sealed class LeaderHostedService(IServiceProvider provider, string name, Func<IServiceProvider, IHostedService> create)
    : SupervisedService(provider, name, isElected: true)
{
    protected override async Task RunAsync(ServiceEntry entry, CancellationToken ended)
    {
        AsyncServiceScope scope = Provider.CreateAsyncScope();
        await using (scope.ConfigureAwait(false))
        {
            IHostedService service = create(scope.ServiceProvider);
            try
            {
                await RunAsync(service, ended).ConfigureAwait(false);
            }
            finally
            {
                await DisposeOfAsync(service).ConfigureAwait(false);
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
            await service.StopAsync(ShutdownLimit).ConfigureAwait(false);
        }
    }
}
