// snippet: web-host
using Microsoft.AspNetCore.Diagnostics.HealthChecks;
using ShardForge;
using ShardForge.Hosting;
// end
using ShardForge.Samples.HostedService;

// A web application with a node counts a visit, calls its own health checks and exits. With --Serve=true it runs until Ctrl+C.
// Settings come from appsettings.json, environment variables or the command line: --ShardForge:DataDirectory=/tmp/visits keeps the count.
// snippet: web-host
WebApplicationBuilder builder = WebApplication.CreateBuilder(args);
builder.Services.AddShardForge(builder.Configuration, new ShardForgeHostingOptions { WaitUntilReady = false });
builder.Services.AddHealthChecks().AddShardForgeLiveness(tags: ["live"]).AddShardForge(tags: ["ready"]);
// end
builder.Services.AddSingleton<VisitCounter>();
builder.Services.AddHostedService(static provider => provider.GetRequiredService<VisitCounter>());

// snippet: web-host
WebApplication app = builder.Build();
app.MapHealthChecks("/live", new HealthCheckOptions { Predicate = static check => check.Tags.Contains("live") });
app.MapHealthChecks("/ready", new HealthCheckOptions { Predicate = static check => check.Tags.Contains("ready") });
// end
app.MapGet("/", static async (ShardForgeCluster db, CancellationToken token) => $"visit {await db.AddAsync("visits", 1, token)}");

await app.StartAsync();
if (builder.Configuration.GetValue<bool>("Serve"))
{
    Console.WriteLine($"serving on {app.Urls.First()}");
    await app.WaitForShutdownAsync();
    return;
}

await app.Services.GetRequiredService<VisitCounter>().ExecuteTask!;
using HttpClient client = new() { BaseAddress = new Uri(app.Urls.First()) };
Console.WriteLine($"/live: {await client.GetStringAsync("/live")}, /ready: {await client.GetStringAsync("/ready")}");
await app.StopAsync();
