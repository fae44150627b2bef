using Microsoft.EntityFrameworkCore;

namespace ShardForge.Samples;

/// <summary>The example of a model that scales without a change.</summary>
public static class UnchangedModel
{
    // snippet: scale-unchanged-model
    public sealed class Customer
    {
        public int Id { get; set; }

        public decimal Balance { get; set; }
    }

    public sealed class Order
    {
        public long Id { get; set; }

        public required Customer Customer { get; set; }

        public IList<OrderLine> Lines { get; } = [];
    }

    public sealed class OrderLine
    {
        public long Id { get; set; }

        public long OrderId { get; set; }

        public int Quantity { get; set; }
    }
    // end

    public sealed class Shop(string connectionString) : DbContext
    {
        public DbSet<Customer> Customers => Set<Customer>();

        public DbSet<Order> Orders => Set<Order>();

        protected override void OnConfiguring(DbContextOptionsBuilder optionsBuilder) => optionsBuilder.UseNpgsql(connectionString);
    }

    public static async Task SpreadAsync(Shop shop)
    {
        // snippet: scale-unchanged
        await shop.Database.ExecuteSqlRawAsync("alter database shop colocation by_parent");
        // end
    }

    public static async Task<Order> OrderAsync(Shop shop, int customerId)
    {
        // snippet: scale-unchanged-order
        Customer customer = await shop.Customers.SingleAsync(each => each.Id == customerId);
        customer.Balance -= 30;
        Order order = new() { Customer = customer, Lines = { new() { Quantity = 1 }, new() { Quantity = 2 } } };
        shop.Orders.Add(order);
        await shop.SaveChangesAsync();      // commits in the customer's shard
        // end
        return order;
    }
}

/// <summary>The example of a model that has the tenant in each key.</summary>
public static class TenantModel
{
    // snippet: scale-tenant-model
    public sealed class Tenant
    {
        public int Id { get; set; }
    }

    public sealed class Invoice
    {
        public int TenantId { get; set; }

        public long Id { get; set; }

        public decimal Total { get; set; }
    }

    public sealed class Billing(string connectionString) : DbContext
    {
        public DbSet<Tenant> Tenants => Set<Tenant>();

        public DbSet<Invoice> Invoices => Set<Invoice>();

        protected override void OnConfiguring(DbContextOptionsBuilder optionsBuilder) => optionsBuilder.UseNpgsql(connectionString);

        // A key that begins with a foreign key places the row with the row that it references.
        protected override void OnModelCreating(ModelBuilder modelBuilder) => modelBuilder.Entity<Invoice>(static invoices =>
        {
            invoices.HasKey(each => new { each.TenantId, each.Id });
            invoices.Property(each => each.Id).UseIdentityByDefaultColumn();
            invoices.HasOne<Tenant>().WithMany().HasForeignKey(each => each.TenantId);
        });
    }
    // end

    public static async Task<Invoice> BillAsync(string connectionString, int tenantId)
    {
        // snippet: scale-tenant-request
        await using Billing billing = new(connectionString);
        Invoice invoice = new() { TenantId = tenantId, Total = 30 };
        billing.Invoices.Add(invoice);
        await billing.SaveChangesAsync();   // commits in the tenant's shard alone
        // end
        return invoice;
    }
}
