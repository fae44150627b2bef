using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.SignalR;
using Microsoft.Extensions.Caching.Hybrid;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Logging;
using ShardForge.Hosting;

namespace ShardForge.Tests.AspNetCore;

/// <summary>A host on a node of a test cluster, with a connection string for each of its databases.</summary>
internal sealed class Tenant : IAsyncDisposable
{
    private readonly DirectoryInfo _folder = Directory.CreateTempSubdirectory("tenant-");
    private readonly WebApplication _app;

    public Tenant(ShardForgeCluster node, string databases, string? databaseOfHubs = null)
    {
        WebApplicationBuilder builder = WebApplication.CreateSlimBuilder();
        builder.Logging.ClearProviders();
        builder.Configuration["ShardForge:SocketDirectory"] = Path.Combine(_folder.FullName, "socket");
        builder.Configuration["ConnectionStrings:other"] = $"Database={_folder.Name}";
        builder.Services.AddSingleton(node);
        foreach ((int index, string database) in databases.Split(' ').Index())
        {
            builder.Configuration[$"ConnectionStrings:db{index}"] = $"Database={database}";
            builder.AddShardForge($"db{index}");
        }

        builder.Services.AddSignalR().AddShardForgeBackplane(databaseOfHubs);
        builder.Services.AddShardForgeOutputCache().AddShardForgeHybridCache();
        _app = builder.Build();
    }

    public IServiceProvider Services => _app.Services;

    public HubLifetimeManager<Relay> Hub => Services.GetRequiredService<HubLifetimeManager<Relay>>();

    public HybridCache Cache => Services.GetRequiredService<HybridCache>();

    public async ValueTask DisposeAsync()
    {
        await _app.DisposeAsync();
        _folder.Delete(recursive: true);
    }
}
