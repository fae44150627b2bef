using System.ComponentModel.DataAnnotations;
using Microsoft.EntityFrameworkCore;
using NpgsqlTypes;

namespace ShardForge.Samples.EntityFramework;

/// <summary>An ordinary EF Core context. Nothing in the model is specific to ShardForge.</summary>
internal sealed class Notebook(DbContextOptions<Notebook> options) : DbContext(options)
{
    public DbSet<Note> Notes => Set<Note>();

    /// <summary>Returns the ten best matches for a query as people type it, such as <c>milk -butter</c>.</summary>
    public Task<List<Note>> SearchAsync(string words) => Notes
        .Where(note => EF.Property<NpgsqlTsVector>(note, "Words").Matches(EF.Functions.WebSearchToTsQuery("english", words)))
        .OrderByDescending(note => EF.Property<NpgsqlTsVector>(note, "Words").Rank(EF.Functions.WebSearchToTsQuery("english", words)))
        .Take(10).ToListAsync();

    protected override void OnModelCreating(ModelBuilder modelBuilder)
    {
        modelBuilder.Entity<Note>().Property<NpgsqlTsVector>("Words").IsGeneratedTsVectorColumn("english", nameof(Note.Text));
        modelBuilder.Entity<Note>().HasIndex("Words").HasMethod("gin");
    }
}

/// <summary>
/// A note. The client generates <paramref name="Id"/>, so an insert is safe to retry. <paramref name="Version"/> is the concurrency token
/// <c>xmin</c>.
/// </summary>
internal sealed record Note(Guid Id, string Text, [property: Timestamp] uint Version = 0);
