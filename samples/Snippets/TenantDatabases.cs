using Microsoft.EntityFrameworkCore;
using Microsoft.Extensions.Configuration;
using Npgsql;

namespace ShardForge.Samples;

/// <summary>The example of a database for each tenant. The reader generates its migration, so it is compiled here and not run.</summary>
public static class TenantDatabases
{
    public static async Task AddBookAsync(IConfiguration configuration, string tenant)
    {
        // snippet: scale-databases
        NpgsqlConnectionStringBuilder own = new(configuration.GetConnectionString("app")) { Database = tenant };
        await using Library library = new(own.ConnectionString);
        await library.Database.MigrateAsync();      // creates the database, once for a new tenant
        library.Books.Add(new Book { Title = "Frankenstein", Year = 1818 });
        await library.SaveChangesAsync();
        // end
    }
}
