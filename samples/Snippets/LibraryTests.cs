// snippet: ef-test
using Microsoft.EntityFrameworkCore;
using NUnit.Framework;
using ShardForge.Testing;
// end

namespace ShardForge.Samples;

// snippet: ef-test
public class LibraryTests
{
    [Test]
    public async Task A_saved_book_survives_the_loss_of_its_node()
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync();
        await using (Library first = new(cluster[0].ConnectionString))
        {
            await first.Database.EnsureCreatedAsync();
            first.Books.Add(new Book { Title = "Frankenstein", Year = 1818 });
            await first.SaveChangesAsync();
        }

        await cluster.KillAsync(0);

        await using Library second = new(cluster[1].ConnectionString);
        Assert.That(await second.Books.Select(book => book.Title).SingleAsync(), Is.EqualTo("Frankenstein"));
    }
}
// end
