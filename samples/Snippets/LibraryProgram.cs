// snippet: ef-program
using Microsoft.EntityFrameworkCore;
// end
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
// snippet: ef-program
using ShardForge;
// end
using ShardForge.Hosting;

namespace ShardForge.Samples;

/// <summary>The program of docs/ef-core.md. The reader generates its migration, so it is compiled here and not run.</summary>
public static class LibraryProgram
{
    public static async Task RunAsync()
    {
        // snippet: ef-program
        await using ShardForgeCluster db = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { DataDirectory = "data" });
        await using Library library = new(db.ConnectionString);
        await library.Database.MigrateAsync();
        library.Books.Add(new Book { Title = "Frankenstein", Year = 1818 });
        await library.SaveChangesAsync();
        foreach (Book book in await library.Books.Where(book => book.Year < 1900).OrderBy(book => book.Id).ToListAsync())
            Console.WriteLine($"{book.Id}: {book.Title} ({book.Year})");
        // end
    }

    public static void Register(HostApplicationBuilder builder)
    {
        // snippet: ef-host
        builder.Services.AddShardForge(builder.Configuration);
        builder.Services.AddDbContext<Shop>((services, options) =>
            options.UseNpgsql(services.GetRequiredService<ShardForgeCluster>().ConnectionString));
        // end
    }

    private sealed class Shop(DbContextOptions<Shop> options) : DbContext(options);
}
