using System.ComponentModel.DataAnnotations;
using Microsoft.EntityFrameworkCore;

namespace ShardForge.Tests.Clients.EntityFramework;

/// <summary>A model with what applications commonly map: relations, inheritance, JSON, arrays, generated values, a row version.</summary>
internal sealed class Shop(Server server) : DbContext
{
    public static readonly DateTime Opening = new(2026, 1, 1, 8, 0, 0, DateTimeKind.Utc);

    public DbSet<Customer> Customers => Set<Customer>();

    public DbSet<Order> Orders => Set<Order>();

    public DbSet<Product> Products => Set<Product>();

    protected override void OnConfiguring(DbContextOptionsBuilder optionsBuilder) => optionsBuilder.UseNpgsql(
        server.ConnectionString, static npgsql => npgsql.EnableRetryOnFailure(5, TimeSpan.FromMilliseconds(50), errorCodesToAdd: null));

    protected override void OnModelCreating(ModelBuilder modelBuilder)
    {
        modelBuilder.Entity<Customer>(static customer =>
        {
            customer.HasIndex(each => each.Name).IsUnique();
            customer.HasIndex(each => new { each.City, each.Born }).IsDescending(false, true).HasFilter("\"City\" IS NOT NULL");
            customer.OwnsOne(each => each.Profile, static profile => profile.ToJson().OwnsMany(each => each.Phones));
        });
        modelBuilder.Entity<Order>(static order =>
        {
            order.ToTable("Orders", "sales", static table => table.HasCheckConstraint("positive", "\"Count\" > 0"));
            order.Property(each => each.Price).HasPrecision(10, 2).HasComment("Of one piece");
            order.Property(each => each.Total).HasComputedColumnSql("\"Price\" * \"Count\"", stored: true);
            order.Property(each => each.Note).HasDefaultValue("none");
            order.HasMany(each => each.Products).WithMany();
        });
        modelBuilder.Entity<Book>();
    }

    public async Task<string> FillAsync()
    {
        await Database.EnsureCreatedAsync();
        Product[] products = [.. Enumerable.Range(1, 6).Select(static i => i % 2 == 0
            ? new Book { Id = new Guid(i, 0, 0, new byte[8]), Weight = i / 4.0, Pages = 100 * i }
            : new Product { Id = new Guid(i, 0, 0, new byte[8]), Weight = i / 4.0, Picture = [1, (byte)i] })];
        string[] names = ["Ann", "Bob", "Çelik", "dora", "O'Neil", " Fay ", "50%", "Hans"];
        Customers.AddRange(names.Select((name, i) => new Customer
        {
            Name = name,
            City = (i % 3) switch { 0 => "Oslo", 1 => "Lima", _ => null },
            Born = new DateOnly(1970 + (4 * i), i + 1, 28),
            Scores = [.. Enumerable.Range(i, i % 4)],
            Profile = new() { Level = i % 3, Phones = [.. Enumerable.Range(0, i % 3).Select(n => new Phone { Number = $"{i}-{n}" })] },
            Orders = [.. Enumerable.Range(0, i % 5).Select(n => new Order
            {
                Price = 1.25m * (i + n + 1),
                Count = n + 1,
                Placed = Opening.AddHours((400 * i) + (7 * n)),
                Delay = TimeSpan.FromMinutes(45 * n),
                Products = [products[n], products[5]],
            })],
        }));
        return $"{await SaveChangesAsync()} rows";
    }
}

internal sealed class Customer
{
    public int Id { get; set; }

    [MaxLength(40)]
    public string Name { get; set; } = "";

    public string? City { get; set; }

    public DateOnly Born { get; set; }

    public List<int> Scores { get; set; } = [];

    public Profile Profile { get; set; } = new();

    public List<Order> Orders { get; set; } = [];

    [Timestamp]
    [System.Text.Json.Serialization.JsonIgnore]
    public uint Version { get; set; }
}

internal sealed class Profile
{
    public int Level { get; set; }

    public List<Phone> Phones { get; set; } = [];
}

internal sealed class Phone
{
    public string Number { get; set; } = "";
}

internal sealed class Order
{
    public long Id { get; set; }

    public Customer Customer { get; set; } = null!;

    public decimal Price { get; set; }

    public int Count { get; set; }

    public decimal Total { get; set; }

    public string? Note { get; set; }

    public DateTime Placed { get; set; }

    public TimeSpan Delay { get; set; }

    public List<Product> Products { get; set; } = [];
}

internal class Product
{
    public Guid Id { get; set; }

    public double Weight { get; set; }

    public byte[]? Picture { get; set; }
}

internal sealed class Book : Product
{
    public int Pages { get; set; }
}
