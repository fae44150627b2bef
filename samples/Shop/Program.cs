// A web shop whose copies are its database. docs/aspire.md and docs/deploying.md say how to run several.
using Microsoft.EntityFrameworkCore;
using ShardForge.Hosting;
using ShardForge.Samples.Shop;

WebApplicationBuilder builder = WebApplication.CreateBuilder(args);
// snippet: shop
builder.AddShardForge("Store");
builder.Services.AddDbContext<Store>(ef => ef.UseNpgsql(builder.Configuration.GetConnectionString("Store")));
builder.Services.AddHealthChecks().AddShardForgeLiveness(tags: ["live"]).AddShardForge(tags: ["ready"]);
builder.Services.AddShardForgeLeaderService<Invoicing>("invoicing");
// end
// snippet: table-cache
builder.Services.AddShardForgeTableCache<string, Product>(
    "Products", static (services, name, token) => services.GetRequiredService<Store>().Products.FindAsync([name], token));
// end

WebApplication app = builder.Build();
app.MapHealthChecks("/live", new() { Predicate = static check => check.Tags.Contains("live") });
app.MapHealthChecks("/ready", new() { Predicate = static check => check.Tags.Contains("ready") });
if (app.Environment.IsDevelopment())
    app.MapShardForgeConsole();

// snippet: table-cache
app.MapGet("/products/{name}", static async (string name, TableCache<string, Product> cache) =>
    await cache.GetAsync(name) is { } product ? Results.Ok(product.Price) : Results.NotFound());
app.MapPut("/products/{name}/{price}", static async (string name, decimal price, Store store, TableCache<string, Product> cache) =>
{
    int count = await store.Database.ExecuteSqlAsync(
        $"""insert into "Products" values ({name}, {price}) on conflict ("Id") do update set "Price" = {price}""");
    await cache.CatchUpAsync();     // from now on, this copy shows the new price
    return count;
});
// end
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
