using Microsoft.EntityFrameworkCore;
using Npgsql;
using ShardForge.Benchmarks.Sql.Servers;
using ShardForge.Testing;

namespace ShardForge.Tests.Shop.Suite;

/// <summary>An application's 120 tests, four at a time, each on its own copy of a template with twenty tables.</summary>
/// <remarks>Each case prints the CPU time of this process and its server. To compare them, run each in a process of its own.</remarks>
public sealed class SuiteTests
{
    // Each test has to come to the number of sales.
    private static readonly Func<Firm, Task<int>>[] s_tests =
    [
        static async firm => (await firm.Set<Customer>().Include(c => c.Sales).ThenInclude(s => s.Items).ThenInclude(i => i.Product)
            .SingleAsync()).Sales.Count,
        static firm => firm.Set<Item>().GroupBy(i => i.Product.Category.Name).Select(items => items.Sum(i => i.Amount)).SingleAsync(),
        static async firm => 1 + (await firm.Set<Payment>().OrderBy(p => p.Invoice.Sale.Name).Skip(1).Take(20).ToListAsync()).Count,
        static async firm =>
        {
            (await firm.Set<Sale>().ToListAsync()).ForEach(sale => sale.Amount++);
            return await firm.SaveChangesAsync();
        },
        static firm => firm.Set<Invoice>().Where(i => i.Sale.Items.Any()).ExecuteUpdateAsync(set => set.SetProperty(i => i.Amount, 9)),
        static async firm => await firm.Set<Sale>().ExecuteDeleteAsync() + await firm.Set<Payment>().CountAsync(),
        static async firm =>
        {
            await using (await firm.Database.BeginTransactionAsync())
                await firm.Set<Item>().ExecuteDeleteAsync();
            return await firm.Set<Item>().CountAsync();
        },
        static async firm =>
        {
            firm.AddRange(new Coupon { Name = "twice" }, new Coupon { Name = "twice" });
            await Assert.ThatAsync(() => firm.SaveChangesAsync(), Throws.TypeOf<DbUpdateException>());
            return await firm.Set<Sale>().CountAsync();
        },
    ];

    [Test]
    public async Task On_a_test_template()
    {
        TimeSpan start = Environment.CpuUsage.TotalTime;
        await using ShardForgeTestTemplate template = new(MigrateAsync);
        await MeasureAsync(() => Environment.CpuUsage.TotalTime - start, async number =>
        {
            await using ShardForgeTestDatabase database = await template.CreateDatabaseAsync();
            await TestAsync(database.ConnectionString, number);
        });
    }

    [Test, Platform("Linux")]
    public async Task On_PostgreSQL()
    {
        // A database is dropped faster with the default size of the buffer pool.
        using PostgresProcesses server = PostgresProcesses.TryStart(1, "fsync=off", "shared_buffers=128MB")
            ?? throw new IgnoreException("PostgreSQL is not installed.");
        TimeSpan start = server.CpuTime + Environment.CpuUsage.TotalTime;
        await using NpgsqlDataSource admin = NpgsqlDataSource.Create($"{server.ConnectionString()};Pooling=true");
        await MigrateAsync(server.ConnectionString(database: "migrated"));
        await MeasureAsync(() => Environment.CpuUsage.TotalTime + server.CpuTime - start, async number =>
        {
            await admin.CreateCommand($"create database test_{number} template migrated").ExecuteNonQueryAsync();
            await TestAsync($"{server.ConnectionString(database: $"test_{number}")};Pooling=true", number);
            await admin.CreateCommand($"drop database test_{number} with (force)").ExecuteNonQueryAsync();
        });
    }

    private static async Task MeasureAsync(Func<TimeSpan> cpuTime, Func<int, ValueTask> test)
    {
        ParallelOptions four = new() { MaxDegreeOfParallelism = 4 };
        await Parallel.ForAsync(0, 40, four, (number, _) => test(number));
        double first = cpuTime().TotalMilliseconds;
        await Parallel.ForAsync(40, 120, four, (number, _) => test(number));
        double all = cpuTime().TotalMilliseconds;
        await TestContext.Out.WriteLineAsync(
            $"CPU ms for a test: {first / 40:0} in the first 40, {(all - first) / 80:0} in the next 80, {all / 120:0} in all");
    }

    private static async Task MigrateAsync(string connectionString)
    {
        await using Firm firm = Connect(connectionString);
        await firm.Database.EnsureCreatedAsync();
    }

    private static async Task TestAsync(string connectionString, int number)
    {
        await using Firm firm = Connect(connectionString);
        int sales = 2 + (number % 5);
        (Customer customer, Product product) = (new() { Country = new() }, new() { Category = new() });
        for (int i = 0; i < sales; i++)
        {
            Sale sale = new() { Customer = customer, Items = { new() { Product = product, Amount = 1 } } };
            firm.Add(new Payment { Invoice = new() { Sale = sale } });
        }

        await firm.SaveChangesAsync();
        firm.ChangeTracker.Clear();
        Assert.That(await s_tests[number % s_tests.Length](firm), Is.EqualTo(sales));
    }

    private static Firm Connect(string connectionString) => new(new DbContextOptionsBuilder().UseNpgsql(connectionString).Options);
}
