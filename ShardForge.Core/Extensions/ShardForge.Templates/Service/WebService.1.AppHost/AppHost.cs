// Starts three copies of the service as one cluster. Aspire's proxy passes each connection to one of them.
IDistributedApplicationBuilder builder = DistributedApplication.CreateBuilder(args);

IResourceBuilder<ShardForgeDatabaseResource> database = builder.AddShardForge("cluster").AddDatabase("app");

builder.AddDotnetProject("web", "../WebService.1/WebService.1.csproj")
    .WithReplicas(3)
    .WithReference(database, ShardForgeRole.Storage)
    .WithHttpHealthCheck("/ready")
    .WithShardForgeConsole();

// A worker that references the package ShardForge.Core and calls builder.AddShardForge("app") is a client node on the same database:
// builder.AddDotnetProject("worker", "../Worker/Worker.csproj").WithReference(database).WaitFor(database);

await builder.Build().RunAsync();
