using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Hosting;

/// <summary>A started host with the defaults of .NET, so that an exception of a hosted service would stop it.</summary>
internal sealed class TestHost(IHost host) : IAsyncDisposable
{
    public IHost Host => host;

    public bool IsRunning => !Get<IHostApplicationLifetime>().ApplicationStopping.IsCancellationRequested;

    public static Task<TestHost> StartAsync(ShardForgeCluster node, Action<IServiceCollection> configure) =>
        StartAsync(services => configure(services.AddSingleton(node)));

    public static async Task<TestHost> StartAsync(Action<IServiceCollection> configure)
    {
        HostApplicationBuilder builder = Microsoft.Extensions.Hosting.Host.CreateEmptyApplicationBuilder(null);
        configure(builder.Services);
        TestHost started = new(builder.Build());
        await started.Host.StartAsync();
        return started;
    }

    public static Task UntilAsync(Func<bool> holds, string what) => SqlCalls.UntilAsync(() => Task.FromResult(holds()), what);

    /// <summary>Waits until a node reports that a service fails or waits, and returns the text.</summary>
    public static async Task<string> UntilFailingAsync(ShardForgeCluster node)
    {
        HealthProblem? found = null;
        await UntilAsync(() => (found = FindFailing(node)) is not null, "a problem of a service");
        return found!.Text;
    }

    public static HealthProblem? FindFailing(ShardForgeCluster node) =>
        node.GetStatus().ProblemDetails.FirstOrDefault(static problem => problem.Kind == HealthProblemKinds.ServiceFailing);

    public T Get<T>()
        where T : notnull => host.Services.GetRequiredService<T>();

    public async ValueTask DisposeAsync()
    {
        await host.StopAsync();
        host.Dispose();
    }
}
