using System.ComponentModel.DataAnnotations;
using Microsoft.EntityFrameworkCore;

namespace ShardForge.Samples.EntityFramework;

/// <summary>An ordinary EF Core context. Nothing in the model is specific to ShardForge.</summary>
internal sealed class Notebook(DbContextOptions<Notebook> options) : DbContext(options)
{
    public DbSet<Note> Notes => Set<Note>();
}

/// <summary>
/// A note. The client generates <paramref name="Id"/>, so an insert is safe to retry. <paramref name="Version"/> is the concurrency token
/// <c>xmin</c>.
/// </summary>
internal sealed record Note(Guid Id, string Text, [property: Timestamp] uint Version = 0);
