using Microsoft.AspNetCore.Server.Kestrel.Core;
using ShardForge.Hosting;

// A node that serves TiKV's RawKV clients at 127.0.0.1:2379 until Ctrl+C. It keeps its data in memory unless DataDirectory is set.
WebApplicationBuilder builder = WebApplication.CreateBuilder(args);

// snippet: tikv
builder.Services.AddShardForge(builder.Configuration);
builder.Services.AddShardForgeTiKv(new() { TrustLocal = true });
builder.WebHost.ConfigureKestrel(kestrel => kestrel.ListenLocalhost(2379, endpoint => endpoint.Protocols = HttpProtocols.Http2));

WebApplication app = builder.Build();
app.MapShardForgeTiKv();
// end

await app.RunAsync();
