using Microsoft.EntityFrameworkCore;
using Microsoft.EntityFrameworkCore.Infrastructure;
using Microsoft.EntityFrameworkCore.Migrations;

namespace ShardForge.Samples.Shop;

internal sealed record Product(string Id, decimal Price);

internal sealed class Order
{
    public Guid Id { get; init; }

    public required string Product { get; init; }

    public int? Invoice { get; set; }
}

internal sealed class Store(DbContextOptions<Store> options) : DbContext(options)
{
    public DbSet<Product> Products => Set<Product>();

    public DbSet<Order> Orders => Set<Order>();

    /// <summary>Applies the pending migrations. All copies call this when they start, and take turns.</summary>
    public async Task MigrateAsync()
    {
        Database.SetCommandTimeout(TimeSpan.FromMinutes(10));
        await Database.OpenConnectionAsync();
        await Database.ExecuteSqlRawAsync("select pg_advisory_lock(1)");
        await Database.MigrateAsync();
        await Database.ExecuteSqlRawAsync("select pg_advisory_unlock(1)");
    }
}

[DbContext(typeof(Store))]
[Migration("20260101000000_Initial")]
internal sealed class Initial : Migration
{
    protected override void Up(MigrationBuilder migrationBuilder) => migrationBuilder.Sql(
        """
        create table "Products" ("Id" text primary key, "Price" numeric not null);
        create table "Orders" ("Id" uuid primary key, "Product" text not null, "Invoice" int);
        create index on "Orders" ("Invoice");
        """);
}
