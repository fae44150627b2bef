using Microsoft.EntityFrameworkCore;
using Npgsql;
using ShardForge.Hosting;

namespace ShardForge.Samples.EntityFramework;

/// <summary>One copy of the application: a node of the cluster, and a web API that reaches it through Npgsql.</summary>
internal static class NotesApi
{
    private const string SearchPage = """
        <!doctype html>
        <title>Notes</title>
        <input type="search" placeholder="Search the notes" aria-label="Search the notes" autofocus>
        <ol></ol>
        <script>
        document.querySelector('input').oninput = async ({ target }) => {
            const words = target.value, notes = await (await fetch('search?' + new URLSearchParams({ words }))).json();
            if (words === target.value)
                document.querySelector('ol').replaceChildren(...notes.map(note => Object.assign(document.createElement('li'), { textContent: note.text })));
        };
        </script>
        """;

    public static async Task RunAsync(int number, string folder, int[] ports)
    {
        WebApplicationBuilder builder = WebApplication.CreateSlimBuilder();
        builder.Logging.ClearProviders();
        builder.WebHost.UseUrls("http://127.0.0.1:0");
        builder.Services.AddShardForge(new ShardForgeConfig
        {
            ClusterName = "notes",
            ClusterSecret = builder.Configuration["NOTES_SECRET"] ?? throw new InvalidOperationException("NOTES_SECRET is not set."),
            NodeId = $"n{number}",
            DataDirectory = Path.Combine(folder, $"n{number}"),
            StorageNodes = string.Join(", ", ports.Select((port, index) => $"n{index}=127.0.0.1:{port}")),
        });
        builder.Configuration["ConnectionStrings:Notes"] = "Username=notes;Database=notebook";
        builder.Configuration["ShardForge:SocketDirectory"] = Path.Combine(folder, "socket");
        builder.AddShardForge("Notes");
        builder.Services.AddDbContext<Notebook>(options => options.UseNpgsql(
            builder.Configuration.GetConnectionString("Notes"), npgsql => npgsql.EnableRetryOnFailure()));
        await using WebApplication app = builder.Build();
        app.MapGet("/", () => Results.Content(SearchPage, "text/html"));
        app.MapGet("/search", (Notebook db, string words) => db.SearchAsync(words));
        app.MapGet("/notes", (Notebook db) => db.Notes.OrderBy(note => note.Text).ToListAsync());
        app.MapPost("/notes", (Notebook db, Note note) => SaveAsync(db, note, EntityState.Added));
        app.MapPut("/notes", (Notebook db, Note note) => SaveAsync(db, note, EntityState.Modified));
        await using (AsyncServiceScope scope = app.Services.CreateAsyncScope())
            await MigrateAsync(scope.ServiceProvider.GetRequiredService<Notebook>());
        await app.StartAsync();
        Console.WriteLine(app.Urls.First());

        // Serve until the parent process exits, which closes standard input.
        await Console.OpenStandardInput().CopyToAsync(Stream.Null);
    }

    /// <summary>All copies call this at once. The advisory lock lets one of them apply all pending migrations.</summary>
    private static async Task MigrateAsync(Notebook context)
    {
        // snippet: ef-migrate
        await context.Database.OpenConnectionAsync();
        await context.Database.ExecuteSqlRawAsync("select pg_advisory_lock(1)");
        await context.Database.MigrateAsync();
        await context.Database.ExecuteSqlRawAsync("select pg_advisory_unlock(1)");
        // end
    }

    private static async Task<IResult> SaveAsync(Notebook db, Note note, EntityState state)
    {
        db.Entry(note).State = state;
        try
        {
            await db.SaveChangesAsync();
            return Results.Ok(note);
        }
        catch (DbUpdateException error) when (error is DbUpdateConcurrencyException
            or { InnerException: PostgresException { SqlState: PostgresErrorCodes.UniqueViolation } })
        {
            return Results.Conflict();
        }
    }
}
