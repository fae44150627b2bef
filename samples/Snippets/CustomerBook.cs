// snippet: customers
using System.Text.Json;
// end
// snippet: customers customers-used
using ShardForge;
// end

namespace ShardForge.Samples;

// snippet: customers
public sealed record Customer(int Id, string Name, string City);

/// <summary>
/// Customers as JSON under <c>customer/0000000042</c>, and an index of them under <c>customer-by-city/Turin/0000000042</c>.
/// </summary>
public sealed class CustomerBook(ITransactionalStore store)
{
    private const string Rows = "customer/", ByCity = "customer-by-city/";

    /// <summary>Writes the customer and its index entry in one transaction, so no reader sees one without the other.</summary>
    public Task SaveAsync(Customer customer, CancellationToken cancellationToken = default) => store.RunInTransactionAsync(
        async (transaction, token) =>
        {
            byte[]? before = await transaction.GetAsync(KeyOf(customer.Id), token);
            if (before is not null)
                await transaction.DeleteAsync(IndexKeyOf(JsonSerializer.Deserialize<Customer>(before)!), token);
            await transaction.PutAsync(KeyOf(customer.Id), JsonSerializer.SerializeToUtf8Bytes(customer), token);
            await transaction.PutAsync(IndexKeyOf(customer), "", token);
        },
        cancellationToken: cancellationToken);

    public async Task<Customer?> FindAsync(int id, CancellationToken cancellationToken = default) =>
        await store.GetAsync(KeyOf(id), cancellationToken) is { } json ? JsonSerializer.Deserialize<Customer>(json) : null;

    /// <summary>Reads one page of customers, ordered by id.</summary>
    /// <param name="after">The last id of the previous page, or null for the first page.</param>
    /// <param name="count">The page size.</param>
    /// <param name="cancellationToken">Cancels the read.</param>
    public async Task<List<Customer>> PageAsync(int? after, int count, CancellationToken cancellationToken = default)
    {
        // Appending a zero byte to a key gives the smallest key after it.
        KeyRange range = after is null ? KeyRange.Prefix(Rows) : KeyRange.Between(KeyOf(after.Value) + "\0", Rows + "\uffff");
        List<Customer> page = [];
        await foreach ((_, string json) in store.ScanStringsAsync(range, new ScanOptions { Limit = count }, cancellationToken))
            page.Add(JsonSerializer.Deserialize<Customer>(json)!);
        return page;
    }

    /// <summary>Finds the ids of all customers in a city by scanning the index.</summary>
    public async Task<List<int>> InCityAsync(string city, CancellationToken cancellationToken = default)
    {
        List<int> ids = [];
        await foreach ((string key, _) in store.ScanStringsAsync($"{ByCity}{Escape(city)}/", cancellationToken: cancellationToken))
            ids.Add(int.Parse(key[^10..]));
        return ids;
    }

    // Ids are padded to ten digits so that keys sort in numeric order.
    private static string KeyOf(int id) => $"{Rows}{id:D10}";

    private static string IndexKeyOf(Customer customer) => $"{ByCity}{Escape(customer.City)}/{customer.Id:D10}";

    // User input may contain the separator.
    private static string Escape(string text) => Uri.EscapeDataString(text);
}
// end

/// <summary>The program that docs/first-program.md runs.</summary>
public static class CustomerProgram
{
    public static async Task RunAsync()
    {
        // snippet: customers-used
        await using ShardForgeCluster db = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { DataDirectory = "data" });
        CustomerBook customers = new(db);
        await customers.SaveAsync(new Customer(42, "Ada", "London"));
        await customers.SaveAsync(new Customer(43, "Grace", "New York"));
        await customers.SaveAsync(new Customer(42, "Ada", "Turin"));                        // moved: the index follows

        // Customer { Id = 42, Name = Ada, City = Turin }
        Console.WriteLine(await customers.FindAsync(42));
        Console.WriteLine(string.Join(", ", await customers.InCityAsync("Turin")));         // 42
        for (List<Customer> page = await customers.PageAsync(null, 100); page.Count > 0; page = await customers.PageAsync(page[^1].Id, 100))
            Console.WriteLine($"{page.Count} customers from {page[0].Name} to {page[^1].Name}");
        // end
    }

    /// <summary>Undoes a delete that is a minute old.</summary>
    public static async Task<bool> BringBackAsync(ShardForgeCluster db, string key)
    {
        // snippet: earlier
        byte[]? before = await db.GetAsync(key, new ReadOptions { At = DateTimeOffset.UtcNow.AddMinutes(-1) });
        if (before is not null)
            await db.PutAsync(key, before);
        // end
        return before is not null;
    }
}
