// snippet: ef-test
using System.Net;
using Microsoft.EntityFrameworkCore;
using NUnit.Framework;
using ShardForge.Sql;
using ShardForge.Testing;
// end

namespace ShardForge.Samples;

// snippet: ef-test
public class LibraryTests
{
    [Test]
    public async Task A_saved_book_survives_the_loss_of_its_node()
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(new ShardForgeTestClusterOptions
        {
            Postgres = new PostgresListenerOptions { EndPoint = new IPEndPoint(IPAddress.Loopback, 0), TrustLocal = true },
        });
        Library Connect(int node) => new($"Host={cluster[node].PostgresEndPoint};Username=shardforge;Database=postgres");

        await using (Library first = Connect(0))
        {
            await first.Database.EnsureCreatedAsync();
            first.Books.Add(new Book { Title = "Frankenstein", Year = 1818 });
            await first.SaveChangesAsync();
        }

        await cluster.KillAsync(0);

        await using Library second = Connect(1);
        Assert.That(await second.Books.Select(book => book.Title).SingleAsync(), Is.EqualTo("Frankenstein"));
    }
}
// end
