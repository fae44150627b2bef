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

// snippet: key-context
public sealed class AppDb(DbContextOptions<AppDb> options) : DbContext(options), IDataProtectionKeyContext
{
    public DbSet<DataProtectionKey> DataProtectionKeys => Set<DataProtectionKey>();
}
// end

internal static class SharedStateSnippets
{
    public static void Share(WebApplicationBuilder builder)
    {
        // snippet: shared-state
        builder.AddShardForge("app");
        builder.Services.AddDbContext<AppDb>(options => options.UseNpgsql(builder.Configuration.GetConnectionString("app")));

        builder.Services.AddDataProtection().PersistKeysToDbContext<AppDb>().SetApplicationName("shop");
        builder.Services.AddSignalR().AddShardForgeBackplane();
        builder.Services.AddShardForgeOutputCache();
        builder.Services.AddShardForgeHybridCache();
        // end
    }

    public static async Task PrepareAsync(WebApplication app, AppDb db)
    {
        // snippet: first-key
        await db.Database.OpenConnectionAsync();
        await db.Database.ExecuteSqlRawAsync("select pg_advisory_lock(1)");
        await db.Database.EnsureCreatedAsync();                 // or MigrateAsync
        app.Services.GetDataProtector("first key").Protect("");
        await db.Database.ExecuteSqlRawAsync("select pg_advisory_unlock(1)");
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
