using System.Text.Json;
using Microsoft.EntityFrameworkCore;
using Microsoft.EntityFrameworkCore.Diagnostics;
using Microsoft.EntityFrameworkCore.Infrastructure;
using Microsoft.EntityFrameworkCore.Migrations;
using Microsoft.EntityFrameworkCore.Scaffolding;
using Microsoft.EntityFrameworkCore.Scaffolding.Metadata;
using Microsoft.EntityFrameworkCore.Storage;
using Npgsql;
using Npgsql.EntityFrameworkCore.PostgreSQL.Scaffolding.Internal;

namespace ShardForge.Tests.Clients.EntityFramework;

/// <summary>Entity Framework Core creates, migrates, scaffolds and changes a database.</summary>
public sealed class ModelTests
{
    private ServerPair _servers = null!;

    [SetUp]
    public async Task StartAsync() => _servers = await ServerPair.StartAsync();

    [TearDown]
    public async Task StopAsync() => await _servers.DisposeAsync();

    [Test]
    public Task A_database_is_deleted_created_again_and_scaffolded() => _servers.AssertSameAsync(static async server =>
    {
        await using Shop db = new(server);
        await db.FillAsync();
        DatabaseFacade database = db.Database;
        return string.Join('\n', await database.EnsureCreatedAsync(), await database.EnsureDeletedAsync(), await database.CanConnectAsync(),
            await database.EnsureDeletedAsync(), await database.EnsureCreatedAsync(), await db.Orders.CountAsync(), Scaffold(db, server));
    });

    [Test]
    public async Task Migrations_up_and_down_leave_the_same_schema()
    {
        foreach (string target in (string[])["First", "Second", "First", Migration.InitialDatabase, "Second"])
        {
            await _servers.AssertSameAsync(async server =>
            {
                await using Library db = new(server);
                await db.Database.MigrateAsync(target);
                return string.Join('\n', [.. await db.Database.GetAppliedMigrationsAsync(), Scaffold(db, server)]);
            });
        }

        await _servers.AssertSameAsync(
            static server => server.RunAsync("psql", "-Xc", """table shelf."Titles"; table "Authors" order by 1"""));
    }

    [Test]
    public async Task A_row_version_stops_the_second_of_two_writers()
    {
        await using Shop first = new(_servers.Ours), second = new(_servers.Ours);
        await first.FillAsync();
        Customer mine = await first.Customers.SingleAsync(c => c.Name == "Ann"), theirs = (await second.Customers.FindAsync(mine.Id))!;
        Assert.That(theirs.Version, Is.EqualTo(mine.Version));
        (mine.City, theirs.City) = ("Rome", "Bern");
        await first.SaveChangesAsync();
        await Assert.ThrowsAsync<DbUpdateConcurrencyException>(() => second.SaveChangesAsync());
        await second.Entry(theirs).ReloadAsync();
        Assert.That((theirs.City, theirs.Version), Is.EqualTo(("Rome", mine.Version)));
        second.Remove(theirs);
        Assert.That(await second.SaveChangesAsync(), Is.Positive);
    }

    [Test]
    public Task A_conflict_is_retried_and_counts_once() => _servers.AssertSameAsync(static async server =>
    {
        await using Shop db = new(server), other = new(server);
        await other.FillAsync();
        int attempts = 0;
        await db.Database.CreateExecutionStrategy().ExecuteAsync(async () =>
        {
            db.ChangeTracker.Clear();
            await using IDbContextTransaction work = await db.Database.BeginTransactionAsync(System.Data.IsolationLevel.Serializable);
            (await db.Orders.SingleAsync(o => o.Id == 1)).Count += 10;
            if (++attempts == 1)
                await other.Orders.ExecuteUpdateAsync(static set => set.SetProperty(o => o.Count, o => o.Count + 100));
            await db.SaveChangesAsync();
            await work.CommitAsync();
        });
        Assert.That(attempts, Is.EqualTo(2));
        return $"{await db.Orders.SumAsync(o => o.Total)}";
    });

    [Test]
    public Task Changes_cascade_and_violations_name_their_constraint() => _servers.AssertSameAsync(static async server =>
    {
        await using Shop db = new(server);
        await db.FillAsync();
        db.Customers.Local.First().Profile.Level = 9;
        await db.SaveChangesAsync();
        db.AddRange(new Customer { Name = "new" }, new Customer { Name = "Bob" });
        PostgresException error =
            (PostgresException)(await Assert.ThrowsAsync<DbUpdateException>(() => db.SaveChangesAsync()))!.InnerException!;
        return string.Join('\n', error.SqlState, error.ConstraintName, error.Detail,
            await db.Customers.Where(c => c.Orders.Count > 2).ExecuteDeleteAsync(), await db.Orders.CountAsync(),
            await db.Customers.CountAsync(), await db.Customers.MaxAsync(c => c.Profile.Level));
    });

    /// <summary>Returns the model that <c>dotnet ef dbcontext scaffold</c> reads, with one line for each object.</summary>
    private static string Scaffold(DbContext db, Server server)
    {
        DatabaseModel model = new NpgsqlDatabaseModelFactory(db.GetService<IDiagnosticsLogger<DbLoggerCategory.Scaffolding>>())
            .Create(server.ConnectionString, new DatabaseModelFactoryOptions());
        List<string> lines = [];
        void Add(Annotatable part, params object?[] facts) =>
            lines.Add($"{part} {JsonSerializer.Serialize(facts.Concat(part.GetAnnotations().Select(static each => each.Value)))}");
        static string Names(IEnumerable<DatabaseColumn> columns) => string.Join(',', columns.Select(static column => column.Name));
        Add(model, model.Collation);
        foreach (DatabaseSequence each in model.Sequences)
            Add(each, each.StoreType, each.StartValue, each.IncrementBy, each.MinValue, each.MaxValue, each.IsCyclic);
        foreach (DatabaseTable table in model.Tables)
        {
            Add(table, table.Comment, Names(table.Columns), table.PrimaryKey?.Name, Names(table.PrimaryKey?.Columns ?? []));
            foreach (DatabaseColumn each in table.Columns)
                Add(each, each.StoreType, each.IsNullable, each.DefaultValueSql, each.ComputedColumnSql, each.ValueGenerated, each.Comment);
            foreach (DatabaseIndex each in table.Indexes)
                Add(each, Names(each.Columns), each.IsUnique, each.IsDescending, each.Filter);
            foreach (DatabaseUniqueConstraint each in table.UniqueConstraints)
                Add(each, Names(each.Columns));
            foreach (DatabaseForeignKey each in table.ForeignKeys)
                Add(each, Names(each.Columns), each.PrincipalTable.Name, Names(each.PrincipalColumns), each.OnDelete);
        }

        return string.Join('\n', lines.Order());
    }
}
