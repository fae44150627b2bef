using Microsoft.EntityFrameworkCore;
using ShardForge.Testing;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Hosting;

public sealed class TestTemplateTests
{
    [TestCase(1), TestCase(3, Category = "Slow")]
    public async Task Parallel_tests_get_their_own_copies_of_one_migration(int nodes)
    {
        int migrations = 0;
        await using ShardForgeTestTemplate template = new(async connectionString =>
        {
            Interlocked.Increment(ref migrations);
            await using Shelf shelf = new(connectionString);
            await shelf.Database.EnsureCreatedAsync();
            await shelf.AddBookAsync();
        }, nodes == 1 ? null : new() { Nodes = nodes });
        await Task.WhenAll(Enumerable.Range(0, 8).Select(async _ =>
        {
            await using ShardForgeTestDatabase database = await template.CreateDatabaseAsync();
            await using Shelf shelf = new(database.ConnectionString);
            await shelf.AddBookAsync();
            Assert.That(await shelf.Books.CountAsync(), Is.EqualTo(2));
            Assert.That(await database.Sql.CreateCommand("""delete from "Books" """).ExecuteNonQueryAsync(), Is.EqualTo(2));
        }));

        await using ShardForgeTestDatabase last = await template.CreateDatabaseAsync();
        Assert.That(await last.Node.RunAsync("select datname from pg_database where datname ~ '^test_'"), Is.EqualTo(last.Name));
        Assert.That(migrations, Is.EqualTo(1));
    }

    [Test]
    public async Task Every_test_gets_the_error_of_a_failed_migration()
    {
        await using ShardForgeTestTemplate template = new(static _ => throw new InvalidDataException());
        await Assert.ThatAsync(() => template.CreateDatabaseAsync(), Throws.TypeOf<InvalidDataException>());
        await Assert.ThatAsync(() => template.CreateDatabaseAsync(), Throws.TypeOf<InvalidDataException>());
    }
}
