// A web shop whose copies are its database. docs/deploying.md says how to run it with Aspire, Docker Compose and Kubernetes.
using Microsoft.EntityFrameworkCore;
using Microsoft.Extensions.Caching.Hybrid;
using ShardForge;
using ShardForge.Hosting;
using ShardForge.Samples.Shop;

WebApplicationBuilder builder = WebApplication.CreateBuilder(args);
// snippet: shop
builder.Services.AddShardForge(builder.Configuration);
builder.Services.AddDbContext<Store>((services, ef) => ef.UseNpgsql(services.GetRequiredService<ShardForgeCluster>().ConnectionString));
builder.Services.AddHealthChecks().AddShardForgeLiveness(tags: ["live"]).AddShardForge(tags: ["ready"]);
builder.Services.AddShardForgeLeaderService<Invoicing>();
// end
builder.Services.AddHostedService<CacheInvalidation>().AddHybridCache();

WebApplication app = builder.Build();
app.MapHealthChecks("/live", new() { Predicate = static check => check.Tags.Contains("live") });
app.MapHealthChecks("/ready", new() { Predicate = static check => check.Tags.Contains("ready") });

app.MapPut("/products/{name}/{price}", static (string name, decimal price, Store store) => store.Database.ExecuteSqlAsync(
    $"""insert into "Products" values ({name}, {price}) on conflict ("Id") do update set "Price" = {price}"""));
app.MapGet("/products/{name}", static async (string name, Store store, HybridCache cache) =>
    await cache.GetOrCreateAsync(name, token => store.Products.FindAsync([name], token), tags: [$"product {name}"]) is { } product
        ? Results.Ok(product.Price) : Results.NotFound());
app.MapPost("/orders/{product}", static async (string product, Store store) =>
{
    Order order = store.Orders.Add(new Order { Product = product }).Entity;
    await store.SaveChangesAsync();
    return order.Id;
});
app.MapGet("/orders", static (Store store) => store.Orders.OrderBy(order => order.Invoice).ToListAsync());

await using (AsyncServiceScope scope = app.Services.CreateAsyncScope())
    await scope.ServiceProvider.GetRequiredService<Store>().MigrateAsync();
await app.RunAsync();
