using Microsoft.EntityFrameworkCore;
using NpgsqlTypes;
using Pgvector;

namespace ShardForge.Samples.VectorSearch;

internal sealed class Article
{
    public int Id { get; set; }

    public required string Tenant { get; set; }

    public required string Text { get; set; }

    public required Vector Embedding { get; set; }

    public NpgsqlTsVector Words { get; set; } = null!;
}

internal sealed class HelpDesk(string connectionString) : DbContext
{
    public DbSet<Article> Articles => Set<Article>();

    // snippet: vector-model
    protected override void OnConfiguring(DbContextOptionsBuilder optionsBuilder) =>
        optionsBuilder.UseNpgsql(connectionString, npgsql => npgsql.UseVector());

    protected override void OnModelCreating(ModelBuilder modelBuilder)
    {
        modelBuilder.HasPostgresExtension("vector");
        modelBuilder.Entity<Article>(article =>
        {
            article.Property(each => each.Embedding).HasColumnType("vector(256)");
            article.HasIndex(each => each.Embedding).HasMethod("hnsw").HasOperators("vector_cosine_ops");
            article.HasIndex(each => each.Tenant);
            article.HasGeneratedTsVectorColumn(each => each.Words, "english", each => each.Text)
                .HasIndex(each => each.Words).HasMethod("gin");
        });
    }
    // end
}
