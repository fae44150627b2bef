using Dapper;
using EFCore.BulkExtensions;
using LinqToDB;
using LinqToDB.Data;
using LinqToDB.Mapping;
using LinqToDB.Tools;
using Microsoft.EntityFrameworkCore;
using Npgsql;

namespace ShardForge.Tests.Libraries;

/// <summary>Libraries that save many objects at once give each the id of its own row, also with <c>colocation by_parent</c>.</summary>
public sealed class GeneratedIdTests
{
    private const int Customers = 20;

    private static readonly Func<string, List<Order>, Task>[] s_savers =
        [SaveWithEfCoreAsync, SaveWithBulkExtensionsAsync, SaveWithLinq2DbAsync, SaveWithDapperAsync];

    [Test]
    public async Task Each_object_gets_the_id_of_its_own_row()
    {
        await using Deployment deployment = await Deployment.StartAsync();
        await deployment.QueryAsync($"""
            create table customers (id serial primary key); insert into customers select from generate_series(1, {Customers});
            create table "Orders" ("Id" serial primary key, "CustomerId" int not null references customers, "Label" int not null);
            create index on "Orders" ("CustomerId")
            """);
        if (await deployment.QueryAsync("select version() like '%ShardForge%'") == bool.TrueString)
            await deployment.QueryAsync($"alter database {await deployment.QueryAsync("select current_database()")} colocation by_parent");
        await using NpgsqlConnection reader = new(deployment[0]);
        for (int turn = 0; turn < s_savers.Length * Deployment.Count; turn++)
        {
            List<Order> orders =
                [.. Enumerable.Range(100 * turn, 100).Select(static n => new Order { CustomerId = (7 * n % Customers) + 1, Label = n })];
            Func<string, List<Order>, Task> save = s_savers[turn / Deployment.Count];
            await save(deployment[turn % Deployment.Count], orders);
            IEnumerable<int> stored = await reader.QueryAsync<int>(
                """select "Id" from "Orders" where "Label" >= @Label order by "Label" """, new { orders[0].Label });
            Assert.That(orders.Select(static order => order.Id), Is.EqualTo(stored).And.Ordered, save.Method.Name);
        }
    }

    // It sends one insert for each object in a batch.
    private static async Task SaveWithEfCoreAsync(string connectionString, List<Order> orders)
    {
        await using Shop shop = new(connectionString);
        shop.Orders.AddRange(orders);
        await shop.SaveChangesAsync();
    }

    // It copies the objects into a staging table, inserts from there without ORDER BY, and pairs the returned rows by position.
    private static async Task SaveWithBulkExtensionsAsync(string connectionString, List<Order> orders)
    {
        await using Shop shop = new(connectionString);
        await shop.BulkInsertAsync(orders, new BulkConfig { SetOutputIdentity = true });
    }

    // It draws the ids with nextval, and then copies the rows.
    private static async Task SaveWithLinq2DbAsync(string connectionString, List<Order> orders)
    {
        await using DataConnection connection = new(new DataOptions().UsePostgreSQL(connectionString));
        await connection.BulkCopyAsync(new BulkCopyOptions { KeepIdentity = true }, await orders.RetrieveIdentityAsync(connection));
    }

    // Dapper pairs nothing itself. This is what SQLAlchemy does, which sorts the ids.
    private static async Task SaveWithDapperAsync(string connectionString, List<Order> orders)
    {
        await using NpgsqlConnection connection = new(connectionString);
        IEnumerable<int> ids = await connection.QueryAsync<int>("""
            insert into "Orders" ("CustomerId", "Label") select * from unnest(@customers, @labels) order by 2 returning "Id"
            """, new
        {
            customers = orders.Select(static order => order.CustomerId).ToArray(),
            labels = orders.Select(static order => order.Label).ToArray(),
        });
        foreach ((Order order, int id) in orders.Zip(ids.Order()))
            order.Id = id;
    }

    [Table("Orders", IsColumnAttributeRequired = false)]
    public sealed class Order
    {
        [Identity]
        [SequenceName("Orders_Id_seq")]
        public int Id { get; set; }

        public int CustomerId { get; set; }

        public int Label { get; set; }
    }

    private sealed class Shop(string connectionString) : DbContext
    {
        public DbSet<Order> Orders => Set<Order>();

        protected override void OnConfiguring(DbContextOptionsBuilder optionsBuilder) => optionsBuilder.UseNpgsql(connectionString);
    }
}
