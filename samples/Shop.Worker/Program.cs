// A worker on the shop's database. It stores no data: Shop.AppHost gives it the settings of a client node, and its role.
using Npgsql;
using ShardForge.Hosting;
using ShardForge.Samples.Shop;

HostApplicationBuilder builder = Host.CreateApplicationBuilder(args);
builder.AddShardForge("Store");
builder.Services.AddSingleton(_ => NpgsqlDataSource.Create(builder.Configuration.GetConnectionString("Store")!));
builder.Services.AddShardForgeLeaderTableConsumer<Pricing>("Orders", name: "pricing");
await builder.Build().RunAsync();
