using Microsoft.EntityFrameworkCore;

namespace ShardForge.Tests.Shop.Suite;

/// <summary>Twenty tables. Each has an identity key and a unique name, and each foreign key has an index.</summary>
internal sealed class Firm(DbContextOptions options) : DbContext(options)
{
    protected override void OnModelCreating(ModelBuilder modelBuilder)
    {
        foreach (Type table in typeof(Row).Assembly.GetTypes().Where(type => type.BaseType == typeof(Row)))
            modelBuilder.Entity(table).HasIndex(nameof(Row.Name)).IsUnique();
    }
}

internal abstract class Row
{
    public int Id { get; set; }
    public string Name { get; set; } = Guid.NewGuid().ToString();
    public DateTime Created { get; set; } = DateTime.UtcNow;
    public int Amount { get; set; }
}

internal sealed class Country : Row;
internal sealed class Category : Row;
internal sealed class Carrier : Row;
internal sealed class Coupon : Row;
internal sealed class Department : Row;
internal sealed class Customer : Row { public required Country Country { get; set; } public List<Sale> Sales { get; } = []; }
internal sealed class Address : Row { public required Customer Customer { get; set; } }
internal sealed class Supplier : Row { public required Country Country { get; set; } }
internal sealed class Product : Row { public required Category Category { get; set; } public Supplier? Supplier { get; set; } }
internal sealed class Warehouse : Row { public required Country Country { get; set; } }
internal sealed class Stock : Row { public required Warehouse Warehouse { get; set; } public required Product Product { get; set; } }
internal sealed class Employee : Row { public required Department Department { get; set; } }

internal sealed class Sale : Row
{
    public required Customer Customer { get; set; }
    public Coupon? Coupon { get; set; }
    public List<Item> Items { get; } = [];
}

internal sealed class Item : Row { public Sale Sale { get; set; } = null!; public required Product Product { get; set; } }
internal sealed class Invoice : Row { public required Sale Sale { get; set; } }
internal sealed class Payment : Row { public required Invoice Invoice { get; set; } }
internal sealed class Refund : Row { public required Payment Payment { get; set; } }
internal sealed class Shipment : Row { public required Sale Sale { get; set; } public required Carrier Carrier { get; set; } }
internal sealed class Review : Row { public required Product Product { get; set; } public required Customer Customer { get; set; } }
internal sealed class Ticket : Row { public required Customer Customer { get; set; } public Employee? Employee { get; set; } }
