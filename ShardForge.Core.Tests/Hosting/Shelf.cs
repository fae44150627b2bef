using Microsoft.EntityFrameworkCore;

namespace ShardForge.Tests.Hosting;

/// <summary>A context of Entity Framework Core with one table and no retries.</summary>
internal sealed class Shelf(string connectionString) : DbContext
{
    public DbSet<Book> Books => Set<Book>();

    public Task AddBookAsync()
    {
        Books.Add(new Book());
        return SaveChangesAsync();
    }

    protected override void OnConfiguring(DbContextOptionsBuilder optionsBuilder) => optionsBuilder.UseNpgsql(connectionString);

    internal sealed class Book
    {
        public int Id { get; set; }

        public string Title { get; set; } = "";

        public int Year { get; set; }
    }
}
