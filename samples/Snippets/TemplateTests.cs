using Microsoft.EntityFrameworkCore;
using NUnit.Framework;
using ShardForge.Testing;

namespace ShardForge.Samples;

public class TemplateTests
{
    // snippet: test-template
    private static readonly ShardForgeTestTemplate s_template = new(async connectionString =>
    {
        await using Library library = new(connectionString);
        await library.Database.EnsureCreatedAsync();        // or MigrateAsync, and the rows that all tests need
    });

    [Test]
    public async Task A_new_library_has_no_books()
    {
        await using ShardForgeTestDatabase database = await s_template.CreateDatabaseAsync();
        await using Library library = new(database.ConnectionString);
        Assert.That(await library.Books.CountAsync(), Is.Zero);
    }
    // end
}
