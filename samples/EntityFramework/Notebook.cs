using System.ComponentModel.DataAnnotations;
using Microsoft.EntityFrameworkCore;

namespace ShardForge.Samples.EntityFramework;

/// <summary>An ordinary context: nothing in the model knows of ShardForge.</summary>
internal sealed class Notebook(DbContextOptions<Notebook> options) : DbContext(options)
{
    public DbSet<Note> Notes => Set<Note>();
}

/// <summary><paramref name="Id"/> comes from the client, so a request can be repeated. <paramref name="Version"/> is <c>xmin</c>.</summary>
internal sealed record Note(Guid Id, string Text, [property: Timestamp] uint Version = 0);
