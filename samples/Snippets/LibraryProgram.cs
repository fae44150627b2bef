// snippet: ef-program
using System.Net;
using System.Security.Cryptography;
using Microsoft.EntityFrameworkCore;
using ShardForge;
using ShardForge.Sql;
// end

namespace ShardForge.Samples;

/// <summary>The program of docs/ef-core.md. The reader generates its migration, so it is compiled here and not run.</summary>
public static class LibraryProgram
{
    public static async Task RunAsync()
    {
        // snippet: ef-program
        string password = RandomNumberGenerator.GetHexString(32);       // only this process needs it
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig
        {
            DataDirectory = "data",
            Postgres = new PostgresListenerOptions { EndPoint = new IPEndPoint(IPAddress.Loopback, 0), AdministratorPassword = password },
        });

        await using Library library = new($"Host={node.PostgresEndPoint};Username=shardforge;Password={password};Database=postgres");
        await library.Database.MigrateAsync();
        library.Books.Add(new Book { Title = "Frankenstein", Year = 1818 });
        await library.SaveChangesAsync();
        foreach (Book book in await library.Books.Where(book => book.Year < 1900).OrderBy(book => book.Id).ToListAsync())
            Console.WriteLine($"{book.Id}: {book.Title} ({book.Year})");
        // end
    }
}
