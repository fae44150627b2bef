// Starts three copies of the shop behind http://localhost:8080, and a worker on the same database.
using Microsoft.Extensions.Configuration;

IDistributedApplicationBuilder builder = DistributedApplication.CreateBuilder(args);
int httpPort = builder.Configuration.GetValue("HttpPort", 8080);

// snippet: aspire
IResourceBuilder<ShardForgeClusterResource> cluster = builder.AddShardForge("cluster");
IResourceBuilder<ShardForgeDatabaseResource> database = cluster.AddDatabase("store", databaseName: "shop");

builder.AddDotnetProject("shop", "../Shop/Shop.csproj")
    .WithReplicas(3)
    .WithReference(database, ShardForgeRole.Storage)
    .WithHttpEndpoint(httpPort)
    .WithHttpHealthCheck("/ready")
    .WithShardForgeConsole()
    .WithEnvironment("DOTNET_ENVIRONMENT", "Development");

builder.AddDotnetProject("worker", "../Shop.Worker/Shop.Worker.csproj")
    .WithReference(database)
    .WaitFor(database);
// end

if (builder.Configuration["Data"] is { } data)
    cluster.WithDataDirectory(data);
await builder.Build().RunAsync();
