// snippet: ef-program
using Microsoft.EntityFrameworkCore;
using Microsoft.Extensions.Configuration;
// end
using Microsoft.Extensions.DependencyInjection;
// snippet: ef-program
using Microsoft.Extensions.Hosting;
// end
using Npgsql;
// snippet: ef-program
using ShardForge.Hosting;
// end

namespace ShardForge.Samples;

/// <summary>The program of docs/ef-core.md. The reader generates its migration, so it is compiled here and not run.</summary>
public static class LibraryProgram
{
    public static async Task RunAsync()
    {
        // snippet: ef-program
        HostApplicationBuilder builder = Host.CreateEmptyApplicationBuilder(settings: null);
        builder.Configuration["ShardForge:DataDirectory"] = "data";
        builder.Configuration["ConnectionStrings:Library"] = "Username=library;Database=library";
        builder.AddShardForge("Library");
        using IHost host = builder.Build();

        await using Library library = new(builder.Configuration.GetConnectionString("Library")!);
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
        builder.AddShardForge("Shop");
        builder.Services.AddDbContext<Shop>(options => options.UseNpgsql(builder.Configuration.GetConnectionString("Shop")));
        // end
    }

    public static async Task SeedAsync(string connectionString)
    {
        // snippet: seed-lock
        await using (NpgsqlConnection turn = new(connectionString + ";Pooling=false;Command Timeout=0"))
        {
            await turn.OpenAsync();
            await using NpgsqlCommand wait = new("select pg_advisory_lock(1)", turn);
            await wait.ExecuteNonQueryAsync();
            await MigrateAndSeedAsync();
        }
        // end

        async Task MigrateAndSeedAsync()
        {
            await using Library library = new(connectionString);
            await library.Database.MigrateAsync();
        }
    }

    private sealed class Shop(DbContextOptions<Shop> options) : DbContext(options);
}
