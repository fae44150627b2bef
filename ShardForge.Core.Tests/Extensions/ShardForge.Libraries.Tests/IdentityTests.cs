using System.Security.Claims;
using Microsoft.AspNetCore.Identity;
using Microsoft.AspNetCore.Identity.EntityFrameworkCore;
using Microsoft.EntityFrameworkCore;
using Microsoft.EntityFrameworkCore.Infrastructure;
using Microsoft.EntityFrameworkCore.Metadata;
using Microsoft.EntityFrameworkCore.Migrations;
using Microsoft.Extensions.DependencyInjection;

namespace ShardForge.Tests.Libraries;

public sealed class IdentityTests
{
    private const int Users = 24;
    private const string Password = "Correct horse 7";

    [Test]
    public async Task All_replicas_migrate_at_once_and_users_survive_the_loss_of_a_node()
    {
        await using Deployment deployment = await Deployment.StartAsync();
        IServiceProvider[] replicas = [.. Enumerable.Range(0, Deployment.Count).Select(replica => deployment.CreateHost(builder => builder
            .Services.AddDbContext<Accounts>(options => options.UseNpgsql(deployment[replica]))
            .Configure<PasswordHasherOptions>(static options => options.IterationCount = 10)
            .AddIdentityCore<IdentityUser>().AddRoles<IdentityRole>().AddEntityFrameworkStores<Accounts>()).Services)];

        // EF Core gives up its lock between two migrations, also on PostgreSQL. So each of these releases brings one.
        foreach (string release in (string[])["Identity", "Members"])
        {
            await Task.WhenAll(replicas.Concat(replicas).Select(services => Task.Run(async () =>
            {
                await using AsyncServiceScope scope = services.CreateAsyncScope();
                await scope.ServiceProvider.GetRequiredService<Accounts>().Database.MigrateAsync(release);
            })));
        }

        Assert.That(await deployment.QueryAsync("""select count(*) from "__EFMigrationsHistory" """), Is.EqualTo("2"));

        await deployment.LoseNodeDuringAsync(Users, async (replica, number) =>
        {
            await using AsyncServiceScope scope = replicas[replica].CreateAsyncScope();
            UserManager<IdentityUser> manager = scope.ServiceProvider.GetRequiredService<UserManager<IdentityUser>>();
            if (await manager.FindByNameAsync($"user{number}") is not { } user)
                await manager.CreateAsync(user = new IdentityUser($"user{number}"), Password);
            await manager.AddToRoleAsync(user, "member");
        });

        await using AsyncServiceScope first = replicas[1].CreateAsyncScope(), second = replicas[2].CreateAsyncScope();
        UserManager<IdentityUser> one = first.ServiceProvider.GetRequiredService<UserManager<IdentityUser>>();
        UserManager<IdentityUser> other = second.ServiceProvider.GetRequiredService<UserManager<IdentityUser>>();
        Assert.That(await one.GetUsersInRoleAsync("member"), Has.Count.EqualTo(Users));
        (IdentityUser fresh, IdentityUser stale) = ((await one.FindByNameAsync("USER0"))!, (await other.FindByNameAsync("user0"))!);
        Assert.That(await one.CheckPasswordAsync(fresh, Password), Is.True);
        Assert.That((await one.AddClaimAsync(fresh, new Claim("plan", "gold"))).Succeeded, Is.True);
        Assert.That((await other.SetPhoneNumberAsync(stale, "1")).Errors.Single().Code, Is.EqualTo("ConcurrencyFailure"));
        Assert.That((await one.DeleteAsync(fresh)).Succeeded, Is.True);
        Assert.That(await deployment.QueryAsync("""select count(*) from "AspNetUserClaims" """), Is.EqualTo("0"));
    }

    public sealed class Accounts(DbContextOptions<Accounts> options) : IdentityDbContext(options);

    /// <summary>The operations that <c>dotnet ef migrations add</c> would write down.</summary>
    [DbContext(typeof(Accounts))]
    [Migration("20260101000000_Identity")]
    public sealed class CreateIdentitySchema : Migration
    {
        protected override void Up(MigrationBuilder migrationBuilder)
        {
            using Accounts model = new(new DbContextOptionsBuilder<Accounts>().UseNpgsql().Options);
            migrationBuilder.Operations.AddRange(model.GetService<IMigrationsModelDiffer>()
                .GetDifferences(source: null, model.GetService<IDesignTimeModel>().Model.GetRelationalModel()));
        }
    }

    [DbContext(typeof(Accounts))]
    [Migration("20260102000000_Members")]
    public sealed class AddMembers : Migration
    {
        protected override void Up(MigrationBuilder migrationBuilder)
        {
            migrationBuilder.AddColumn<DateTime>("Joined", "AspNetUsers", "timestamptz", defaultValueSql: "now()");
            migrationBuilder.CreateIndex("IX_Joined", "AspNetUsers", "Joined");
            migrationBuilder.Sql("""insert into "AspNetRoles" values (gen_random_uuid(), 'member', 'MEMBER');""");
        }
    }
}
