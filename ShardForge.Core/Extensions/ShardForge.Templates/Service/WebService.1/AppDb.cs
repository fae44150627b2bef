using Microsoft.AspNetCore.Identity;
using Microsoft.AspNetCore.Identity.EntityFrameworkCore;
using Microsoft.EntityFrameworkCore;
using Microsoft.EntityFrameworkCore.Infrastructure;
using Microsoft.EntityFrameworkCore.Storage;

namespace WebService._1;

public sealed class Note
{
    public int Id { get; init; }

    public required string Text { get; set; }
}

public sealed class AppDb(DbContextOptions<AppDb> options) : IdentityUserContext<IdentityUser>(options)
{
    public DbSet<Note> Notes => Set<Note>();

    /// <summary>Applies the migrations. Copies that start together take turns.</summary>
    public static async Task PrepareAsync(IServiceProvider services)
    {
        await using AsyncServiceScope scope = services.CreateAsyncScope();
        AppDb db = scope.ServiceProvider.GetRequiredService<AppDb>();
        db.Database.SetCommandTimeout(TimeSpan.FromMinutes(10));

        // The lock needs the database. A node creates it at the first connection, but a PostgreSQL server does not.
        IRelationalDatabaseCreator creator = db.GetService<IRelationalDatabaseCreator>();
        if (!await creator.ExistsAsync())
            await creator.CreateAsync();

        await db.Database.OpenConnectionAsync();
        await db.Database.ExecuteSqlRawAsync("select pg_advisory_lock(1)");
        await db.Database.MigrateAsync();
        await db.Database.ExecuteSqlRawAsync("select pg_advisory_unlock(1)");
    }
}
