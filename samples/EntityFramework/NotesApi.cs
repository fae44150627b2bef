using System.Net;
using System.Security.Cryptography;
using Microsoft.EntityFrameworkCore;
using Npgsql;
using ShardForge.Sql;

namespace ShardForge.Samples.EntityFramework;

/// <summary>One copy of the application: a node of the cluster, and a web API that reaches it through Npgsql.</summary>
internal static class NotesApi
{
    public static async Task RunAsync(int number, string folder, int[] ports)
    {
        // Only this process needs the password of its listener.
        string password = RandomNumberGenerator.GetHexString(32);
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig
        {
            ClusterName = "notes",
            NodeId = $"n{number}",
            DataDirectory = Path.Combine(folder, $"n{number}"),
            ListenEndPoint = new IPEndPoint(IPAddress.Loopback, ports[number]),
            Members = ports.Index().ToDictionary(
                port => $"n{port.Index}", EndPoint (port) => new IPEndPoint(IPAddress.Loopback, port.Item)),
            Postgres = new PostgresListenerOptions { EndPoint = new IPEndPoint(IPAddress.Loopback, 0), AdministratorPassword = password },
        });
        await node.WaitUntilReadyAsync();

        WebApplicationBuilder builder = WebApplication.CreateSlimBuilder();
        builder.Logging.ClearProviders();
        builder.WebHost.UseUrls("http://127.0.0.1:0");
        builder.Services.AddDbContext<Notebook>(options => options.UseNpgsql(
            $"Host={node.PostgresEndPoint};Username=shardforge;Password={password};Database=notes",
            npgsql => npgsql.EnableRetryOnFailure()));
        await using WebApplication app = builder.Build();
        app.MapGet("/notes", (Notebook db) => db.Notes.OrderBy(note => note.Text).ToListAsync());
        app.MapPost("/notes", (Notebook db, Note note) => SaveAsync(db, note, EntityState.Added));
        app.MapPut("/notes", (Notebook db, Note note) => SaveAsync(db, note, EntityState.Modified));
        if (number == 0)
        {
            await using AsyncServiceScope scope = app.Services.CreateAsyncScope();
            await scope.ServiceProvider.GetRequiredService<Notebook>().Database.EnsureCreatedAsync();
        }

        await app.StartAsync();
        Console.WriteLine(app.Urls.First());

        // Serve until the parent process exits, which closes standard input.
        await Console.OpenStandardInput().CopyToAsync(Stream.Null);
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
