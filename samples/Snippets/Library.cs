// snippet: ef-model
using Microsoft.EntityFrameworkCore;
// end

namespace ShardForge.Samples;

// snippet: ef-model
public sealed class Book
{
    public int Id { get; set; }

    public required string Title { get; set; }

    public int Year { get; set; }
}

public sealed class Library(string connectionString) : DbContext
{
    /// <summary>For <c>dotnet ef migrations add</c>, which does not connect.</summary>
    public Library() : this("Host=127.0.0.1") { }

    public DbSet<Book> Books => Set<Book>();

    protected override void OnConfiguring(DbContextOptionsBuilder optionsBuilder) =>
        optionsBuilder.UseNpgsql(connectionString, static npgsql => npgsql.EnableRetryOnFailure());
}
// end
