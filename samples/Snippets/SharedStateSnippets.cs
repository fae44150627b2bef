using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.DataProtection;
using Microsoft.AspNetCore.DataProtection.EntityFrameworkCore;
using Microsoft.AspNetCore.Http.Connections;
using Microsoft.AspNetCore.SignalR.Client;
using Microsoft.EntityFrameworkCore;
using Microsoft.Extensions.Configuration;
using Microsoft.Extensions.DependencyInjection;
using ShardForge.Hosting;

namespace ShardForge.Samples;

public sealed class AppDb(DbContextOptions<AppDb> options) : DbContext(options), IDataProtectionKeyContext
{
    public DbSet<DataProtectionKey> DataProtectionKeys => Set<DataProtectionKey>();
}

internal static class SharedStateSnippets
{
    public static void Share(WebApplicationBuilder builder)
    {
        // snippet: shared-state
        builder.AddShardForge("app");
        builder.Services.AddDbContext<AppDb>(options => options.UseNpgsql(builder.Configuration.GetConnectionString("app")));

        builder.Services.AddShardForgeDataProtection("shop");
        builder.Services.AddSignalR().AddShardForgeBackplane();
        builder.Services.AddShardForgeOutputCache();
        builder.Services.AddShardForgeHybridCache();
        // end
    }

    public static void MoveKeys(WebApplicationBuilder builder)
    {
        // snippet: moved-keys
        builder.Services.AddShardForgeDataProtection("shop").PersistKeysToDbContext<AppDb>();
        // end
    }

    public static HubConnection Connect(string url)
    {
        // snippet: hub-client
        HubConnection hub = new HubConnectionBuilder()
            .WithUrl(url, HttpTransportType.WebSockets, options => options.SkipNegotiation = true)
            .WithAutomaticReconnect()
            .Build();
        // end
        return hub;
    }
}
