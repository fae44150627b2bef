// A worker on the shop's database. It stores no data: Shop.AppHost gives it the settings of a client node.
using ShardForge.Hosting;
using ShardForge.Samples.Shop;

HostApplicationBuilder builder = Host.CreateApplicationBuilder(args);
builder.Services.AddShardForge(builder.Configuration);
builder.Services.AddShardForgeLeaderTableConsumer<Pricing>("Orders", name: "pricing");
await builder.Build().RunAsync();
