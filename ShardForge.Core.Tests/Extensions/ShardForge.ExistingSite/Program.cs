using Hangfire;
using Hangfire.PostgreSql;
using Hangfire.PostgreSql.Factories;
using Marten;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Identity;
using Microsoft.EntityFrameworkCore;
using Microsoft.Extensions.Configuration;
using Microsoft.Extensions.DependencyInjection;
using Npgsql;
using ShardForge.Hosting;
using ShardForge.Tests.ExistingSite;

WebApplicationBuilder builder = WebApplication.CreateBuilder(args);

// This call is the only change. The condition lets the same program be the release before it.
if (builder.Configuration.GetSection("ShardForge").Exists())
    builder.AddShardForge("Site");
string connectionString = builder.Configuration.GetConnectionString("Site")!;
builder.Services.AddDbContext<Accounts>(options => options.UseNpgsql(connectionString));
builder.Services.AddIdentityCore<IdentityUser>().AddEntityFrameworkStores<Accounts>();
builder.Services.AddMarten(options =>
{
    options.Connection(connectionString);
    options.RegisterDocumentTypes([typeof(Greeting), typeof(Tenant)]);
}).UseLightweightSessions();
await using WebApplication app = builder.Build();
IDocumentStore store = Greeting.Store = app.Services.GetRequiredService<IDocumentStore>();

PostgreSqlStorage jobs;
await using (NpgsqlConnection turn = new(connectionString + ";Pooling=false;Command Timeout=0"))
{
    await turn.OpenAsync();
    await using NpgsqlCommand wait = new("select pg_advisory_lock(1)", turn);
    await wait.ExecuteNonQueryAsync();

    await using AsyncServiceScope scope = app.Services.CreateAsyncScope();
    await scope.ServiceProvider.GetRequiredService<Accounts>().Database.MigrateAsync();
    await store.Storage.ApplyAllConfiguredChangesToDatabaseAsync();
    PostgreSqlStorageOptions options = new()
    {
        QueuePollInterval = TimeSpan.FromMilliseconds(500),
        UseSlidingInvisibilityTimeout = true,
        InvisibilityTimeout = TimeSpan.FromSeconds(30),
    };
    jobs = new PostgreSqlStorage(new NpgsqlConnectionFactory(connectionString, options), options);

    // Each release seeds a user, and a tenant that keeps its connection string, as a CMS does.
    string release = app.Configuration["Release"]!;
    UserManager<IdentityUser> users = scope.ServiceProvider.GetRequiredService<UserManager<IdentityUser>>();
    if (await users.FindByNameAsync(release) is null)
    {
        await users.CreateAsync(new IdentityUser(release));
        await using IDocumentSession session = store.LightweightSession();
        session.Insert(new Tenant(release, connectionString));
        await session.SaveChangesAsync();
    }
}

// A session through a string that may have been stored by another copy, or before a restart.
await using IQuerySession settings = store.QuerySession();
await using NpgsqlConnection tenant = new((await settings.LoadAsync<Tenant>(app.Configuration["Tenant"]!))!.ConnectionString);
await tenant.OpenAsync();

using BackgroundJobServer server = new(new BackgroundJobServerOptions { WorkerCount = 1 }, jobs);
app.MapGet("/string", () => connectionString);
app.MapGet("/register/{name}", async (string name, UserManager<IdentityUser> users) =>
{
    if (await users.FindByNameAsync(name) is null)
        await users.CreateAsync(new IdentityUser(name));
    return new BackgroundJobClient(jobs).Enqueue(() => Greeting.WriteAsync(name));
});
app.MapGet("/counts", async (IQuerySession session) =>
{
    await using NpgsqlCommand count = new("""select count(*) from "AspNetUsers" """, tenant);
    return $"{await count.ExecuteScalarAsync()} users, {await QueryableExtensions.CountAsync(session.Query<Greeting>())} greetings";
});
await app.RunAsync();
